"""Shares stored responses between proxy processes.

Each proxy process has a copy of all stored responses, and tells the others what it adds and
removes. The alternatives were measured, in microseconds per response:

============================  =======  ========  =========
Size                          2,000 B  20,000 B  200,000 B
============================  =======  ========  =========
in the process's own memory   0.1      0.1       0.1
in shared memory              0.8      2         21
fetched from another process  110      75        240
copied to one more process    2        2         98
============================  =======  ========  =========

Responses are read far more often than they are stored, and there are four processes at most by
default. Asking a neighbour costs more than all the rest of a request. Shared memory would hold four
times as much, but takes an allocator that survives the death of any process in the middle of a
write. With a copy each, losing a process loses no responses, so the others can still cover for an
app that is down.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from typing import Final

import msgspec
import psutil
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.net.link import MessageLink
from ood.proxy.cache.store import CacheStore, InFlightFetch
from ood.proxy.core.caching.stored import StoredResponse

MEMORY_SHARE: Final = 16
"""By default the caches share the machine's memory divided by this; apps need the rest."""
SYNC_BATCH_BYTES: Final = 1 << 20
"""Stored responses sent to a new proxy process at once; visitors' requests are served in between.
"""
SYNC_PAUSE_SECONDS: Final = 0.02
"""Pause between those batches."""
UNUSED_SECONDS: Final = 60.0
"""Minimum interval between copies of a response that is only served during an outage."""
COPIED_MAX: Final = 4_096
"""Maximum number of such responses whose last copy time is remembered."""


class _Message(msgspec.Struct, frozen=True, tag=True, array_like=True, gc=False):
    """Base of messages between proxy processes. Times are on their shared monotonic clock."""


class Kept(_Message, frozen=True):
    """A message that replicates a newly cached response to another proxy process.

    :ivar requested_at: when the sender requested the response from the app.
    """

    stored: StoredResponse
    requested_at: float


class Dropped(_Message, frozen=True):
    """A message telling another proxy process to invalidate its cached responses for ``key``."""

    key: bytes
    now: float


class FlightBegan(_Message, frozen=True):
    """A message that a proxy process is fetching a response, so that others can wait for it."""

    key: bytes


class FlightEnded(_Message, frozen=True):
    """A message that a proxy process's fetch of a cacheable response has completed or failed.

    :ivar shared: whether the response could be shared with other visitors.
    """

    key: bytes
    shared: bool


_Event = Kept | Dropped | FlightBegan | FlightEnded
_DECODER: msgspec.msgpack.Decoder[_Event] = msgspec.msgpack.Decoder(_Event)


class CacheReplicator:
    """Keeps a proxy process's cache in sync with those of the other proxy processes.

    :param number: this proxy process's number.
    """

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, number: int, cache: CacheStore
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._number = number
        self._cache = cache
        self._links: dict[int, MessageLink[_Event, _Event]] = {}
        self._copied_at: dict[bytes, float] = {}
        self._size: int | None = None
        cache.neighbours = self

    def resize(self, size: int | None) -> None:
        """Set the total size of all processes' caches; None for a share of the memory."""
        self._size = size
        total = psutil.virtual_memory().total // MEMORY_SHARE if size is None else size
        self._cache.resize(total // (1 + len(self._links)))

    def add(self, number: int, sock: socket.socket) -> None:
        """Start sharing with the proxy process at the other end of ``sock``."""
        link: MessageLink[_Event, _Event] = MessageLink(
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
            self._send_all(link, iter([*self._cache]))

    def _send_all(self, link: MessageLink[_Event, _Event], left: Iterator[StoredResponse]) -> None:
        """Send all stored responses to a new proxy process, in batches."""
        size = 0
        for stored in left:
            link.send(Kept(stored, stored.created + stored.freshness.age))
            size += stored.size
            if size >= SYNC_BATCH_BYTES:
                self._clock.callLater(SYNC_PAUSE_SECONDS, self._send_all, link, left)
                return

    def _lost(self, number: int) -> None:
        del self._links[number]
        self.resize(self._size)
        for key, flight in [*self._cache.flights.items()]:
            if flight.proxy_number == number:
                self._cache.end_flight(key, flight)

    def stop(self) -> None:
        for link in self._links.values():
            link.close()
        self._links.clear()

    # Local events.

    def _broadcast(self, message: _Event) -> None:
        for link in [*self._links.values()]:
            link.send(message)

    def kept(self, stored: StoredResponse, requested_at: float) -> None:
        if not self._links:
            return
        if stored.freshness.lifetime <= 0:
            if requested_at < self._copied_at.get(stored.key, -UNUSED_SECONDS) + UNUSED_SECONDS:
                return
            if len(self._copied_at) >= COPIED_MAX:
                self._copied_at.clear()
            self._copied_at[stored.key] = requested_at
        self._broadcast(Kept(stored, requested_at))

    def dropped(self, key: bytes, now: float) -> None:
        self._copied_at.pop(key, None)
        self._broadcast(Dropped(key, now))

    def flight_began(self, key: bytes) -> None:
        self._broadcast(FlightBegan(key))

    def flight_ended(self, key: bytes, *, shared: bool) -> None:
        self._broadcast(FlightEnded(key, shared))

    # Events from other proxy processes.

    def _received(self, number: int, message: _Event) -> None:
        cache = self._cache
        match message:
            case Kept(stored=stored, requested_at=requested_at):
                cache.put(stored, requested_at)
            case Dropped(key=key, now=now):
                cache.drop(key, now)
            case FlightBegan(key=key):
                cache.flights.setdefault(key, InFlightFetch(number))
            case FlightEnded(key=key, shared=shared):
                if not shared:
                    cache.mark_uncacheable(key, self._clock.seconds())
                flight = cache.flights.get(key)
                if flight is not None and flight.proxy_number == number:
                    cache.end_flight(key, flight)
