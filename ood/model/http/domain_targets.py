"""Judges where a domain's DNS records lead, as far as the server itself can tell."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from enum import Enum

from ood.model.values.hostnames import LOCAL_SUFFIXES
from ood.model.values.networks import is_in_networks

ADDRESSES_SHOWN = 3
LOOPBACK = ("127.0.0.0/8", "::1/128")
PRIVATE = (
    *LOOPBACK,
    *("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16"),
    *("fc00::/7", "fe80::/10"),
)
PROVIDER_FIREWALL = "open ports 80 and 443 in your hosting provider's firewall or your router"


class Target(Enum):
    """Where a domain leads. ``NAT`` may be this server, which doesn't know its public address."""

    UNKNOWN = "unknown"
    NOWHERE = "nowhere"
    HERE = "here"
    PROXY = "proxy"
    NAT = "nat"
    ELSEWHERE = "elsewhere"


@dataclass(frozen=True)
class DomainTarget:
    """The result of looking up a domain.

    :ivar text: a clause to follow the domain's name.
    :ivar advice: what to do if visitors or the CA don't get through.
    """

    target: Target = Target.UNKNOWN
    addresses: tuple[str, ...] = ()
    text: str = "can't be looked up"
    advice: str = ""

    @property
    def is_wrong(self) -> bool:
        """Whether the records look wrong; with split DNS or an unknown CDN, they aren't."""
        return self.target in {Target.NOWHERE, Target.ELSEWHERE}


def is_private(address: str) -> bool:
    return is_in_networks(address, PRIVATE)


def is_public_domain(name: str) -> bool:
    """Whether public DNS could have addresses for a host name."""
    is_local = name.endswith(tuple(f".{suffix}" for suffix in LOCAL_SUFFIXES))
    return "." in name and not ("*" in name or is_local or name.replace(".", "").isdigit())


def judge_domain(
    addresses: Iterable[str] | None,
    own: Collection[str],
    proxies: Collection[str] = (),
    is_member: Callable[[str], bool] = lambda _: False,
    server: str = "this server",
) -> DomainTarget:
    """Compare a domain's addresses, which are None if DNS didn't answer, with the server's own.

    :param proxies: the networks of trusted proxies.
    :param is_member: whether an address belongs to the cluster.
    """
    if addresses is None:
        return DomainTarget()
    found = tuple(sorted(addresses))
    public = sorted(address for address in own if not is_private(address) and ":" not in address)
    wanted = public[0] if len(public) == 1 else "this server's public address"
    if not found:
        return DomainTarget(Target.NOWHERE, (), "doesn't resolve", f"add an A record for {wanted}")
    foreign = [
        address
        for address in found
        if not (address in own or is_member(address) or is_in_networks(address, LOOPBACK))
    ]
    if not foreign:
        return DomainTarget(Target.HERE, found, f"points to {server}")
    if all(is_in_networks(address, proxies) for address in foreign):
        return DomainTarget(Target.PROXY, found, "points to a trusted proxy")
    wrong = [address for address in foreign if public or ":" in address or is_private(address)]
    shown = ", ".join((wrong or foreign)[:ADDRESSES_SHOWN])
    if not wrong:
        text = f"points to {shown}, and this server is behind NAT"
        advice = f"if that is its public address, {PROVIDER_FIREWALL}"
        return DomainTarget(Target.NAT, found, text, advice)
    text = f"points to {shown}, not to {server}"
    if len(wrong) < len(found):
        text = f"also points to {shown}, which is not {server}"
    advice = "correct its A and AAAA records, unless that address forwards to this server"
    return DomainTarget(Target.ELSEWHERE, found, text, advice)
