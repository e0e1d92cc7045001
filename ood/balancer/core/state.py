"""Actual and desired state of an engine, as comparable values.

They are named tuples because tens of thousands are created and compared at once.
"""

from __future__ import annotations

from typing import NamedTuple

from ood.model.services import FORWARDERS, Server, Service, pack_ip

PROTOCOLS = {"tcp": 6, "udp": 17, "fwmark": 0}

PERSISTENT = 0x01
"""The kernel's persistence flag, set when a service has a timeout."""

FLAG_BITS = {
    "one-packet": 0x04,
    "sh-fallback": 0x08,
    "sh-port": 0x10,
    "mh-fallback": 0x08,
    "mh-port": 0x10,
}
"""The kernel's flags; sh and mh share bits."""

FORWARDER_CODES = {"m": 0, "i": 2, "g": 3, "r": 0}
MASQUERADE = FORWARDER_CODES["m"]
assert set(FORWARDER_CODES) == set(FORWARDERS)

ALL_ADDRESSES = {4: 0xFFFFFFFF, 6: 128}
"""Netmasks that distinguish all clients."""


class VirtualKey(NamedTuple):
    """Identifies a load balancer service: by protocol, address and port, or firewall mark."""

    family: int
    protocol: int
    address: bytes
    port: int
    mark: int = 0


class VirtualSettings(NamedTuple):
    """Settings of a load balancer service that can be edited in place."""

    scheduler: str
    flags: int = 0
    timeout: int = 0
    netmask: int = 0xFFFFFFFF
    proxy_protocol: int = 0

    def flag_names(self) -> tuple[str, ...]:
        """Names of the flags that this scheduler supports."""
        return tuple(
            name
            for name, bit in FLAG_BITS.items()
            if self.flags & bit and (name == "one-packet" or name.startswith(self.scheduler + "-"))
        )


class ServerKey(NamedTuple):
    """Identifies a backend server within its load balancer service."""

    address: bytes
    port: int


class ServerSettings(NamedTuple):
    """Settings of a backend server that can be edited in place."""

    forwarder: int
    weight: int
    upper: int = 0
    lower: int = 0


class Counts(NamedTuple):
    """Current connection counts of a backend server."""

    active: int = 0
    inactive: int = 0
    persistent: int = 0


class TrafficCounts(NamedTuple):
    """The traffic of a load balancer service or server: totals, and rates per second."""

    connections: int = 0
    packets_in: int = 0
    packets_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    connections_per_second: int = 0
    packets_in_per_second: int = 0
    packets_out_per_second: int = 0
    bytes_in_per_second: int = 0
    bytes_out_per_second: int = 0


NO_COUNTS = Counts()
NO_TRAFFIC = TrafficCounts()


class ActualServer(NamedTuple):
    """A backend server's current settings and statistics in the load balancer."""

    settings: ServerSettings
    counts: Counts = NO_COUNTS
    traffic: TrafficCounts = NO_TRAFFIC


class ActualService(NamedTuple):
    """A load balancer service's current settings, servers and traffic."""

    settings: VirtualSettings
    servers: dict[ServerKey, ActualServer]
    traffic: TrafficCounts = NO_TRAFFIC


class DesiredService(NamedTuple):
    """The settings and backend servers that a load balancer service should have.

    :ivar drain: seconds for which a removed server may keep its connections.
    :ivar dead: servers left out because their health checks fail.
    """

    settings: VirtualSettings
    servers: dict[ServerKey, ServerSettings]
    drain: int
    dead: frozenset[ServerKey] = frozenset()


Actual = dict[VirtualKey, ActualService]
Desired = dict[VirtualKey, DesiredService]


def virtual_key(service: Service) -> VirtualKey:
    """Return the key that identifies a configured load balancer service in IPVS or a relay."""
    if service.type == "fwmark":
        return VirtualKey(service.family, 0, b"", 0, service.mark)
    return VirtualKey(service.family, PROTOCOLS[service.type], pack_ip(service.host), service.port)


def virtual_settings(service: Service) -> VirtualSettings:
    """Convert a configured load balancer service's settings to IPVS's representation."""
    flags = PERSISTENT if service.persistence else 0
    for flag in service.flags:
        flags |= FLAG_BITS[flag]
    return VirtualSettings(
        service.scheduler, flags, service.persistence, _netmask(service), service.proxy_protocol
    )


def _netmask(service: Service) -> int:
    if not service.netmask:
        return ALL_ADDRESSES[service.family]
    if service.family == 6:
        return int(service.netmask)
    return int.from_bytes(pack_ip(service.netmask), "big")


def server_key(server: Server) -> ServerKey:
    """Return the packed address and port that identify a backend server."""
    return ServerKey(pack_ip(server.host), server.port)


def server_settings(server: Server, *, quiesced: bool = False) -> ServerSettings:
    """Convert a backend server's settings to IPVS's form; ``quiesced`` sets weight 0."""
    return ServerSettings(
        FORWARDER_CODES[server.forwarder],
        0 if quiesced else server.weight,
        server.upper_threshold,
        server.lower_threshold,
    )


def desired_state(
    services: tuple[Service, ...], down: frozenset[tuple[str, str]] = frozenset()
) -> Desired:
    """Return the load balancer's desired state, given its services and failing servers.

    :param down: ids of services and of servers whose health checks fail.
    """
    return {virtual_key(service): _desired(service, down) for service in services}


def _desired(service: Service, down: frozenset[tuple[str, str]]) -> DesiredService:
    quiesce = service.check is not None and service.check.on_failure == "quiesce"
    servers: dict[ServerKey, ServerSettings] = {}
    dead = []
    for server in service.servers:
        failing = bool(down) and (service.id, server.id) in down
        if failing and not quiesce:
            dead.append(server_key(server))
        else:
            servers[server_key(server)] = server_settings(server, quiesced=failing)
    return DesiredService(virtual_settings(service), servers, service.drain, frozenset(dead))
