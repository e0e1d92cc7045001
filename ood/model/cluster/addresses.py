"""Floating IP addresses, which a cluster assigns to one machine at a time."""

from __future__ import annotations

from ipaddress import IPv4Interface, IPv6Interface, ip_interface

import msgspec

from ood.errors import Fault, InvalidError

NO_KEEPALIVED = "no_keepalived"
"""Error code for a machine without keepalived."""
ADDRESSES = "addresses/"
"""Key prefix for floating-address state in the cluster's shared store."""
FLOATING = f"{ADDRESSES}at/"
"""Key prefix for the addresses themselves."""


class FloatingAddress(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A floating IP: an address that a cluster moves to a healthy member.

    :ivar length: the network's prefix length; None to use that of the machine's own address.
    """

    address: str
    length: int | None = None

    def __str__(self) -> str:
        """Return the address as :func:`parse_address` reads it."""
        return self.address if self.length is None else f"{self.address}/{self.length}"


class AddressFault(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The reason why a machine can't take a floating IP.

    :ivar code: the error's code, for programs.
    :ivar hint: what to do about it.
    """

    code: str
    reason: str
    hint: str = ""


class AddressStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state of a floating IP in a cluster.

    :ivar machines: the machines that hold the address; normally one.
    :ivar troubles: why machines can't acquire the address, by machine name.
    """

    address: str
    machines: tuple[str, ...] = ()
    troubles: dict[str, AddressFault] = {}


def parse_address(text: str) -> FloatingAddress:
    """Parse a floating IP such as ``203.0.113.10/24``.

    :raises InvalidError: the address can't be used to serve visitors.
    """
    try:
        found = ip_interface(text)
    except ValueError:
        allowed = "such as 203.0.113.10 or 2001:db8::10"
        raise _refused(text, "is not an IP address", allowed) from None
    address, network = found.ip, found.network
    if "%" in text or address.is_loopback or address.is_multicast or address.is_link_local:
        raise _refused(text, "is not an address that visitors can reach")
    if address.is_unspecified or (address.version == 4 and address.is_reserved):
        raise _refused(text, "is not an assignable address")
    if network.num_addresses > 2 and _names_network(found):
        raise _refused(text, f"is {network} itself, not an address in it")
    return FloatingAddress(address=str(address), length=network.prefixlen if "/" in text else None)


def _names_network(found: IPv4Interface | IPv6Interface) -> bool:
    ends = (found.network.network_address, found.network.broadcast_address)
    return found.ip in (ends if found.version == 4 else ends[:1])


def _refused(text: str, why: str, hint: str = "") -> InvalidError:
    return InvalidError([Fault("address", f"{text} {why}", hint)])
