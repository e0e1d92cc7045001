"""An app's own recent responses, from which its health is judged."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TypeVar

from msgspec.structs import replace

from ood.common.clock import to_rfc3339, wall_time
from ood.model.monitoring.diagnostics import RouteStats
from ood.traffic.routes.counts import OTHER, ROWS_KEPT, Counts, Table, add_row, merged, trimmed
from ood.traffic.routes.grouping import RouteTree

RECENT_SECONDS = 900.0
"""The longest window."""
SLOT_SECONDS = 10.0
"""A window may include requests that are this much older."""
RELEASES_KEPT = 4
"""The current release and the previous one, with room for rejected candidates."""
BASELINE_REQUESTS = 100
"""A route's older requests count for its release until it has this many newer ones."""
CLIENTS_MAX = 1000
"""Latest clients whose behaviour is remembered: 150 KB."""
RECOVERY_REQUESTS, RECOVERY_SECONDS = 50, 600.0
"""A series of errors ends with this many successes in a row, or with one this much later."""

K = TypeVar("K")
V = TypeVar("V")


@dataclass(slots=True)
class _Slot:
    began: float
    latest: float
    by_release: dict[str, Table] = field(default_factory=dict)


@dataclass(slots=True)
class _Baseline:
    """A release's requests in two generations, so that old ones can be dropped."""

    rotated: float
    older: Table = field(default_factory=dict)
    newer: Table = field(default_factory=dict)

    def rotate(self, now: float) -> None:
        self.rotated = now
        busy = [route for route, row in self.newer.items() if row.requests >= BASELINE_REQUESTS]
        self.older = trimmed(self.older | {route: self.newer.pop(route) for route in busy})


@dataclass(slots=True)
class _ErrorSeries:
    since: str
    latest: float
    successes: int = 0


class RecentResponses:
    """Counts one app's responses by route, time and release."""

    def __init__(self, tree: RouteTree, releases: dict[str, Table], now: float) -> None:
        self._tree = tree
        self._slots: deque[_Slot] = deque()
        self._releases = {release: _Baseline(now, table) for release, table in releases.items()}
        self._series: dict[str, _ErrorSeries] = {}
        self._clients: dict[int, tuple[int, int]] = {}

    def count(self, now: float, release: str, route: str, counts: Counts) -> None:
        if not self._slots or now - self._slots[-1].began >= SLOT_SECONDS:
            self.expire(now)
            self._slots.append(_Slot(now, now))
        slot = self._slots[-1]
        slot.latest = now
        if release not in slot.by_release or release not in self._releases:
            slot.by_release.setdefault(release, {})
            baseline = self._releases.get(release) or _Baseline(now)
            _remember(self._releases, release, baseline, RELEASES_KEPT)
            if now - baseline.rotated >= RECENT_SECONDS:
                baseline.rotate(now)
        add_row(slot.by_release[release], route, counts, self._tree.current)
        add_row(self._releases[release].newer, route, counts, self._tree.current)
        self._follow_series(now, route, counts)

    def _follow_series(self, now: float, route: str, counts: Counts) -> None:
        series = self._series.get(route)
        if counts.errors:
            since = series.since if series else to_rfc3339(wall_time())
            _remember(self._series, route, _ErrorSeries(since, now), ROWS_KEPT)
        elif series and not (counts.client_errors or counts.abandoned):
            series.successes += 1
            if series.successes >= RECOVERY_REQUESTS or now - series.latest >= RECOVERY_SECONDS:
                del self._series[route]

    def count_client(self, client: int, *, served: int, refused: int) -> None:
        before = self._clients.get(client, (0, 0))
        _remember(self._clients, client, (before[0] + served, before[1] + refused), CLIENTS_MAX)

    def expire(self, now: float) -> None:
        while self._slots and self._slots[0].latest < now - RECENT_SECONDS:
            self._slots.popleft()

    def has_any_since(self, time: float) -> bool:
        return bool(self._slots) and self._slots[-1].latest >= time

    def since(self, time: float, release: str | None) -> list[RouteStats]:
        return self._stats(
            table
            for slot in self._slots
            if slot.latest >= time
            for name, table in slot.by_release.items()
            if release in (None, name)
        )

    def of_release(self, release: str) -> list[RouteStats]:
        baseline = self._releases.get(release)
        return self._stats((baseline.older, baseline.newer)) if baseline else []

    def saved(self) -> dict[str, Table]:
        """Return a copy of each release's counts, without clients."""
        saved = {}
        for release, baseline in self._releases.items():
            table = trimmed(merged((baseline.older, baseline.newer), self._tree.public))
            saved[release] = {route: replace(row, failed=()) for route, row in table.items()}
        return saved

    def _stats(self, tables: Iterable[Table]) -> list[RouteStats]:
        latest_first = sorted(self._series.items(), key=lambda item: item[1].since, reverse=True)
        since = {self._tree.public(route): series.since for route, series in latest_first}
        found = []
        for route, row in merged(tables, self._tree.public).items():
            clients = [self._clients.get(client, (0, 0)) for client in row.failed]
            stats = replace(
                row.stats(route),
                failed_visitors=sum(served > 0 for served, _ in clients),
                failed_scanners=sum(refused > served for served, refused in clients),
                failing_since=since.get(route, "") if row.errors else "",
            )
            if route != OTHER:
                found.append(stats)
        return sorted(found, key=lambda stats: -stats.seconds)


def _remember(latest: dict[K, V], key: K, value: V, limit: int) -> None:
    """Set an entry, and drop the least recently set one beyond ``limit``."""
    latest.pop(key, None)
    latest[key] = value
    if len(latest) > limit:
        del latest[next(iter(latest))]
