"""Starts a job on schedule, with one catch-up run if any were missed during downtime."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from datetime import datetime, timezone, tzinfo
from zoneinfo import ZoneInfo

import msgspec
from cronsim import CronSim
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.clock import wall_time
from ood.common.recordfile import RecordFile
from ood.model.document import App
from ood.model.status import JobRun

CHECK_SECONDS_MAX = 30.0
"""Longest interval between checks: clocks are adjusted, and machines are suspended."""
LOCAL_FILE = "/etc/localtime"
"""File with the machine's time zone."""


def next_time(expression: str, after: datetime) -> datetime:
    """Return the first time after ``after`` that a cron expression matches, in the same zone."""
    # In an hour that the clocks repeat, CronSim yields times of day that have already passed.
    matches: Iterator[datetime] = CronSim(expression, after)
    return next(match for match in matches if _seconds_between(after, match) > 0)


def _seconds_between(earlier: datetime, later: datetime) -> float:
    """Return the elapsed time; within one zone, ``-`` and ``<`` ignore clock changes."""
    return later.timestamp() - earlier.timestamp()


def is_due_between(expression: str, since: datetime, now: datetime) -> bool:
    """Whether a cron expression matches a time after ``since`` and not after ``now``."""
    return _seconds_between(next_time(expression, since), now) >= 0


class JobRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored state of a job.

    :ivar schedule: the last cron expression and time zone.
    :ivar since: the last check; runs that became due later have to be started.
    :ivar last: the last finished run, unless another machine has a later one.
    :ivar recent: the last finished runs on this machine, newest first.
    :ivar started: the start of a run whose end hasn't been seen yet.
    :ivar owed: whether a run is due, but waits for the cluster.
    """

    schedule: str | None = None
    since: datetime | None = None
    last: JobRun | None = None
    recent: tuple[JobRun, ...] = ()
    started: datetime | None = None
    owed: bool = False


class Timetable:
    """Triggers a job on its cron schedule, with one catch-up run after downtime.

    :param record: state of the last check.
    :param run: called when a run is due.
    :param wall: returns the time of day.
    """

    def __init__(
        self,
        clock: IReactorTime,
        record: RecordFile[JobRecord],
        run: Callable[[], None],
        wall: Callable[[], datetime] = wall_time,
    ) -> None:
        self._clock = clock
        self._record = record
        self._run = run
        self._wall = wall
        self._app = App()
        self._timer: IDelayedCall | None = None

    @property
    def next_run(self) -> datetime | None:
        """Time of the next run, in the schedule's time zone; None if nothing is planned."""
        if self._app.schedule is None or not self._app.running:
            return None
        return next_time(self._app.schedule, self._now())

    def was_due_between(self, since: datetime, until: datetime) -> bool:
        schedule, now = self._app.schedule, self._now()
        return schedule is not None and is_due_between(
            schedule, since.astimezone(now.tzinfo), until
        )

    def _now(self) -> datetime:
        return self._wall().astimezone(find_time_zone(self._app.timezone))

    def converge(self, app: App) -> None:
        """Apply the schedule of ``app``; a new or changed one starts now."""
        self._app = app
        self.stop()
        if app.schedule is None or not app.running:
            self._record.change(schedule=None, since=None, owed=False)
            return
        times = f"{app.schedule} {app.timezone or ''}".rstrip()
        if self._record.record.schedule != times:
            self._record.change(schedule=times, since=self._wall())
        self._check()

    def stop(self) -> None:
        """Stop scheduling; a run that becomes due meanwhile starts at the next :meth:`converge`."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    def _check(self) -> None:
        now, since, schedule = self._wall(), self._record.record.since, self._app.schedule
        if schedule is None:
            return
        zone = find_time_zone(self._app.timezone)
        if since is None or since > now:  # the clock was set back
            self._record.change(since=now)
        elif is_due_between(schedule, since.astimezone(zone), now):
            self._record.change(since=now)
            self._run()
        seconds = _seconds_between(now, next_time(schedule, now.astimezone(zone)))
        self._timer = self._clock.callLater(min(max(seconds, 0), CHECK_SECONDS_MAX), self._check)


def find_time_zone(name: str | None) -> tzinfo:
    """Return a time zone; UTC if the machine doesn't know it.

    :param name: None means the machine's time zone.
    """
    try:
        name = name or os.environ.get("TZ")
        if name:
            return ZoneInfo(name)
        with open(LOCAL_FILE, "rb") as file:
            return ZoneInfo.from_file(file)
    except (OSError, ValueError, TypeError, LookupError):
        return timezone.utc
