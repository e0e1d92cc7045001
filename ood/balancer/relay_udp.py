"""The UDP relay: one socket per flow, so that replies reach the right client.

A flow is a client's address and port; it ends after an idle timeout. With the flag
``one-packet`` each datagram is scheduled by itself, and a flow is a client and a server.
"""

from __future__ import annotations

import socket
from collections.abc import Callable

from twisted.logger import Logger

from ood.balancer.core.pool import ScheduledConnection
from ood.balancer.core.schedulers import Target
from ood.balancer.core.state import VirtualKey, VirtualSettings
from ood.balancer.poller import READABLE
from ood.balancer.relay import (
    Relay,
    RelayContext,
    TrafficMeter,
    bound_socket,
    format_address,
    local_address,
)

DATAGRAM_BYTES = 65535
"""Maximum size of a UDP datagram."""

DATAGRAMS_PER_TURN = 64
"""Datagrams relayed for one socket before others get a turn."""

FLOWS_MAX = 10_000
"""Maximum flows per service: each holds a descriptor, and clients can spoof addresses."""

FlowKey = tuple[object, ...]


class UdpFlow:
    """Forwards UDP datagrams between one client and one backend server."""

    __slots__ = ("_relay", "client", "key", "last_active", "meter", "slot", "sock", "target")

    def __init__(
        self,
        relay: UdpRelay,
        key: FlowKey,
        client: tuple[object, ...],
        target: Target,
        slot: ScheduledConnection | None,
    ) -> None:
        self._relay = relay
        self.key = key
        self.client = client
        self.target = target
        self.slot = slot
        self.meter: TrafficMeter = relay.meter_of(target)
        self.last_active = relay.context.clock.seconds()
        self.sock = socket.socket(relay.family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            self.sock.connect((format_address(target.address), target.port))
        except OSError:
            self.sock.close()
            raise
        relay.context.outgoing_udp.add(local_address(self.sock))
        relay.context.poller.watch(self.sock, self._server_event)

    def send_to_server(self, data: bytes, now: float) -> None:
        """Relay a client's datagram to the server."""
        self.last_active = now
        try:
            self.sock.send(data)
        except OSError:
            return  # as on any hop, an unsendable datagram is dropped
        for meter in (self.meter, self._relay.meter):
            meter.packets_in += 1
            meter.bytes_in += len(data)

    def _server_event(self, events: int) -> None:
        if not events & READABLE:
            return
        for _ in range(DATAGRAMS_PER_TURN):
            try:
                data = self.sock.recv(DATAGRAM_BYTES)
            except OSError as error:
                if isinstance(error, BlockingIOError):
                    return
                continue  # the server's host refused an earlier datagram
            self._relay_reply(data)
        self._relay.context.poller.call_soon(self._resume)

    def _resume(self) -> None:
        if self.sock.fileno() >= 0:
            self._server_event(READABLE)

    def _relay_reply(self, data: bytes) -> None:
        self.last_active = self._relay.context.clock.seconds()
        if not self._relay.send_to_client(data, self.client):
            return
        for meter in (self.meter, self._relay.meter):
            meter.packets_out += 1
            meter.bytes_out += len(data)

    def close(self) -> None:
        self._relay.context.outgoing_udp.discard(local_address(self.sock))
        self._relay.context.poller.release(self.sock)
        if self.slot is not None:
            self.slot.release()


class UdpRelay(Relay):
    """Receives UDP datagrams for a load balancer service, and relays them to its servers."""

    log = Logger()

    def __init__(self, key: VirtualKey, settings: VirtualSettings, context: RelayContext) -> None:
        super().__init__(key, settings, context)
        self._flows: dict[FlowKey, UdpFlow] = {}
        self._sock = bound_socket(key, socket.SOCK_DGRAM)
        context.poller.listen(self._sock, self._receive)

    def _receive(self, _events: int) -> None:
        now = self.context.clock.seconds()
        for _ in range(DATAGRAMS_PER_TURN):
            try:
                data, client = self._sock.recvfrom(DATAGRAM_BYTES)
            except OSError:
                return
            flow = self._flow(client, now)
            if flow is not None:
                flow.send_to_server(data, now)

    def _flow(self, client: tuple[object, ...], now: float) -> UdpFlow | None:
        if client[:2] in self.context.outgoing_udp:
            return None
        single = "one-packet" in self.pool.settings.flag_names()
        if not single and client in self._flows:
            return self._flows[client]
        slot = self.pool.open(self.flow(str(client[0]), int(str(client[1])), now))
        if slot is None:
            return None
        self.meter.connections += 1
        self.meter_of(slot.target).connections += 1
        if not single:
            return self._open(client, client, slot.target, slot)
        slot.release()  # the kernel forgets the connection with its packet
        key = (client, slot.target)
        return self._flows.get(key) or self._open(key, client, slot.target, None)

    def _open(
        self,
        key: FlowKey,
        client: tuple[object, ...],
        target: Target,
        slot: ScheduledConnection | None,
    ) -> UdpFlow | None:
        try:
            if len(self._flows) >= FLOWS_MAX:
                raise OSError(f"{FLOWS_MAX} flows are open")
            flow = UdpFlow(self, key, client, target, slot)
        except OSError as error:
            self.log.warn(
                "A datagram from {client} was dropped: {error}", client=client, error=error
            )
            if slot is not None:
                slot.release()
            return None
        self._flows[key] = flow
        return flow

    def send_to_client(self, data: bytes, client: tuple[object, ...]) -> bool:
        """Relay a server's datagram to the client; return whether it was sent."""
        try:
            self._sock.sendto(data, client)
        except OSError:
            return False
        return True

    def sweep(self, now: float) -> None:
        """End idle flows."""
        limit = now - self.context.timeouts.udp_seconds
        self._close([flow for flow in self._flows.values() if flow.last_active < limit])
        super().sweep(now)

    def _close(self, flows: list[UdpFlow]) -> None:
        for flow in flows:
            del self._flows[flow.key]
            flow.close()

    def close_connections(self, matches: Callable[[Target], bool]) -> None:
        self._close([flow for flow in self._flows.values() if matches(flow.target)])

    def close(self) -> None:
        self.context.poller.release(self._sock)
        super().close()
