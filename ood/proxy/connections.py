"""Event polling and deadlines for all connections."""

from __future__ import annotations

import math
import select
from collections.abc import Callable, Iterator
from typing import Final, Protocol, TypeAlias

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionLost
from twisted.internet.interfaces import (
    IDelayedCall,
    IReactorFDSet,
    IReactorTime,
    IReadDescriptor,
    IWriteDescriptor,
)
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import classImplements

EVENTS_PER_TURN: Final = 256
"""Maximum events per reactor turn, so that timers and other descriptors aren't starved."""
ROUNDS_PER_TURN: Final = 8
"""Polls in one turn: a single event may be a whole group of new connections."""
BUSY_EVENTS: Final = 3
"""After fewer events another poll is unlikely to return any, so the reactor can wait for them. A
poll costs a tenth of a turn of Twisted's.
"""
TICK_SECONDS: Final = 0.5
"""Resolution of deadlines; a sweep takes 0.1 us for each connection."""
NEVER: Final = math.inf

_IN: Final = select.EPOLLIN
_OUT: Final = select.EPOLLOUT
_LOST: Final = select.EPOLLERR | select.EPOLLHUP

Descriptor: TypeAlias = IReadDescriptor | IWriteDescriptor


class NestedPoller:
    """A descriptor-only reactor, nested behind a single descriptor in Twisted's reactor.

    For each event Twisted's reactor sets up a logging context, which costs some two microseconds:
    as much as parsing a request. So that is paid once for each batch of events.

    Like Twisted's own it is level-triggered; a descriptor whose method raises loses its connection,
    and the error is logged.
    """

    log = Logger()

    def __init__(self, reactor: IReactorFDSet) -> None:
        self._reactor = reactor
        self._epoll = select.epoll()
        self._readers: dict[int, IReadDescriptor] = {}
        self._writers: dict[int, IWriteDescriptor] = {}
        self._fresh: set[int] = set()  # registered since the last poll
        self._delivering = False
        self._later: list[IWriteDescriptor] = []

    def start(self) -> None:
        self._reactor.addReader(self)

    def stop(self) -> None:
        """Stop handling events, and forget all descriptors."""
        if not self._epoll.closed:
            self._reactor.removeReader(self)
            self._readers.clear()
            self._writers.clear()
            self._later.clear()
            self._epoll.close()

    def write_after_batch(self, writer: IWriteDescriptor) -> bool:
        """Call ``doWrite`` after the current batch of events; return False outside a batch.

        This combines the writes that they cause, without asking the kernel whether it has space.
        """
        if self._delivering:
            self._later.append(writer)
        return self._delivering

    # IReactorFDSet

    def addReader(self, reader: IReadDescriptor) -> None:
        fd = reader.fileno()
        if fd not in self._readers:
            self._readers[fd] = reader
            self._changed(fd, registered=fd in self._writers)

    def addWriter(self, writer: IWriteDescriptor) -> None:
        fd = writer.fileno()
        if fd not in self._writers:
            self._writers[fd] = writer
            self._changed(fd, registered=fd in self._readers)

    def removeReader(self, reader: IReadDescriptor) -> None:
        fd = reader.fileno()
        if self._readers.pop(fd, None) is not None:
            self._changed(fd, registered=True)

    def removeWriter(self, writer: IWriteDescriptor) -> None:
        fd = writer.fileno()
        if self._writers.pop(fd, None) is not None:
            self._changed(fd, registered=True)

    def removeAll(self) -> list[Descriptor]:
        registered: list[Descriptor] = [*self._readers.values(), *self._writers.values()]
        for fd in {*self._readers, *self._writers}:
            self._readers.pop(fd, None)
            self._writers.pop(fd, None)
            self._changed(fd, registered=True)
        return list(dict.fromkeys(registered))

    def getReaders(self) -> list[IReadDescriptor]:
        return list(self._readers.values())

    def getWriters(self) -> list[IWriteDescriptor]:
        return list(self._writers.values())

    def _changed(self, fd: int, *, registered: bool) -> None:
        mask = (_IN if fd in self._readers else 0) | (_OUT if fd in self._writers else 0)
        if not mask:
            self._epoll.unregister(fd)
        elif registered:
            self._epoll.modify(fd, mask)
        else:
            self._epoll.register(fd, mask)
            self._fresh.add(fd)

    # IReadDescriptor: the reactor's side

    def fileno(self) -> int:
        return self._epoll.fileno()

    def logPrefix(self) -> str:
        return "poller"

    def doRead(self) -> None:
        """Handle events, and under load also those that happen meanwhile.

        A turn of Twisted's reactor costs as much as several events.
        """
        left = EVENTS_PER_TURN
        for _ in range(ROUNDS_PER_TURN):
            delivered = self._round(left)
            left -= delivered
            if delivered < BUSY_EVENTS or not left or self._epoll.closed:
                return

    def _round(self, limit: int) -> int:
        """Handle up to ``limit`` ready events; return their number."""
        readers, writers = self._readers, self._writers
        events = self._epoll.poll(0, limit)
        self._fresh.clear()
        self._delivering = True
        for fd, event in events:
            if fd in self._fresh:
                continue  # stale event: the descriptor has been reused
            try:
                # A lost peer is detected by reading, or else by writing.
                if event & (_IN | _LOST) and (reader := readers.get(fd)) is not None:
                    reader.doRead()
                if event & (_OUT | _LOST) and (writer := writers.get(fd)) is not None:
                    writer.doWrite()
            except Exception:
                self._broken(readers.get(fd) or writers.get(fd))
        self._delivering = False
        if self._later:
            self._write_later()
        return len(events)

    def _write_later(self) -> None:
        later, self._later = self._later, []
        for writer in later:
            try:
                writer.doWrite()
            except Exception:
                self._broken(writer)

    def _broken(self, descriptor: Descriptor | None) -> None:
        failure = Failure()  # type: ignore[no-untyped-call]
        self.log.failure("a connection failed", failure=failure)
        if descriptor is not None:
            lost = ConnectionLost(str(failure.value))
            descriptor.connectionLost(Failure(lost))  # type: ignore[no-untyped-call]

    def connectionLost(self, reason: Failure) -> None:
        """Stop: the epoll itself is broken."""
        self.log.failure("the poller failed", failure=reason)
        self.stop()


classImplements(NestedPoller, IReactorFDSet, IReadDescriptor)  # as for Stream


class ManagedConnection(Protocol):
    """A connection that :class:`ConnectionRegistry` can time out, drain and reset.

    :ivar deadline: when to call :meth:`expired`, by :attr:`ConnectionRegistry.now`.
    """

    deadline: float

    def expired(self) -> None:
        """Handle the deadline: set another one, or close."""

    def drain(self) -> None:
        """Close as soon as the requests in progress are complete."""

    def reset(self) -> None:
        """Close at once."""


class ConnectionRegistry:
    """Tracks all connections, for deadlines and the final drain, and caches the time.

    One coarse timer replaces a delayed call for each: setting a deadline is one assignment.

    :ivar now: monotonic time; at most one tick old while there are members, or after :meth:`wake`.
    :param each_tick: called at each tick, including the last one before a pause.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, each_tick: Callable[[], None] | None = None) -> None:
        self._clock = clock
        self._each_tick = each_tick
        self._members: set[ManagedConnection] = set()
        self._timer: IDelayedCall | None = None
        self._empty: Deferred[None] | None = None
        self.now = clock.seconds()

    def __len__(self) -> int:
        return len(self._members)

    def add(self, member: ManagedConnection) -> None:
        self._members.add(member)
        self.wake()

    def wake(self) -> None:
        """Ensure that there is at least one more tick."""
        if self._timer is None:
            self.now = self._clock.seconds()
            self._timer = self._clock.callLater(TICK_SECONDS, self._tick)

    def discard(self, member: ManagedConnection) -> None:
        """Remove a connection whose socket is closed."""
        self._members.discard(member)
        if not self._members and self._empty is not None:
            waiting, self._empty = self._empty, None
            waiting.callback(None)

    def __iter__(self) -> Iterator[ManagedConnection]:
        return iter(list(self._members))

    async def drain(self) -> None:
        """Drain all members; return when none is left."""
        for member in self:
            member.drain()
        await self.wait_until_empty()

    async def wait_until_empty(self) -> None:
        """Return when no member is left.

        When a pending connection's request arrives, it is removed and may be replaced by another
        member in the same turn, so the registry is checked again after that turn.
        """
        while self._members:
            self._empty = Deferred()
            await self._empty
            await deferLater(self._clock, 0)
        self._stop_timer()

    def reset(self) -> None:
        for member in list(self._members):
            member.reset()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _tick(self) -> None:
        self._timer = None
        self.now = now = self._clock.seconds()
        if self._each_tick is not None:
            self._each_tick()
        for member in [member for member in self._members if member.deadline <= now]:
            if member in self._members:
                self._expire(member)
        if self._members:
            self.wake()  # a new member may have started the timer already

    def _expire(self, member: ManagedConnection) -> None:
        try:
            member.expired()
        except Exception:
            self.log.failure("{member} failed at its deadline", member=member)
            member.reset()
