"""Selects the interface of each floating IP, and generates keepalived's configuration."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface

from ood.errors import StartupError
from ood.model.cluster.addresses import FloatingAddress

ADVERT_SECONDS = 0.5
"""Interval between advertisements. Another machine takes over the address after three missed
advertisements plus a fraction of an interval.
"""
GARP_SECONDS = 2
"""Interval between gratuitous ARPs (or their IPv6 equivalent): after a network partition heals,
routers may still point to another machine.
"""
CHECK_SECONDS = 1
"""Interval between health checks."""
CHECK_SECONDS_MAX = 5
"""Timeout for the health check, which normally times out earlier by itself."""
ALONE_SECONDS = 40
"""Interval of advertisements without peers, VRRP's maximum."""
PRIORITY_OWNER = 255
"""A machine with this priority need not wait for others."""
PRIORITY_STEP_MAX = 50
HOPS = 255
"""Required TTL, which packets from other networks can't have."""
InterfaceAddress = IPv4Interface | IPv6Interface
Interfaces = Mapping[str, Sequence[InterfaceAddress]]
"""The addresses of each network interface, with their networks."""


@dataclass(frozen=True)
class VrrpInstance:
    """One machine's VRRP instance for a floating IP.

    :ivar router: the virtual router ID.
    :ivar peers: the other machines' own addresses.
    :ivar rank: the number of peers with a higher priority.
    """

    floating: FloatingAddress
    router: int
    binding: InterfaceBinding
    peers: Sequence[str]
    rank: int


def render_configuration(
    machine: str,
    instances: Sequence[VrrpInstance],
    check: str,
    hosts: Sequence[str],
    *,
    secure: bool = True,
) -> str:
    """Return the text of ``keepalived.conf`` for a machine.

    :param check: the command that runs :mod:`ood.cluster.address.check`.
    :param hosts: ood's HTTP endpoints, this machine's first; empty if there are none.
    :param secure: whether only root can modify the check program; if not, keepalived's script
        security must stay off.
    """
    bindings = " ".join(
        f"{one.floating.address}/{one.binding.length}@{one.binding.interface}" for one in instances
    )
    return "\n".join(
        [
            _global_section(machine, " ".join((check, *hosts, bindings)), secure=secure),
            *(_instance(one, check) for one in instances),
        ]
    )


def _global_section(machine: str, check: str, *, secure: bool) -> str:
    security = "enable_script_security" if secure else "# users other than root can change ood"
    return f"""\
# Written by ood, and again with each change; to change something: ood cluster address
global_defs {{
    router_id {machine}
    vrrp_version 3
    vrrp_check_unicast_src
    vrrp_garp_master_refresh {GARP_SECONDS}
    script_user root
    {security}
}}

vrrp_script answers {{
    script "{check}"
    interval {CHECK_SECONDS}
    timeout {CHECK_SECONDS_MAX}
    fall 1
    rise 1
    init_fail
}}
"""


def _instance(one: VrrpInstance, check: str) -> str:
    binding = one.binding
    floating = f"{one.floating.address}/{binding.length}"
    return f"""\
vrrp_instance {one.floating.address} {{
{_priority(one)}
    interface {binding.interface}
    virtual_router_id {one.router}
    unicast_src_ip {binding.source}
    unicast_ttl {HOPS}
    unicast_peer {{
{_peers(one)}
    }}
    virtual_ipaddress {{
        {floating} dev {binding.interface}
    }}
    track_script {{
        answers
    }}
    notify_master "{check} {floating}@{binding.interface}"
}}
"""


def _priority(one: VrrpInstance) -> str:
    """Return priority and interval of advertisements."""
    if not one.peers:
        return f"    state MASTER\n    priority {PRIORITY_OWNER}\n    advert_int {ALONE_SECONDS}"
    step = min(PRIORITY_STEP_MAX, (PRIORITY_OWNER - 2) // (len(one.peers) + 1))
    priority = PRIORITY_OWNER - 1 - one.rank * step
    return f"""\
    state BACKUP
    nopreempt
    priority {priority}
    advert_int {ADVERT_SECONDS}"""


def _peers(one: VrrpInstance) -> str:
    """Return the peers; without any, keepalived would use multicast."""
    loopback = "::1" if ":" in one.binding.source else "127.0.0.1"
    return "\n".join(
        f"        {peer} min_ttl {HOPS} max_ttl {HOPS}" for peer in one.peers or (loopback,)
    )


class NoInterfaceError(StartupError):
    """No interface of this machine can carry a floating IP."""

    code = "no_place"


@dataclass(frozen=True)
class InterfaceBinding:
    """The network interface and prefix length with which a machine holds a floating IP.

    :ivar interface: the network interface.
    :ivar source: the machine's own address there, for VRRP.
    :ivar length: prefix length of the address's network.
    """

    interface: str
    source: str
    length: int


def find_binding(
    floating: FloatingAddress, interfaces: Interfaces, others: Collection[str], member: str
) -> InterfaceBinding:
    """Choose the network interface for a floating IP, preferably one in the same subnet.

    :param others: all floating IPs, which don't count as the machine's own.
    :param member: the address at which other machines reach this one.
    :raises NoInterfaceError: no interface fits.
    """
    address = ip_address(floating.address)
    candidates = [
        (name, one)
        for name, addresses in interfaces.items()
        for one in addresses
        if one.version == address.version and str(one.ip) not in others and not one.ip.is_loopback
    ]
    if address.version == 6:  # a shared route would be deleted with the address
        length: int | None = address.max_prefixlen
    else:
        length = floating.length
    for name, one in candidates:
        if address in one.network:
            return InterfaceBinding(name, str(one.ip), length or one.network.prefixlen)
    interface = next(_interfaces_with(member, interfaces), "")
    for name, one in candidates:
        if name == interface:
            return InterfaceBinding(name, str(one.ip), length or address.max_prefixlen)
    raise NoInterfaceError(
        f"{interface or 'this server'} has no IPv{address.version} address of its own",
        f"the server needs one before it can take {floating.address}",
    )


def _interfaces_with(member: str, interfaces: Interfaces) -> Iterator[str]:
    for name, addresses in interfaces.items():
        if any(str(one.ip) == member for one in addresses):
            yield name


def interface_address(address: str, netmask: str | None) -> InterfaceAddress:
    """Combine an IP address and its netmask into an ``ipaddress`` interface object."""
    bare = address.partition("%")[0]
    if netmask and ":" in netmask:
        return ip_interface(f"{bare}/{bin(int(ip_address(netmask))).count('1')}")
    return ip_interface(f"{bare}/{netmask}" if netmask else bare)
