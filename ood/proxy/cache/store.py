"""Stores responses by request."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Final, Protocol

from twisted.internet.defer import Deferred

from ood.proxy.core.caching.fields import fields_by_name
from ood.proxy.core.caching.reuse import matches_request
from ood.proxy.core.caching.stored import StoredResponse
from ood.proxy.core.forward import request_fields
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply

VARIANTS_MAX: Final = 32
"""Maximum number of variants stored for one URL."""
SHARE_MAX: Final = 16
"""A response may take at most the cache's size divided by this."""
DROPPED_MAX: Final = 4_096
"""Number of URLs whose time of invalidation is remembered."""
UNCACHEABLE_SECONDS: Final = 10.0
"""How long request coalescing stays off after a response that couldn't be shared."""
UNCACHEABLE_MAX: Final = 4_096
"""Maximum number of such requests to remember."""
PARSED_MAX: Final = 256
"""Maximum number of parsed request heads to cache; many clients send the same fields."""


class CacheReplicas(Protocol):
    """The other proxy processes' caches, which are told of each change to this one."""

    def kept(self, stored: StoredResponse, requested_at: float) -> None: ...

    def dropped(self, key: bytes, now: float) -> None: ...

    def flight_began(self, key: bytes) -> None: ...

    def flight_ended(self, key: bytes, *, shared: bool) -> None: ...


class InFlightFetch:
    """A fetch in progress, onto which requests for the same key are coalesced.

    :ivar proxy_number: number of the other proxy process that sent it; 0 for this one.
    :ivar waiting: fire when the response has arrived.
    :ivar done: whether the response has arrived, or failed.
    :ivar failure: ood's error page, if the app couldn't be reached.
    """

    __slots__ = ("done", "failure", "proxy_number", "waiting")

    def __init__(self, proxy_number: int = 0) -> None:
        self.proxy_number = proxy_number
        self.waiting: list[Deferred[None]] = []
        self.done = False
        self.failure: LocalReply | None = None


class CacheEntry:
    """A response in the cache, with its eviction state and its most recently built head.

    :ivar used: whether it was requested since the last eviction sweep.
    :ivar gone: whether it was removed.
    :ivar second: the second for which the Age in ``head`` is correct.
    """

    __slots__ = ("gone", "head", "second", "stored", "used")

    def __init__(self, stored: StoredResponse) -> None:
        self.stored = stored
        self.used = self.gone = False
        self.second = -1
        self.head: Response | None = None


class AppCacheStats:
    """Cache statistics of one app.

    :ivar misses: cacheable requests that were forwarded to the app.
    :ivar size: bytes of the stored responses.
    """

    __slots__ = ("entries", "hits", "misses", "size")

    def __init__(self) -> None:
        self.hits = self.misses = self.entries = self.size = 0


class ParsedFields:
    """A request's parsed header fields, without those that the proxy doesn't forward.

    :ivar fields: by their names in lower case.
    :ivar simple: whether none of them affects how a stored response is used.
    """

    __slots__ = ("fields", "simple")

    def __init__(self, fields: Mapping[bytes, bytes]) -> None:
        self.fields = fields
        self.simple = NOT_SIMPLE.isdisjoint(fields)


NOT_SIMPLE = frozenset(
    (b"cookie", b"authorization", b"if-none-match", b"if-modified-since", b"range")
)


class CacheStore:
    """Stores responses up to a limit; unused ones are removed first.

    Times are those of the monotonic clock, which all processes of a machine share.

    :param size_max: maximum total size.
    :ivar incoming: size of incomplete bodies.
    :ivar flights: requests in progress, by key.
    :ivar stats: statistics by app.
    :ivar neighbours: the other proxy processes' caches; None if this is the only one.
    """

    def __init__(self, size_max: int = 0) -> None:
        self.size_max = size_max
        self.size = 0
        self.incoming = 0
        self.flights: dict[bytes, InFlightFetch] = {}
        self.stats: dict[str, AppCacheStats] = {}
        self.neighbours: CacheReplicas | None = None
        self._entries: dict[bytes, list[CacheEntry]] = {}
        self._parsed: dict[bytes, ParsedFields] = {}
        self._uncacheable: dict[bytes, float] = {}
        self._dropped: dict[bytes, float] = {}
        self._dropped_before = -math.inf
        self._cleared: dict[str, float] = {}

    def __iter__(self) -> Iterator[StoredResponse]:
        for entries in [*self._entries.values()]:
            for entry in entries:
                yield entry.stored

    def stats_of(self, app: str) -> AppCacheStats:
        found = self.stats.get(app)
        if found is None:
            found = self.stats[app] = AppCacheStats()
        return found

    def parse_fields(self, request: Request) -> ParsedFields:
        found = self._parsed.get(request.fields)
        if found is None:
            if len(self._parsed) >= PARSED_MAX:
                self._parsed.clear()
            found = self._parsed[request.fields] = ParsedFields(
                fields_by_name(request_fields(request))
            )
        return found

    def forget_parsed_fields(self) -> None:
        """Forget requests' fields, which may include passwords."""
        self._parsed.clear()

    def find(self, key: bytes, path: bytes, fields: Mapping[bytes, bytes]) -> CacheEntry | None:
        """Return the stored response to a request, fresh or not.

        :param path: as the visitor sent it.
        """
        entries = self._entries.get(key)
        if entries is None:
            return None
        for entry in entries:
            if entry.stored.path == path and matches_request(entry.stored, fields):
                entry.used = True
                return entry
        return None

    # Changes.

    def add(self, stored: StoredResponse, requested_at: float) -> None:
        """Store a response here and in all other proxy processes; see :meth:`put`."""
        if self.put(stored, requested_at) and self.neighbours is not None:
            self.neighbours.kept(stored, requested_at)

    def remove(self, key: bytes, now: float) -> None:
        """Invalidate the responses for a URL in all proxy processes."""
        self.drop(key, now)
        if self.neighbours is not None:
            self.neighbours.dropped(key, now)

    def put(self, stored: StoredResponse, requested_at: float) -> bool:
        """Store a response, unless a change since its request may have made it outdated.

        :param requested_at: time of the request to the app.
        """
        if not self._is_current(stored, requested_at) or stored.size * SHARE_MAX > self.size_max:
            return False
        entries: list[CacheEntry] = []
        for entry in self._entries.pop(stored.key, []):
            if (entry.stored.path, entry.stored.selecting) == (stored.path, stored.selecting):
                self._remove(entry)
            else:
                entries.append(entry)
        while len(entries) >= VARIANTS_MAX:
            self._remove(entries.pop())
        self._entries[stored.key] = [CacheEntry(stored), *entries]
        self._count(stored, 1)
        self._uncacheable.pop(stored.key, None)
        self._shrink()
        return True

    def _is_current(self, stored: StoredResponse, requested_at: float) -> bool:
        changed = self._dropped.get(stored.key, self._dropped_before)
        return requested_at > max(changed, self._cleared.get(stored.app, -math.inf))

    def _count(self, stored: StoredResponse, sign: int) -> None:
        use, size = self.stats_of(stored.app), stored.size
        use.entries += sign
        use.size += sign * size
        self.size += sign * size

    def _remove(self, entry: CacheEntry) -> None:
        entry.gone = True
        self._count(entry.stored, -1)

    def _shrink(self) -> None:
        """Evict responses that weren't used since the last sweep, oldest first."""
        while self.size > self.size_max and self._entries:
            key = next(iter(self._entries))
            entries = self._entries.pop(key)
            kept = [entry for entry in entries if entry.used]
            for entry in entries:
                if entry.used:
                    entry.used = False
                else:
                    self._remove(entry)
            if kept:
                self._entries[key] = kept

    def drop(self, key: bytes, now: float) -> None:
        """Invalidate the responses for a URL in this proxy process only."""
        for entry in self._entries.pop(key, []):
            self._remove(entry)
        self._dropped[key] = max(now, self._dropped.pop(key, self._dropped_before))
        if len(self._dropped) > DROPPED_MAX:
            oldest = next(iter(self._dropped))
            self._dropped_before = max(self._dropped_before, self._dropped.pop(oldest))

    def clear(self, app: str, path: bytes, now: float) -> int:
        """Remove an app's responses; return their number.

        :param path: only remove responses at or below this path; empty for all.
        """
        self._cleared[app] = now
        found = 0
        for key, entries in [*self._entries.items()]:
            if entries[0].stored.app == app and (
                not path or any(entry.stored.is_below(path) for entry in entries)
            ):
                found += len(entries)
                for entry in self._entries.pop(key):
                    self._remove(entry)
        return found

    def has_space(self, size: int) -> bool:
        """Whether a body of this size fits, counting the bodies still being received."""
        return size * SHARE_MAX <= self.size_max and self.incoming <= self.size_max

    def resize(self, size_max: int) -> None:
        self.size_max = size_max
        self._shrink()

    # Requests in flight.

    def is_uncacheable(self, key: bytes, now: float) -> bool:
        """Whether the response for ``key`` is probably private, and so not worth waiting for."""
        until = self._uncacheable.get(key)
        return until is not None and now < until

    def mark_uncacheable(self, key: bytes, now: float) -> None:
        self._uncacheable.pop(key, None)
        if len(self._uncacheable) >= UNCACHEABLE_MAX:
            del self._uncacheable[next(iter(self._uncacheable))]
        self._uncacheable[key] = now + UNCACHEABLE_SECONDS

    def begin_flight(self, key: bytes) -> InFlightFetch:
        """Make further requests wait for the response to this one."""
        flight = self.flights[key] = InFlightFetch()
        if self.neighbours is not None:
            self.neighbours.flight_began(key)
        return flight

    def forget_flight(self, key: bytes, flight: InFlightFetch) -> None:
        """Stop coalescing new requests onto ``flight``."""
        if self.flights.get(key) is flight:
            del self.flights[key]

    def end_flight(
        self, key: bytes, flight: InFlightFetch, failure: LocalReply | None = None
    ) -> None:
        """Wake the requests that waited for a response.

        :param failure: the error page for them, if the app couldn't be reached.
        """
        self.forget_flight(key, flight)
        flight.done, flight.failure = True, failure
        if self.neighbours is not None and not flight.proxy_number:
            self.neighbours.flight_ended(key, shared=key not in self._uncacheable)
        waiting, flight.waiting = flight.waiting, []
        for waiter in waiting:
            waiter.callback(None)
