"""A fake of the apps' response caches that needs no edges."""

from __future__ import annotations

from zope.interface import implementer

from ood.interfaces import ICaches
from ood.model.monitoring.notify import Event
from ood.model.status import CacheStatus


@implementer(ICaches)
class MemoryCaches:
    """:ivar cleared: the app and path of each call to ``clear``."""

    def __init__(self) -> None:
        self.cleared: list[tuple[str, str]] = []

    def status(self, app: str) -> CacheStatus:
        return CacheStatus(hits=0, misses=0, responses=0, memory_bytes=0)

    async def clear(self, app: str, path: str) -> None:
        self.cleared.append((app, path))

    def follow(self, event: Event) -> None: ...
