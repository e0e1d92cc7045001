"""Compresses each version of a file once, in a thread, and keeps the result in the cache."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread

from ood.common.background import Background, InThread
from ood.proxy.cache.store import CacheStore
from ood.proxy.core.caching.stored import StoredResponse
from ood.proxy.core.caching.storing import Freshness
from ood.proxy.core.compress import BYTES_MIN, file_compressors

BODY_BYTES_MAX = 16 << 20
"""Longest body to compress, which takes a second or two; few scripts have a quarter of that."""
QUEUED_BYTES_MAX = 32 << 20
"""Total size of the bodies that wait for their turn; further ones are sent as they are."""


class CompressedBodies:
    """Compresses file bodies in a thread, once each, and caches the results.

    A ``version`` argument identifies the content of the uncompressed body.
    """

    def __init__(
        self,
        cache: CacheStore,
        clock: IReactorTime,
        background: Background,
        in_thread: InThread = deferToThread,
    ) -> None:
        self._cache = cache
        self._clock = clock
        self._background = background
        self._in_thread = in_thread
        self._turn = DeferredLock()
        self._queued_bytes = 0
        self._waiting: dict[bytes, list[Deferred[bytes | None]]] = {}

    def accepts_size(self, size: int) -> bool:
        """Whether a body of this size is worth compressing, and fits into the cache."""
        return BYTES_MIN <= size <= BODY_BYTES_MAX and self._cache.has_space(2 * size)

    def find(self, version: bytes, coding: str) -> bytes | None:
        entry = self._cache.find(_key(version, coding), b"", {})
        return None if entry is None else entry.stored.body

    def compress(
        self, app: str, version: bytes, coding: str, read: Callable[[], bytes]
    ) -> Deferred[bytes | None] | None:
        """Return a Deferred for the compressed body; None if too many wait.

        :param read: returns the original; called at once, or not at all.
        """
        key = _key(version, coding)
        ready: Deferred[bytes | None] = Deferred()
        if key in self._waiting:
            self._waiting[key].append(ready)
        elif self._queued_bytes < QUEUED_BYTES_MAX:
            body = read()
            self._waiting[key] = [ready]
            self._background.run("compressing a file", self._compress(app, key, coding, body))
        else:
            return None
        return ready

    async def _compress(self, app: str, key: bytes, coding: str, body: bytes) -> None:
        packed: bytes | None = None
        self._queued_bytes += len(body)
        try:
            result: bytes = await self._turn.run(
                partial(self._in_thread, file_compressors()[coding], body)
            )
            packed, now = result, self._clock.seconds()
            stored = StoredResponse(
                app, key, b"", (), 200, b"", b"", result, now, Freshness(0.0, 0.0)
            )
            self._cache.put(stored, now)
        finally:
            self._queued_bytes -= len(body)
            for waiter in self._waiting.pop(key):
                if not waiter.called:
                    waiter.callback(packed)


def _key(version: bytes, coding: str) -> bytes:
    return b"compressed\n%b %b" % (coding.encode("ascii"), version)
