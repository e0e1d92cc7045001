"""Common parts of the TCP and UDP relays: a service's pool, meters, sockets, PROXY headers."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address
from struct import Struct

from twisted.internet.interfaces import IReactorTime

from ood.balancer.core.pool import ServerPool
from ood.balancer.core.schedulers import Flow, Target
from ood.balancer.core.state import (
    ActualServer,
    ActualService,
    ServerKey,
    ServerSettings,
    TrafficCounts,
    VirtualKey,
    VirtualSettings,
)
from ood.balancer.poller import EdgeTriggeredPoller
from ood.errors import OodError

FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}


class ListenError(OodError):
    """A load balancer service's address can't be bound."""

    code = "cannot_listen"


@dataclass
class RelayTimeouts:
    """The idle and connect timeouts of relayed connections; idle defaults are IPVS's."""

    tcp_seconds: float = 900.0
    udp_seconds: float = 300.0
    connect_seconds: float = 10.0


@dataclass
class RelayContext:
    """The poller, clock and state shared by all of the load balancer's TCP and UDP relays.

    A client that is one of the relays' own sockets is refused: its traffic would loop until
    descriptors run out.

    :ivar outgoing_tcp: source and destination of each connection to a server. The source alone is
        ambiguous, because the kernel gives the same port to connections with other destinations.
    :ivar outgoing_udp: source of each flow to a server.
    """

    poller: EdgeTriggeredPoller
    clock: IReactorTime
    timeouts: RelayTimeouts
    outgoing_tcp: set[tuple[Endpoint, Endpoint]] = field(default_factory=set)
    outgoing_udp: set[Endpoint] = field(default_factory=set)


def local_address(sock: socket.socket) -> Endpoint:
    host, port, *_ = sock.getsockname()
    return host, port


def bound_socket(key: VirtualKey, kind: socket.SocketKind) -> socket.socket:
    """Return a non-blocking socket bound to a service's address."""
    sock = socket.socket(FAMILIES[key.family], kind | socket.SOCK_NONBLOCK)
    try:
        if key.family == 6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((format_address(key.address), key.port))
    except OSError as error:
        sock.close()
        raise _listen_error(key, error) from error
    return sock


def _listen_error(key: VirtualKey, error: OSError) -> ListenError:
    address = f"{format_address(key.address)} port {key.port}"
    number = error.errno or 0
    if number == errno.EADDRNOTAVAIL:
        hint = "add the address to a local network interface"
    elif number == errno.EADDRINUSE:
        hint = "another program listens there; stop it or use another port"
    elif number == errno.EACCES:
        hint = "ports below 1024 need root or CAP_NET_BIND_SERVICE"
    else:
        hint = ""
    return ListenError(f"can't listen on {address}: {os.strerror(number)}", hint)


def format_address(address: bytes) -> str:
    """Convert a packed IPv4 or IPv6 address to text."""
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)


class Relay:
    """Base class for a load balancer service that forwards TCP or UDP in this process."""

    def __init__(self, key: VirtualKey, settings: VirtualSettings, context: RelayContext) -> None:
        self.key = key
        self.context = context
        self.pool = ServerPool(settings)
        self.meter = TrafficMeter()
        self._meters: dict[ServerKey, TrafficMeter] = {}
        self._settings: dict[ServerKey, ServerSettings] = {}
        self.family = FAMILIES[key.family]

    def add_server(self, key: ServerKey, settings: ServerSettings) -> None:
        self.pool.add(key, settings)
        self._settings[key] = settings
        self._meters[key] = TrafficMeter()

    def edit_server(self, key: ServerKey, settings: ServerSettings) -> None:
        self.pool.edit_server(key, settings)
        self._settings[key] = settings

    def remove_server(self, key: ServerKey) -> None:
        """Remove a server and end its connections."""
        self.pool.remove(key)
        del self._settings[key], self._meters[key]
        self.close_connections(lambda target: (target.address, target.port) == key)

    def meter_of(self, target: Target) -> TrafficMeter:
        return self._meters[ServerKey(target.address, target.port)]

    def flow(self, host: str, port: int, now: float) -> Flow:
        """Return the flow of a client to this service."""
        host = host.partition("%")[0]  # a link-local client's address names an interface
        return Flow(socket.inet_pton(self.family, host), port, self.key.address, now)

    def actual(self) -> ActualService:
        servers = {
            key: ActualServer(settings, self.pool.counts(key), self._meters[key].traffic())
            for key, settings in self._settings.items()
        }
        return ActualService(self.pool.settings, servers, self.meter.traffic())

    def sample(self) -> None:
        self.meter.sample()
        for meter in self._meters.values():
            meter.sample()

    def sweep(self, now: float) -> None:
        """Expire idle connections."""
        self.pool.expire(now)

    def close_connections(self, matches: Callable[[Target], bool]) -> None:
        """Close the connections whose target matches ``matches``."""
        raise AssertionError(f"{type(self).__name__} has no connections to close for {matches}")

    def close(self) -> None:
        """Stop listening and end every connection."""
        self.close_connections(lambda _: True)


_SIGNATURE = b"\r\n\r\n\x00\r\nQUIT\n"
_PROXIED = 0x21
"""Version 2, command PROXY."""
_TCP = {4: 0x11, 6: 0x21}
_HEAD = Struct("!BBH")
_PORTS = Struct("!HH")

Endpoint = tuple[str, int]
"""Address and port."""


def proxy_protocol_header(version: int, client: Endpoint, service: Endpoint) -> bytes:
    """Return the PROXY protocol header for a connection of ``client`` to ``service``.

    :param version: 1 (text) or 2 (binary).
    """
    source, destination = (ip_address(host.partition("%")[0]) for host, _ in (client, service))
    if version == 1:
        line = f"PROXY TCP{source.version} {source} {destination} {client[1]} {service[1]}\r\n"
        return line.encode("ascii")
    addresses = source.packed + destination.packed + _PORTS.pack(client[1], service[1])
    return _SIGNATURE + _HEAD.pack(_PROXIED, _TCP[source.version], len(addresses)) + addresses


SAMPLE_SECONDS = 2
"""Interval between estimates of rates."""

SMOOTHING = 4
"""A new sample moves the estimate by a quarter of the difference."""


@dataclass(slots=True, eq=False)
class TrafficMeter:
    """Counts relayed connections, packets and bytes, and estimates their rates.

    A relay doesn't see packets: ``packets`` counts datagrams of UDP, and reads of TCP.
    """

    connections: int = 0
    packets_in: int = 0
    packets_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    _before: tuple[int, ...] = (0,) * 5
    _rates: Sequence[float] = (0.0,) * 5

    def _totals(self) -> tuple[int, int, int, int, int]:
        return (self.connections, self.packets_in, self.packets_out, self.bytes_in, self.bytes_out)

    def sample(self) -> None:
        """Estimate the rates; to be called every :data:`SAMPLE_SECONDS`."""
        totals = self._totals()
        self._rates = [
            rate + ((total - before) / SAMPLE_SECONDS - rate) / SMOOTHING
            for rate, total, before in zip(self._rates, totals, self._before, strict=True)
        ]
        self._before = totals

    def traffic(self) -> TrafficCounts:
        return TrafficCounts(*self._totals(), *(round(rate) for rate in self._rates))
