"""Records statistics of each app once a minute."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, time, timedelta, tzinfo
from pathlib import Path
from sqlite3 import Connection

from msgspec.structs import replace
from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredLock, maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import InThread, PendingWork, collect_in_slices
from ood.common.clock import wall_time
from ood.common.sqlitefile import SqliteFile
from ood.interfaces import IStatsHistory
from ood.model.apps.former_names import Rename
from ood.model.monitoring.routes import RouteTraffic
from ood.model.monitoring.traffic import (
    HOURS,
    WEEK_DAYS,
    AppTraffic,
    FailureKey,
    RequestTotals,
    top_failing_paths,
)
from ood.model.status import HistoryPoint, StatsHistory, history_step_seconds
from ood.traffic import histogram, historyfile
from ood.traffic.historyfile import HOUR, MINUTE, QUARTER, MinuteRow, PeriodStarts
from ood.traffic.routes.history import ROUTE_TABLES, RouteHistory
from ood.traffic.routes.segments import without_tokens
from ood.traffic.routes.statistics import RouteStatistics
from ood.traffic.traffic import AppRequestStats, Traffic

APPS_A_TURN = 20
"""Apps to process before the reactor gets a turn: some milliseconds."""

Usage = Callable[[str], tuple[float, int]]
"""``usage(app)``: current CPU use in percent and memory in bytes of its workers."""


@dataclass
class _Counted:
    """An app's counts at the last record.

    :ivar entry: compared by identity, because a new app may reuse a deleted one's name.
    """

    entry: AppRequestStats
    errors: int = 0
    buckets: list[int] = field(default_factory=lambda: [0] * histogram.BUCKETS)

    def now(self) -> _Counted:
        counts = self.entry.tallies.values()
        errors = sum(counted.classes[5] for counted in counts)
        return _Counted(self.entry, errors, histogram.merge(counted.buckets for counted in counts))


@implementer(IStatsHistory)
class TrafficHistory(Service):
    """Records each app's traffic and resource use in an SQLite file, once a minute.

    A full disk only loses the records that would have been written.

    :param path: the database.
    :param traffic: counts the apps' requests.
    :param zone: where days begin; the machine's time zone by default.
    """

    log = Logger()

    def __init__(
        self,
        path: Path,
        clock: IReactorTime,
        traffic: Traffic,
        usage: Usage,
        *,
        routes: RouteStatistics | None = None,
        in_thread: InThread = maybeDeferred,
        seconds: Callable[[], float] = lambda: wall_time().timestamp(),
        zone: tzinfo | None = None,
    ) -> None:
        tables = (*historyfile.TABLES, *ROUTE_TABLES)
        self._path = path
        self._file = SqliteFile(path, "the traffic history", tables, in_thread)
        self._routes = RouteHistory(self._file, clock, routes or RouteStatistics(clock))
        self._zone = zone
        self._clock = clock
        self._traffic = traffic
        self._usage = usage
        self._seconds = seconds
        self._lock = DeferredLock()  # readers see counts either in memory or in the file
        self._pending = PendingWork()
        self._busy = False
        self._counted: dict[str, _Counted] = {}
        self._since = seconds()
        self._timer: IDelayedCall | None = None

    def startService(self) -> None:
        """Start recording at each full minute."""
        self.running = True
        if self._path.exists():
            _ = self._pending.track(self._lock.run(self._routes.load))
        self._wait()

    def stopService(self) -> Deferred[None]:
        """Record the minute that has begun; fire when the file is closed."""
        was_running, self.running = self.running, False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        return Deferred.fromCoroutine(self._stop(record=bool(was_running)))

    async def _stop(self, *, record: bool) -> None:
        await self._pending.ended()
        if record:
            await self.flush()
        await self._file.close()

    async def flush(self) -> None:
        """Record the minute that has begun."""
        await self._record(int(self._seconds()) // MINUTE * MINUTE, last=True)

    async def rename(self, rename: Rename) -> None:
        await self._file.write(lambda file: historyfile.rename_app(file, rename.old, rename.new))
        await self._lock.run(self._routes.rename, rename)

    def _wait(self) -> None:
        left = MINUTE - self._seconds() % MINUTE
        self._timer = self._clock.callLater(left, self._minute_over)

    def _minute_over(self) -> None:
        self._wait()
        if not self._busy:  # the disk may take longer than a minute
            self._busy = True
            begin = (round(self._seconds() / MINUTE) - 1) * MINUTE
            _ = self._pending.track(Deferred.fromCoroutine(self._record(begin)))

    async def _record(self, begin: int, *, last: bool = False) -> None:
        """Write the counts since the last record as the minute at ``begin``."""
        try:
            async with self._lock:
                self._since = self._seconds()
                lazy = self._rows(begin, with_usage=not last)
                rows = [*lazy] if last else await collect_in_slices(self._clock, lazy, APPS_A_TURN)
                await self._write(begin, [row for row in rows if row], last=last)
                await self._routes.save(begin, at_once=last)
        except Exception:
            self.log.failure("recording traffic history failed")
        finally:
            self._busy = False

    def _rows(self, begin: int, *, with_usage: bool) -> Iterator[MinuteRow | None]:
        entries = [entry for entry in self._traffic.all_apps() if entry.app]
        self._counted = {entry.app: self._last(entry) for entry in entries}
        for entry in entries:
            before = self._counted[entry.app]
            now = self._counted[entry.app] = before.now()
            usage = self._usage(entry.app) if with_usage else (0.0, 0)
            yield _row(before, now, begin, usage)

    def _last(self, entry: AppRequestStats) -> _Counted:
        counted = self._counted.get(entry.app)
        return counted if counted is not None and counted.entry is entry else _Counted(entry)

    async def _write(self, begin: int, rows: Sequence[MinuteRow], *, last: bool) -> None:
        apps, periods = [*self._counted], self._periods(begin)
        entries = (counted.entry for counted in self._counted.values())
        failing = {entry.app: entry.failing.take() for entry in entries if entry.failing.counts}

        def work(database: Connection) -> None:
            database.executemany(historyfile.ADD, rows)
            for app, counts in failing.items():
                masked = ((without_tokens(path), status, times) for path, status, times in counts)
                historyfile.add_failing_paths(database, app, periods.today, masked)
            if not last and (begin + MINUTE) % QUARTER == 0:
                historyfile.compact(database, begin + MINUTE, periods.week, apps)

        if rows or not last:
            await self._file.write(work)

    def _periods(self, now: float) -> PeriodStarts:
        date = datetime.fromtimestamp(now, self._zone).date()
        today, week = (
            int(datetime.combine(date - timedelta(days), time(), self._zone).timestamp())
            for days in (0, WEEK_DAYS - 1)
        )
        return PeriodStarts(today, week, (int(now) // HOUR - HOURS + 1) * HOUR)

    # -- reading

    def history(self, app: str, hours: int) -> Deferred[StatsHistory]:
        """Return the history of ``app`` for the last ``hours``."""
        return self._pending.track(Deferred.fromCoroutine(self._history(app, hours)))

    async def _history(self, app: str, hours: int) -> StatsHistory:
        step = history_step_seconds(hours)
        begin = int(self._seconds()) // step * step - hours * HOUR
        async with self._lock:
            found = await self._file.read(
                lambda file: historyfile.read_points(file, app, begin, step)
            )
            return StatsHistory(step_seconds=step, points=tuple(found), current=self._current(app))

    def _current(self, app: str) -> HistoryPoint | None:
        entry = self._traffic.find(app)
        if entry is None:
            return None
        before = self._last(entry)
        row = _row(before, before.now(), int(self._since), self._usage(app))
        return row and historyfile.point_from_row(max(self._seconds() - self._since, 1), *row[1:])

    def routes(self, app: str, seconds: int) -> Deferred[RouteTraffic]:
        """Return an app's requests in the last ``seconds`` by route, client and crawler."""
        now = int(self._seconds())
        return self._pending.track(self._lock.run(self._routes.report, app, now, seconds))

    def traffic(self, app: str | None) -> Deferred[list[AppTraffic]]:
        """Return the requests of all apps, or those of one with its failing paths."""
        return self._pending.track(Deferred.fromCoroutine(self._totals(app)))

    async def _totals(self, app: str | None) -> list[AppTraffic]:
        async with self._lock:
            periods = self._periods(self._seconds())
            apps = [app] if app else [entry.app for entry in self._traffic.all_apps() if entry.app]
            saved = await self._file.read(lambda file: historyfile.read_totals(file, apps, periods))
            totals = await collect_in_slices(
                self._clock, map(self._with_unsaved, saved), APPS_A_TURN
            )
            return [await self._with_failing(totals[0], periods)] if app else totals

    def _with_unsaved(self, totals: AppTraffic) -> AppTraffic:
        entry = self._traffic.find(totals.app)
        if entry is None:
            return totals
        before = self._last(entry)
        now = before.now()
        more = RequestTotals(sum(now.buckets) - sum(before.buckets), now.errors - before.errors)
        hours = (*totals.hours[:-1], totals.hours[-1] + more.requests)
        return replace(totals, today=totals.today + more, week=totals.week + more, hours=hours)

    async def _with_failing(self, totals: AppTraffic, periods: PeriodStarts) -> AppTraffic:
        today, week = await self._file.read(
            lambda file: [
                Counter(historyfile.read_failing_paths(file, totals.app, since))
                for since in (periods.today, periods.week)
            ]
        )
        entry = self._traffic.find(totals.app)
        unsaved: Counter[FailureKey] = Counter()
        for (path, status), times in entry.failing.counts.items() if entry else ():
            unsaved[without_tokens(path), status] += times
        return replace(totals, failing_paths=top_failing_paths(today + unsaved, week + unsaved))


def _row(before: _Counted, now: _Counted, begin: int, usage: tuple[float, int]) -> MinuteRow | None:
    """Return an app's row for the time between two counts; None if nothing happened."""
    buckets = [new - old for new, old in zip(now.buckets, before.buckets, strict=True)]
    requests, (cpu, memory) = sum(buckets), usage
    if not requests and not memory:
        return None
    p50, p95 = (histogram.quantile(buckets, share) for share in (0.5, 0.95))
    return now.entry.app, begin, requests, now.errors - before.errors, p50, p95, cpu, memory
