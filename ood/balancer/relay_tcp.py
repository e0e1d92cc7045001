"""The TCP relay: a socket to the client, one to the server, and the data between them."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable
from struct import Struct

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from ood.balancer.core.pool import ScheduledConnection
from ood.balancer.core.schedulers import Target
from ood.balancer.core.state import VirtualKey, VirtualSettings
from ood.balancer.direction import PipePool, RelayDirection
from ood.balancer.poller import ENDED, FAILED, READABLE, REREAD, WRITABLE
from ood.balancer.relay import (
    Endpoint,
    Relay,
    RelayContext,
    TrafficMeter,
    bound_socket,
    format_address,
    local_address,
    proxy_protocol_header,
)
from ood.balancer.report import describe_service
from ood.common.clock import Throttle

BACKLOG_CONNECTIONS = 4096
"""Length of the accept queue; net.core.somaxconn caps it."""

ACCEPTS_PER_TURN = 64
"""Connections to accept before yielding to other sockets."""

PAUSE_SECONDS = 0.5
"""Pause in accepting when the machine is out of descriptors."""

REPORT_SECONDS = 10.0
"""Interval between reports that this machine is out of descriptors."""

SERVERS_TRIED_MAX = 8
"""Maximum number of servers to try for a connection; if they all refuse, others would, too."""

ServerConnection = tuple[socket.socket, tuple[Endpoint, Endpoint], ScheduledConnection]
"""A socket that is connecting to a server, its source and destination, and its slot there."""

_LINGER = Struct("ii").pack(1, 0)
_EXHAUSTED = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}


class RelayedConnection:
    """Forwards data between a client's TCP connection and a backend server."""

    __slots__ = (
        "_address",
        "_client",
        "_closed",
        "_downstream",
        "_early_events",
        "_endpoints",
        "_meter",
        "_refused",
        "_relay",
        "_server",
        "_slot",
        "_upstream",
        "connected",
        "last_active",
    )

    def __init__(
        self, relay: TcpRelay, client: socket.socket, address: Endpoint, chosen: ServerConnection
    ) -> None:
        self._relay = relay
        self._client = client
        self._address = address
        self._refused: list[Target] = []
        self.connected = False
        self._closed = False
        self._early_events = 0
        self._use(chosen)

    def _use(self, chosen: ServerConnection) -> None:
        """Switch to a server to which a connection was started."""
        self._server, self._endpoints, self._slot = chosen
        self._meter: TrafficMeter = self._relay.meter_of(self._slot.target)
        self._meter.connections += 1
        pipes = self._relay.pipes
        self._upstream = RelayDirection(self._client, self._server, pipes)
        self._downstream = RelayDirection(self._server, self._client, pipes)
        self.last_active = self._relay.now

    @property
    def target(self) -> Target:
        return self._slot.target

    def begin(self) -> None:
        poller = self._relay.context.poller
        poller.watch(self._client, self._client_event)
        poller.watch(self._server, self._server_event)

    def _client_event(self, events: int) -> None:
        if self.connected:
            self._event(events, self._upstream, self._downstream)
        else:
            self._early_events |= events  # edge-triggered epoll reports it only once

    def _server_event(self, events: int) -> None:
        if self.connected:
            self._event(events, self._downstream, self._upstream)
            return
        if not events & (WRITABLE | ENDED):
            return
        if self._server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.refused()
            return
        self.connected = True
        version = self._relay.pool.settings.proxy_protocol
        if version and not self._send_proxy_header(version):
            return
        self._relay.connecting.discard(self)
        if self._early_events & READABLE:
            self._event(self._early_events, self._upstream, self._downstream)
        if events & READABLE:
            self._event(events, self._downstream, self._upstream)

    def _send_proxy_header(self, version: int) -> bool:
        """Send the PROXY header; return whether that worked."""
        try:
            header = proxy_protocol_header(version, self._address, local_address(self._client))
            # nothing was sent yet, so the kernel accepts all of it
            self._server.send(header)
        except OSError:
            self.abort()
            return False
        return True

    def refused(self) -> None:
        """Try the next server after this one refused the connection."""
        self._refused.append(self._slot.target)
        try:
            chosen = self._relay.choose(self._address, self._refused)
        except OSError as error:
            self._relay.report_exhaustion(error)
            chosen = None
        if chosen is None:
            self.abort()
            return
        self._release_server()
        self._use(chosen)
        self._relay.context.poller.watch(self._server, self._server_event)

    def _release_server(self) -> None:
        self._relay.context.outgoing_tcp.discard(self._endpoints)
        self._relay.context.poller.release(self._server)
        self._slot.release()

    def _event(self, events: int, inward: RelayDirection, outward: RelayDirection) -> None:
        """Pass data on after an event of the socket that ``inward`` reads from."""
        if self._closed:
            return
        self.last_active = self._relay.now
        try:
            done = True
            if events & READABLE:
                done = inward.pump(ended=bool(events & ENDED))
            if events & WRITABLE and outward.blocked:
                done = outward.pump(ended=True) and done
            if not done:
                self._relay.context.poller.call_soon(self._resume)
        except OSError:
            self.abort()
            return
        if inward.finished and outward.finished:
            self.close()
        elif events & FAILED:
            self.abort()  # a side that had already ended has been reset since

    def _resume(self) -> None:
        self._event(REREAD, self._upstream, self._downstream)
        self._event(REREAD, self._downstream, self._upstream)

    def abort(self) -> None:
        """Reset both connections, so that each peer sees a reset as it would without a relay."""
        if not self._closed:
            for sock in (self._client, self._server):
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER)
        self.close()

    def close(self) -> None:
        """Close both connections and update the counts."""
        if self._closed:
            return
        self._closed = True
        for direction in (self._upstream, self._downstream):
            direction.close()
        self.account()
        self._relay.context.poller.release(self._client)
        self._release_server()
        self._relay.connections.discard(self)
        self._relay.connecting.discard(self)

    def account(self) -> None:
        """Count the data since the last call; release pipes of idle directions."""
        for meter in (self._meter, self._relay.meter):
            meter.bytes_in += self._upstream.bytes_read
            meter.packets_in += self._upstream.reads
            meter.bytes_out += self._downstream.bytes_read
            meter.packets_out += self._downstream.reads
        for direction in (self._upstream, self._downstream):
            if not direction.bytes_read:
                direction.release_pipe()
            direction.bytes_read = direction.reads = 0


class TcpRelay(Relay):
    """Accepts TCP connections for a load balancer service, and relays them to its servers."""

    log = Logger()

    def __init__(self, key: VirtualKey, settings: VirtualSettings, context: RelayContext) -> None:
        super().__init__(key, settings, context)
        self.pipes = PipePool()
        self.now = context.clock.seconds()
        self.connections: set[RelayedConnection] = set()
        self.connecting: set[RelayedConnection] = set()
        self._addresses: dict[Target, Endpoint] = {}
        self._paused: IDelayedCall | None = None
        self._waiting: tuple[socket.socket, Endpoint] | None = None
        """A client that took the last descriptor, leaving none for the connection to its server."""
        self._reports = Throttle(context.clock, REPORT_SECONDS)
        self._listener = bound_socket(key, socket.SOCK_STREAM)
        self._listener.listen(BACKLOG_CONNECTIONS)
        context.poller.listen(self._listener, self._accept)

    def _accept(self, _events: int) -> None:
        self.now = self.context.clock.seconds()
        for _ in range(ACCEPTS_PER_TURN):
            try:
                client, (host, port, *_) = self._waiting or self._listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in _EXHAUSTED:
                    self._pause(error)
                    return
                continue  # the client gave up while it waited
            try:
                loops = ((host, port), local_address(client)) in self.context.outgoing_tcp
                chosen = None if loops else self.choose((host, port), [])
            except OSError as error:
                self._waiting = client, (host, port)
                self._pause(error)
                return
            self._waiting = None
            self._connect(client, (host, port), chosen)

    def _pause(self, error: OSError) -> None:
        self.report_exhaustion(error)
        self.context.poller.pause(self._listener)
        self._paused = self.context.clock.callLater(PAUSE_SECONDS, self._unpause)

    def report_exhaustion(self, error: OSError) -> None:
        if self._reports.allows():
            self.log.error(
                "{service} can't open connections: {reason}; raise the limit of open files",
                service=describe_service(self.key),
                reason=error.strerror,
            )

    def _unpause(self) -> None:
        self._paused = None
        self.context.poller.listen(self._listener, self._accept)
        if self._waiting is not None:
            self._accept(READABLE)

    def _connect(
        self, client: socket.socket, address: Endpoint, chosen: ServerConnection | None
    ) -> None:
        if chosen is None:
            _reset(client)
            return
        client.setblocking(False)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = RelayedConnection(self, client, address, chosen)
        self.connections.add(connection)
        self.connecting.add(connection)
        self.meter.connections += 1
        connection.begin()

    def choose(self, address: Endpoint, refused: list[Target]) -> ServerConnection | None:
        """Start a connection to a server for the client at ``address``; None if none is left.

        :param refused: servers that refused it; more are added here.
        :raises OSError: this machine is out of descriptors or memory.
        """
        flow = self.flow(*address, self.now)
        while len(refused) < SERVERS_TRIED_MAX:
            slot = self.pool.open(flow, refused)
            if slot is None:
                return None
            try:
                server, endpoints = self._dial(slot.target)
            except OSError as error:
                slot.release()
                if error.errno in _EXHAUSTED:
                    raise
                refused.append(slot.target)
                continue
            slot.established()
            return server, endpoints, slot
        return None

    def _dial(self, target: Target) -> tuple[socket.socket, tuple[Endpoint, Endpoint]]:
        # ood's apps answer on 127.0.0.1, also for a service with an IPv6 address
        family = socket.AF_INET if len(target.address) == 4 else socket.AF_INET6
        server = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        address = self._addresses.get(target)
        if address is None:
            address = self._addresses[target] = (format_address(target.address), target.port)
        error = server.connect_ex(address)
        if error not in {0, errno.EINPROGRESS}:
            server.close()
            raise OSError(error, os.strerror(error))
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        source = local_address(server)
        # A connection to 0.0.0.0 or :: goes to its own source address.
        endpoints = source, address if any(target.address) else (source[0], target.port)
        self.context.outgoing_tcp.add(endpoints)
        return server, endpoints

    def sweep(self, now: float) -> None:
        """End idle connections, and those whose server doesn't answer."""
        self.now = now
        timeouts = self.context.timeouts
        for connection in list(self.connecting):
            if now - connection.last_active > timeouts.connect_seconds:
                connection.refused()
        for connection in list(self.connections):
            connection.account()
            if now - connection.last_active > timeouts.tcp_seconds:
                connection.abort()
        super().sweep(now)

    def close_connections(self, matches: Callable[[Target], bool]) -> None:
        for connection in [
            connection for connection in self.connections if matches(connection.target)
        ]:
            connection.abort()
        self._addresses = {
            target: address for target, address in self._addresses.items() if not matches(target)
        }

    def close(self) -> None:
        if self._paused is not None:
            self._paused.cancel()
        if self._waiting is not None:
            _reset(self._waiting[0])
        self.context.poller.release(self._listener)
        super().close()
        self.pipes.close()


def _reset(client: socket.socket) -> None:
    """Reset a connection, the nearest thing to the kernel's refusal."""
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER)
    client.close()
