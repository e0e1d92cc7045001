"""Records statistics of each app once a minute."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredLock, maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import InThread, Pending, in_slices
from ood.common.clock import wall_time
from ood.errors import UnavailableError
from ood.interfaces import IHistory
from ood.model.status import History, step_for
from ood.traffic import histogram
from ood.traffic.historyfile import MINUTE, QUARTER, HistoryFile, Row
from ood.traffic.traffic import AppTraffic, Traffic

APPS_A_TURN = 20
"""Apps to process before the reactor gets a turn: some milliseconds."""
BROKEN_SUFFIX = ".broken"
"""Suffix for unreadable files."""

Usage = Callable[[str], tuple[float, int]]
"""``usage(app)``: current CPU use in percent and memory in bytes of its workers."""


@dataclass
class _Counted:
    """An app's counts at the last record.

    :ivar entry: compared by identity, because a new app may reuse a deleted one's name.
    """

    entry: AppTraffic
    errors: int = 0
    buckets: list[int] = field(default_factory=lambda: [0] * histogram.BUCKETS)


@implementer(IHistory)
class HistoryKeeper(Service):
    """Keeps each app's history in a file.

    A full disk only loses the records that would have been written.

    :param path: the database.
    :param traffic: counts the apps' requests.
    """

    log = Logger()

    def __init__(
        self,
        path: Path,
        clock: IReactorTime,
        traffic: Traffic,
        usage: Usage,
        *,
        in_thread: InThread = maybeDeferred,
        seconds: Callable[[], float] = lambda: wall_time().timestamp(),
    ) -> None:
        self._path = path
        self._clock = clock
        self._traffic = traffic
        self._usage = usage
        self._in_thread = in_thread
        self._seconds = seconds
        self._lock = DeferredLock()
        self._pending = Pending()
        self._busy = False
        self._counted: dict[str, _Counted] = {}
        self._file: HistoryFile | None = None
        self._timer: IDelayedCall | None = None
        self._failing = False

    def startService(self) -> None:
        """Start recording at each full minute."""
        self.running = True
        self._wait()

    def stopService(self) -> Deferred[None]:
        """Stop; fire when the file is closed."""
        self.running = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._pending.ended()
        if self._file is not None:
            self._file.close()
            self._file = None

    def _wait(self) -> None:
        left = MINUTE - self._seconds() % MINUTE
        self._timer = self._clock.callLater(left, self._minute_over)

    def _minute_over(self) -> None:
        self._wait()
        if not self._busy:  # the disk may take longer than a minute
            self._busy = True
            _ = self._pending.wait_for(Deferred.fromCoroutine(self._record()))

    async def _record(self) -> None:
        end = round(self._seconds() / MINUTE) * MINUTE
        try:
            rows = await in_slices(self._clock, self._rows(end - MINUTE), APPS_A_TURN)
            await self._write(end, [row for row in rows if row])
        except Exception:
            self.log.failure("the history of apps failed")
        finally:
            self._busy = False

    def _rows(self, begin: int) -> Iterator[Row | None]:
        previous = {counted.entry: counted for counted in self._counted.values()}
        apps = [entry for entry in self._traffic.every() if entry.app]
        self._counted = {entry.app: previous.get(entry) or _Counted(entry) for entry in apps}
        return (self._row(counted, begin) for counted in [*self._counted.values()])

    def _row(self, before: _Counted, begin: int) -> Row | None:
        """Return an app's row for the time since its last one; None if nothing happened."""
        entry = before.entry
        counts = entry.tallies.values()
        errors = sum(counted.classes[5] for counted in counts)
        now = _Counted(entry, errors, histogram.added(counted.buckets for counted in counts))
        self._counted[entry.app] = now
        buckets = [new - old for new, old in zip(now.buckets, before.buckets, strict=True)]
        cpu, memory = self._usage(entry.app)
        requests = sum(buckets)
        if not requests and not memory:
            return None
        p50, p95 = (histogram.quantile(buckets, share) for share in (0.5, 0.95))
        return entry.app, begin, requests, errors - before.errors, p50, p95, cpu, memory

    async def _write(self, now: int, rows: Sequence[Row]) -> None:
        apps = [*self._counted]

        def work() -> None:
            file = self._database()
            file.add(rows)
            if now % QUARTER < MINUTE:
                file.tidy(now, apps)

        try:
            await self._lock.run(self._in_thread, work)
        except (OSError, sqlite3.Error) as error:
            if not self._failing:
                self.log.warn("the history of apps can't be written: {error}", error=error)
            self._failing = True
        else:
            self._failing = False

    def _database(self) -> HistoryFile:
        """Return the database; an unreadable one is renamed."""
        if self._file is None:
            try:
                self._file = HistoryFile(self._path)
            except sqlite3.OperationalError:
                raise  # locked, or the disk is full: the existing file may be valid
            except sqlite3.DatabaseError as error:
                aside = self._path.with_name(self._path.name + BROKEN_SUFFIX)
                self._path.replace(aside)
                self.log.warn(
                    "the history of apps can't be read, and was moved to {aside}: {error}",
                    aside=aside,
                    error=error,
                )
                self._file = HistoryFile(self._path)
        return self._file

    def history(self, app: str, hours: int) -> Deferred[History]:
        """Return the history of ``app`` for the last ``hours``."""
        return self._pending.wait_for(Deferred.fromCoroutine(self._history(app, hours)))

    async def _history(self, app: str, hours: int) -> History:
        step = step_for(hours)
        begin = int(self._seconds()) // step * step - hours * 3600

        def work() -> History:
            points = self._database().read(app, begin, step)
            return History(step_seconds=step, points=tuple(points))

        try:
            found: History = await self._lock.run(self._in_thread, work)
        except (OSError, sqlite3.Error) as error:
            raise UnavailableError(f"the history can't be read: {error}") from None
        return found
