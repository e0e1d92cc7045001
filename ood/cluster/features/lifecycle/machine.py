"""Determines a machine's name and address."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

import psutil

from ood.errors import Choice, Fault, InvalidError, QuestionError, UnavailableError
from ood.model.cluster.members import MEMBERS_PORT
from ood.model.values.names import MACHINE_NAME_ALLOWED, parse_machine_name

VIRTUAL_INTERFACES = ("br-", "cni", "docker", "flannel", "lxc", "lxdbr", "podman", "veth", "virbr")
"""Prefixes of interfaces for containers and virtual machines."""
Address = IPv4Address | IPv6Address


def choose_machine_name(wanted: str | None, host_name: str) -> str:
    """Return the ``wanted`` name, or by default the host name.

    :raises InvalidError: it is invalid.
    """
    try:
        return parse_machine_name(host_name.partition(".")[0] if wanted is None else wanted)
    except ValueError as error:
        raise InvalidError([Fault("name", str(error), MACHINE_NAME_ALLOWED)]) from None


def choose_machine_address(wanted: str | None, interfaces: Mapping[str, Sequence[str]]) -> str:
    """Return the ``wanted`` address, defaulting to the machine's only address.

    :param interfaces: its addresses, by interface.
    :raises InvalidError: the machine doesn't have the wanted address.
    :raises QuestionError: none was specified, and the machine has several.
    """
    found = {str(one): interface for interface, one in _reachable(interfaces)}
    if wanted is not None:
        return _check_address(wanted, interfaces, found)
    first = [one for one in found if ":" not in one] or list(found)
    if not first:
        raise InvalidError(
            [Fault("address", "this server has no address at which others could reach it")],
            "connect it to a network first",
        )
    if len(first) > 1:
        choices = tuple(Choice(one, found[one]) for one in first)
        question = "at which address do the other servers reach this one?"
        raise QuestionError(question, "address", choices)
    return first[0]


def _check_address(
    wanted: str, interfaces: Mapping[str, Sequence[str]], found: Iterable[str]
) -> str:
    try:
        address = str(ip_address(wanted))
    except ValueError:
        address = ""
    if not address or all(address not in addresses for addresses in interfaces.values()):
        allowed = ", ".join(found) or "an address of this server"
        raise InvalidError(
            [Fault("address", f"{wanted} is not an address of this server", allowed)]
        )
    if ip_address(address).is_loopback:
        raise InvalidError(
            [Fault("address", f"other servers can't reach {wanted}", ", ".join(found))]
        )
    return address


def _reachable(interfaces: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, Address]]:
    """Yield the addresses that others may reach, with their interfaces."""
    for interface, addresses in interfaces.items():
        for address in map(ip_address, addresses):
            hidden = address.is_loopback or address.is_link_local
            if not hidden and not interface.startswith(VIRTUAL_INTERFACES):
                yield interface, address


def own_addresses() -> dict[str, list[str]]:
    """Return this machine's current addresses, by interface."""
    families = (socket.AF_INET, socket.AF_INET6)
    return {
        interface: [one.address.partition("%")[0] for one in found if one.family in families]
        for interface, found in psutil.net_if_addrs().items()
    }


def parse_member_address(text: str) -> tuple[str, int]:
    """Parse a member's host and port from user input.

    :raises InvalidError: it is neither a name nor an address.
    """
    allowed = "a name or an IP address, with an optional port, as in 10.0.0.1:2017"
    try:
        parts = urlsplit(f"//{text}" if text.count(":") < 2 or "[" in text else f"//[{text}]")
        if parts.hostname and not (parts.path or parts.query or parts.username):
            return parts.hostname, parts.port or MEMBERS_PORT
    except ValueError:
        pass
    raise InvalidError([Fault("host", f"{text} isn't a server address", allowed)])


def source_address_for(host: str, port: int) -> str:
    """Return the source address of connections to ``host``; blocks.

    :raises UnavailableError: the name is unknown, or there is no route.
    """
    try:
        kind, _, _, _, destination = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(kind, socket.SOCK_DGRAM) as probe:
            probe.connect(destination)  # sends nothing
            return str(probe.getsockname()[0])
    except OSError as error:
        reason = f"{host} can't be reached: {error.strerror}"
        raise UnavailableError(reason, "specify the server's IP address") from None
