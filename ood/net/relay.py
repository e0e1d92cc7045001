"""Relays data between two connections."""

from __future__ import annotations

from typing import Any

from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure


class RelayEnd(Protocol):
    """One of two connections, each of which sends what the other one receives.

    It reads only as fast as the other one can send, and ends with it.
    """

    def __init__(self) -> None:
        self._other: RelayEnd | None = None
        self._early: list[bytes] = []

    def join(self, other: RelayEnd) -> None:
        """Start relaying data in both directions."""
        for source, target in ((self, other), (other, self)):
            source._relay_to(target)

    def _relay_to(self, other: RelayEnd) -> None:
        if not other.connected:
            self.end()
            return
        self._other = other
        target: Any = other.transport
        target.registerProducer(self.transport, True)
        for data in self._early:
            target.write(data)
        self._early.clear()
        source: Any = self.transport
        source.resumeProducing()

    def dataReceived(self, data: bytes) -> None:
        if self._other is None:
            self._early.append(data)
        else:
            target: Any = self._other.transport
            target.write(data)

    def end(self) -> None:
        """Close the connection once everything is sent."""
        transport: Any = self.transport
        if self.connected:
            transport.unregisterProducer()
            transport.loseConnection()

    def abort(self) -> None:
        transport: Any = self.transport
        if self.connected:
            transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002
        other, self._other = self._other, None
        self.connected = 0
        if other is not None:
            other.end()


class PausedRelayEnd(RelayEnd):
    """A connection from which nothing is read until it has joined another one.

    :param all_open: contains this side while it is open.
    """

    def __init__(self, all_open: set[RelayEnd]) -> None:
        super().__init__()
        self._all_open = all_open

    def connectionMade(self) -> None:
        transport: Any = self.transport
        transport.pauseProducing()
        transport.setTcpNoDelay(True)
        self._all_open.add(self)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        self._all_open.discard(self)
