"""Recently sent responses, serialised and ready to be sent again.

When a page attracts many visitors, most of them send the same request: their browsers are alike,
and they have no cookies yet.  Applying the rules and selecting a variant give the same result each
time, and take longer than the I/O.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from ood.proxy.cache.apps import OVERRIDE_FIELDS
from ood.proxy.cache.store import CacheEntry, CacheStore
from ood.proxy.core.caching.sharing import is_anonymous
from ood.proxy.core.caching.stored import IMPLIED
from ood.proxy.core.h2 import Field
from ood.proxy.core.heads import Request
from ood.proxy.core.route import is_forwarded, is_loopback
from ood.proxy.listener import EntryPoint
from ood.proxy.reporting.counters import ProxyCounters
from ood.traffic import histogram
from ood.traffic.routes.samples import STORED
from ood.traffic.traffic import CACHE, CLASSES, Traffic

RESPONSES_MAX: Final = 128
"""Maximum number of entries, which take eight megabytes at most."""
COPIED_BYTES_MAX: Final = 65_536
"""Longest body for HTTP/1.1, which needs a copy of it behind the head."""
BODY_BYTES_MAX: Final = 262_144
"""Longest body for HTTP/2: enough for a framework's compressed script. Others are sent in parts."""
FRESH_SECONDS: Final = 1.0
"""Minimum remaining freshness of a response: entries are flushed twice a second."""
SELECTING: Final = frozenset(
    (*IMPLIED, b"accept", b"accept-encoding", b"accept-language", b"origin")
)
"""Request fields on which responses to similar requests may depend."""
_RELEVANT_FIELDS: Final = re.compile(
    rb"\n(?i:(accept(?:-encoding|-language)?|origin|%b|cookie|authorization|cache-control|range"
    rb"|if-[a-z-]*|forwarded|x[-_]forwarded[^:]*|x[-_]real[-_]ip)):([^\r]*)"
    % b"|".join(OVERRIDE_FIELDS)
)
"""Fields that can affect a public response. Others, such as User-Agent, may differ between
equivalent requests.
"""
_Key = tuple[bytes | None, bytes, bytes, bool, tuple[tuple[bytes, bytes], ...]]


class RepeatedResponse:
    """A cached response, serialised so that it can be resent to an identical request.

    :ivar request: what :class:`~ood.proxy.core.forward.HeadCache` returns for the same bytes.
    :ivar app: the app whose response it is.
    :ivar port: the local port of the request.
    :ivar local: its Host is only for clients on this machine.
    :ivar entry: the stored response; the answer is valid as long as it is stored.
    :ivar fields: the answer's head in HTTP/2.
    :ivar data: the whole answer in HTTP/1.1; empty if its body exceeds :data:`COPIED_BYTES_MAX`.
    :ivar hits: number of times it was repeated.
    """

    __slots__ = ("app", "body", "data", "entry", "fields", "hits", "local", "port", "request")

    def __init__(
        self, request: Request, port: int, entry: CacheEntry, fields: Sequence[Field], head: bytes
    ) -> None:
        self.request = request
        self.app = entry.stored.app
        self.port = port
        self.local = False
        self.entry = entry
        self.fields = fields
        self.body = body = entry.stored.body
        self.data = head + body if len(body) <= COPIED_BYTES_MAX else b""
        self.hits = 0


class RepeatedResponses:
    """A short-lived cache of serialised responses, which bypasses rules and cache lookups.

    Hits are added to the statistics of ``cache``, ``counters`` and ``traffic`` in batches.

    :ivar by_request: the responses by ``id()`` of their request.
    """

    __slots__ = ("_by_key", "_cache", "_counters", "_hosts", "_traffic", "by_request")

    def __init__(self, cache: CacheStore, counters: ProxyCounters, traffic: Traffic) -> None:
        self._cache = cache
        self._counters = counters
        self._traffic = traffic
        self.by_request: dict[int, RepeatedResponse] = {}
        self._by_key: dict[_Key, RepeatedResponse] = {}
        self._hosts: set[bytes | None] = set()

    def find(
        self, request: Request, entry_point: EntryPoint, address: str, room: int = COPIED_BYTES_MAX
    ) -> RepeatedResponse | None:
        """Return the previous response to this request, if any, and count the hit.

        :param room: size of the longest body that the caller takes.
        """
        found = self.by_request.get(id(request))
        if (
            found is None
            and request.host in self._hosts  # other apps must not become slower
            and not request.length
            and not request.upgrade
        ):
            found = self._by_key.get(_key_of(request))
            personal = found is not None and found.entry.stored.freshness.personal
            if personal and not is_anonymous(request.fields):
                return None
            if found is not None and found.local and is_forwarded(request.fields):
                return None
        if found is None or found.entry.gone or len(found.body) > room:
            return None
        if found.port != entry_point.port or entry_point.sender:
            return None
        if found.local and not is_loopback(address):
            return None
        found.hits += 1
        stored, traffic = found.entry.stored, self._traffic
        traffic.of(stored.app).sample(
            traffic.now(), request, address, status=stored.status, seconds=0.0, backend=STORED
        )
        return found

    def make_room(self, request: Request, entry: CacheEntry) -> bool:
        """Drop an outdated response to ``request``; return whether ``entry`` can be added."""
        before = self.by_request.get(id(request))
        if before is not None:
            if not before.entry.gone:
                return False
            self._count(before)
            del self.by_request[id(request)]
        return len(self.by_request) < RESPONSES_MAX and len(entry.stored.body) <= BODY_BYTES_MAX

    def add(self, answer: RepeatedResponse) -> None:
        request = answer.request
        self.by_request[id(request)] = answer
        if all(name in SELECTING for name, _ in answer.entry.stored.selecting):
            self._by_key[_key_of(request)] = answer
            self._hosts.add(request.host)

    def forget(self) -> None:
        """Drop all entries, and add their hits to the request counts."""
        by_request, self.by_request = self.by_request, {}
        self._by_key.clear()
        self._hosts.clear()
        for answer in by_request.values():
            self._count(answer)

    def _count(self, answer: RepeatedResponse) -> None:
        """Add an entry's hits to the request counts."""
        stored, hits = answer.entry.stored, answer.hits
        if not hits:
            return
        self._cache.stats_of(stored.app).hits += hits
        self._counters.statuses[stored.status] += hits
        classes, buckets = [0] * CLASSES, [0] * histogram.BUCKETS
        classes[min(stored.status // 100, CLASSES - 1)] = buckets[0] = hits
        traffic = self._traffic
        entry, size = traffic.of(stored.app), hits * len(stored.body)
        entry.tally(CACHE).add(traffic.now(), classes, buckets, seconds=0.0, size=size)
        entry.requests += hits


def _key_of(request: Request) -> _Key:
    """Return the key that requests with the same response share."""
    relevant = tuple(_RELEVANT_FIELDS.findall(b"\n" + request.fields))
    return request.host, request.method, request.target, request.keep_alive, relevant
