"""Statistics and clearing of the proxy processes' caches."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from string import punctuation
from urllib.parse import quote

from twisted.internet.defer import DeferredList
from zope.interface import implementer

from ood.interfaces import ICaches
from ood.model.monitoring.notify import Event
from ood.model.status import CacheStatus
from ood.proxy.ipc import messages as m
from ood.proxysupervisor.processes import ProxyProcess


@implementer(ICaches)
class ProxyCaches:
    """Collects the statistics of all proxy processes' response caches, and clears the caches.

    :param processes: returns the proxy processes.
    """

    def __init__(self, processes: Callable[[], Iterable[ProxyProcess]]) -> None:
        self._processes = processes
        self._uses: defaultdict[str, dict[int, m.CacheUse]] = defaultdict(dict)
        self._ended: defaultdict[str, tuple[int, int]] = defaultdict(lambda: (0, 0))

    def record(self, proxy_number: int, use: m.CacheUse) -> None:
        self._uses[use.app][proxy_number] = use

    def gone(self, proxy_number: int) -> None:
        """Remove a proxy process that has exited, but keep its counts."""
        for app, uses in self._uses.items():
            use = uses.pop(proxy_number, None)
            if use is not None:
                hits, misses = self._ended[app]
                self._ended[app] = hits + use.hits, misses + use.misses

    def keep(self, apps: Iterable[str]) -> None:
        """Drop the statistics of apps not in ``apps``."""
        for name in [*self._uses.keys() - set(apps)]:
            del self._uses[name]
            self._ended.pop(name, None)

    def status(self, app: str) -> CacheStatus:
        """Return an app's cache statistics since startup. Each proxy process holds a full copy."""
        uses = [*self._uses[app].values()]
        hits, misses = self._ended[app]
        return CacheStatus(
            hits=hits + sum(one.hits for one in uses),
            misses=misses + sum(one.misses for one in uses),
            responses=max((one.entries for one in uses), default=0),
            memory_bytes=sum(one.size for one in uses),
        )

    async def clear(self, app: str, path: str = "") -> None:
        """Remove an app's responses from all proxy processes, and wait for completion.

        :param path: only remove responses at or below this path.
        """
        sent = quote(path, safe=punctuation).rstrip("/")  # as browsers send it
        asked = [process.ask(m.ClearCache, app, sent) for process in self._processes()]
        await DeferredList(asked, consumeErrors=True)  # an exited process has no cache

    def follow(self, event: Event) -> None:
        """Clear an app's responses after a restart or a deployment."""
        if event.kind == "restart" and event.data.get("phase") == "ended":
            for process in self._processes():
                _ = process.ask(m.ClearCache, event.app, "").addErrback(lambda _: None)
