"""Creates a backup each night, and tests one each week."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from pathlib import Path

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from ood.backups.core import plan
from ood.backups.errors import IncompleteBackupError
from ood.common.background import Background
from ood.common.clock import to_rfc3339
from ood.common.recordfile import RecordFile
from ood.errors import OodError
from ood.events.bus import EventBus
from ood.model.document import App
from ood.procmon.jobs.timetable import JobRecord, Timetable


class BackupSchedule:
    """Starts the nightly backup and the weekly restore test, and retries failed backups.

    :param path: file with the state of the schedule.
    :param record: state of the backups.
    :param events: receives the notifications about failures and recovery.
    :param seed: determines the time of the nightly backup.
    :param possible: returns whether restic is installed.
    :param make: creates a backup.
    :param check: tests the newest backup.
    :param wall: returns the current date and time.
    :param ready: waits until a backup may begin.
    """

    log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        path: Path,
        record: RecordFile[plan.BackupRecord],
        events: EventBus,
        *,
        seed: bytes,
        possible: Callable[[], bool],
        make: Callable[[], Awaitable[object]],
        check: Callable[[], Awaitable[object]],
        wall: Callable[[], datetime],
        ready: Callable[[], Awaitable[None]] = lambda: succeed(None),
    ) -> None:
        self._clock = clock
        self._file = record
        self._events = events
        self._schedule = plan.nightly_cron_expression(seed)
        self._possible = possible
        self._ready = ready
        self._is_waiting = False
        self._make = make
        self._check = check
        self._wall = wall
        self._timetable = Timetable(clock, RecordFile(path, JobRecord), self._due, wall)
        self._retry: IDelayedCall | None = None
        self._background = Background()

    @property
    def next(self) -> datetime | None:
        """Start of the next backup; None if none is planned."""
        return self._timetable.next_run

    def converge(self, *, wanted: bool) -> None:
        """Enable or disable the schedule."""
        self._timetable.converge(App(schedule=self._schedule, running=wanted))
        if not wanted:
            self._cancel_retry()
        if self._file.record.since is None:
            self._file.change(since=self._wall())

    def resume(self) -> None:
        """Reschedule work that the previous run didn't complete."""
        if self._file.record.begun:
            self._retry_later()

    def stop(self) -> Deferred[None]:
        """Cancel work in progress; fire when it has ended."""
        self._timetable.stop()
        self._cancel_retry()
        return self._background.stop()

    def _due(self) -> None:
        if self._possible() or self._file.record.wanted:
            self._cancel_retry()
            self._file.change(failures=0)
            self._begin()

    def _begin(self) -> None:
        if not self._is_waiting:
            self._background.run("the backup", self._run())

    async def _run(self) -> None:
        self._is_waiting = True
        try:
            await self._ready()
        finally:
            self._is_waiting = False
        try:
            await self._make()
        except OodError as error:
            self.log.warn("the backup failed: {error}", error=str(error))
            self._retry_later()
            # The other apps are saved, and are tested once a night.
            if not isinstance(error, IncompleteBackupError) or self._file.record.failures > 1:
                return
        if plan.needs_check(self._file.record, self._wall()):
            try:
                await self._check()
            except OodError as error:
                self._report_failure(f"The test of the last backup failed: {error.message}")

    def _retry_later(self) -> None:
        """Schedule another attempt; after the last one, notify the user."""
        record = self._file.record
        failures = max(record.failures, 1)
        if failures <= len(plan.RETRY_SECONDS):
            pause = plan.RETRY_SECONDS[failures - 1]
            self._retry = self._clock.callLater(pause, self._begin)
            return
        self._report_failure(f"The backup failed: {record.error}")

    def _cancel_retry(self) -> None:
        if self._retry is not None and self._retry.active():
            self._retry.cancel()
        self._retry = None

    def _report_failure(self, text: str) -> None:
        self._file.change(notified=True)
        record = self._file.record
        times = {"good": record.good, "tried": record.tried, "checked": record.checked}
        known = {kind: to_rfc3339(time) for kind, time in times.items() if time is not None}
        last = (
            f"The last good backup is from {known['good'][:10]}"
            if record.good
            else "There is no good backup"
        )
        self._events.publish("backup", f"{text}. {last}.", outcome="failed", **known)

    def report_recovery(self) -> None:
        """Notify the user that an earlier problem is solved."""
        record = self._file.record
        if record.notified and not (record.error or record.fault):
            self._file.change(notified=False)
            self._events.publish("backup", "Backups are working again.", outcome="recovered")
