"""Shares stored responses between edges.

Each edge has a copy of all stored responses, and tells the others what it adds and removes. The
alternatives were measured, in microseconds per response:

==========================  =======  ========  =========
Size                        2,000 B  20,000 B  200,000 B
==========================  =======  ========  =========
in the edge's own memory    0.1      0.1       0.1
in memory that all share    0.8      2         21
asked for at a neighbour    110      75        240
copied to one more edge     2        2         98
==========================  =======  ========  =========

Responses are read far more often than they are stored, and there are four edges at most by default.
Asking a neighbour costs more than all the rest of a request. Shared memory would hold four times as
much, but takes an allocator that survives the death of any edge in the midst of a write. With a
copy each, the death of an edge costs nothing: all others can answer for an app that is down.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from typing import Final

import msgspec
import psutil
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.net.link import Link
from ood.proxy.cache.store import CacheStore, Flight
from ood.proxy.core.caching.stored import Stored

MEMORY_SHARE: Final = 16
"""By default the caches share the machine's memory divided by this; apps need the rest."""
GREETING_BYTES: Final = 1 << 20
"""Stored responses sent to a new edge at once; visitors' requests are served in between."""
GREETING_SECONDS: Final = 0.02
"""Pause between those batches."""
UNUSED_SECONDS: Final = 60.0
"""Minimum interval between copies of a response that is only served during an outage."""
TOLD_MAX: Final = 4_096
"""Maximum number of such responses whose last copy time is remembered."""


class _Message(msgspec.Struct, frozen=True, tag=True, array_like=True, gc=False):
    """Base of messages between edges. Times are on the monotonic clock, which all edges share."""


class Kept(_Message, frozen=True):
    """The sender stored a response that it requested from the app at ``asked_at``."""

    stored: Stored
    asked_at: float


class Dropped(_Message, frozen=True):
    """Invalidate the responses stored for ``key``."""

    key: bytes
    now: float


class TookOff(_Message, frozen=True):
    """The sender started a fetch; other edges may wait for the response."""

    key: bytes


class Landed(_Message, frozen=True):
    """The fetch has completed or failed.

    :ivar shared: whether the response could be shared with other visitors.
    """

    key: bytes
    shared: bool


_Told = Kept | Dropped | TookOff | Landed
_DECODER: msgspec.msgpack.Decoder[_Told] = msgspec.msgpack.Decoder(_Told)


class CacheNeighbours:
    """Keeps an edge's cache in sync with those of the other edges.

    :param number: this edge's number.
    """

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, number: int, cache: CacheStore
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._number = number
        self._cache = cache
        self._links: dict[int, Link[_Told, _Told]] = {}
        self._told: dict[bytes, float] = {}
        self._size: int | None = None
        cache.neighbours = self

    def resize(self, size: int | None) -> None:
        """Set the total size of all edges' caches; None means a default that depends on the
        machine.
        """
        self._size = size
        total = psutil.virtual_memory().total // MEMORY_SHARE if size is None else size
        self._cache.resize(total // (1 + len(self._links)))

    def add(self, number: int, sock: socket.socket) -> None:
        """Start sharing with the edge at the other end of ``sock``."""
        link: Link[_Told, _Told] = Link(
            self._reactor,
            self._clock,
            sock,
            decoder=_DECODER,
            received=lambda message, _: self._received(number, message),
            lost=lambda: self._lost(number),
        )
        eldest = self._number < min((*self._links, number))
        self._links[number] = link
        link.start()
        self.resize(self._size)
        if eldest:
            self._greet(link, iter([*self._cache]))

    def _greet(self, link: Link[_Told, _Told], left: Iterator[Stored]) -> None:
        """Send all stored responses to a new edge, in batches."""
        size = 0
        for stored in left:
            link.send(Kept(stored, stored.made + stored.usage.age))
            size += stored.size
            if size >= GREETING_BYTES:
                self._clock.callLater(GREETING_SECONDS, self._greet, link, left)
                return

    def _lost(self, number: int) -> None:
        del self._links[number]
        self.resize(self._size)
        for key, flight in [*self._cache.flights.items()]:
            if flight.edge == number:
                self._cache.land(key, flight)

    def stop(self) -> None:
        for link in self._links.values():
            link.close()
        self._links.clear()

    # Local events.

    def _tell(self, message: _Told) -> None:
        for link in [*self._links.values()]:
            link.send(message)

    def kept(self, stored: Stored, asked_at: float) -> None:
        if not self._links:
            return
        if stored.usage.lifetime <= 0:
            if asked_at < self._told.get(stored.key, -UNUSED_SECONDS) + UNUSED_SECONDS:
                return
            if len(self._told) >= TOLD_MAX:
                self._told.clear()
            self._told[stored.key] = asked_at
        self._tell(Kept(stored, asked_at))

    def dropped(self, key: bytes, now: float) -> None:
        self._told.pop(key, None)
        self._tell(Dropped(key, now))

    def took_off(self, key: bytes) -> None:
        self._tell(TookOff(key))

    def landed(self, key: bytes, *, shared: bool) -> None:
        self._tell(Landed(key, shared))

    # Events from other edges.

    def _received(self, number: int, message: _Told) -> None:
        cache = self._cache
        match message:
            case Kept(stored=stored, asked_at=asked_at):
                cache.put(stored, asked_at)
            case Dropped(key=key, now=now):
                cache.drop(key, now)
            case TookOff(key=key):
                cache.flights.setdefault(key, Flight(number))
            case Landed(key=key, shared=shared):
                if not shared:
                    cache.unshared(key, self._clock.seconds())
                flight = cache.flights.get(key)
                if flight is not None and flight.edge == number:
                    cache.land(key, flight)
