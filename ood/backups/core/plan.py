"""Schedules backups, and determines their state."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta

import msgspec

from ood.backups.core.intervals import BackupCost
from ood.errors import Remedy
from ood.model.apps.former_names import Rename
from ood.model.data.backups import FAILED, GOOD, LATE, NONE, OFF, WAITING
from ood.model.data.snapshots import DataGap

FIRST_HOUR, HOURS = 1, 4
"""Hours of the night in which backups start, at a minute that depends on the machine."""
LATE_AFTER = timedelta(hours=36)
"""Age at which the last good backup counts as overdue: a day, plus time for a backup to run.

A backup dated in the future, because the clock was set back, also counts as overdue.
"""
CHECK_AFTER = timedelta(days=6, hours=12)
"""Age of the last test after which the next nightly backup is tested; yields weekly tests."""
RETRY_SECONDS = (600.0, 3600.0, 10_800.0)
"""Delays between retries of a failed backup; after the last, wait for the next night."""
SECOND = timedelta(seconds=1)
"""Resolution of backups' names."""
RESUMED_WITHIN = timedelta(days=7)
"""Time in which repeating a restore continues it; later, the command means a new one."""


class UnfinishedRestore(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a failed or interrupted restore, stored so that a retry can resume it.

    :ivar time: when the restore last made progress.
    :ivar place: the backup repository.
    :ivar sites: the apps that were requested; empty for all.
    :ivar machine: the machine whose backups are being restored.
    :ivar done: the IDs of the restic snapshots that are already restored.
    :ivar attempts: for each attempt, the name of its snapshots of the replaced data.
    :ivar newest: the time of that machine's newest backup then. Later extra backups have the data
        that is being replaced, so a retry ignores them.
    """

    time: datetime
    place: str
    sites: tuple[str, ...]
    machine: str
    done: tuple[str, ...] = ()
    attempts: tuple[str, ...] = ()
    newest: datetime | None = None

    def is_continued_by(self, repository: str, apps: tuple[str, ...], now: datetime) -> bool:
        same = (repository, set(apps)) == (self.place, set(self.sites))
        return same and abs(now - self.time) < RESUMED_WITHIN


class BackupRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The times and results of recent backups and restore tests, stored on disk.

    :ivar since: when backups were enabled.
    :ivar wanted: whether a user has enabled backups explicitly.
    :ivar place: the initialized backup repository.
    :ivar append_only: whether that repository has refused deletions when last asked.
    :ivar tried: when the last backup started.
    :ivar good: when the last successful backup started.
    :ivar checked: when a restore test last succeeded.
    :ivar begun: whether a backup was started and hasn't ended.
    :ivar failures: failed attempts since the last good one, or since this night's first.
    :ivar error: why the last backup failed; ``hint`` has its details and ``remedies`` in one line.
    :ivar fault: why the last restore test failed; likewise with a hint and remedies.
    :ivar notified: whether the user was notified of the problem.
    :ivar gaps: what the newest backup of each app lacks; the empty name is for the settings.
    :ivar deleted: apps that were deleted since the last backup.
    :ivar deletions: how many apps of each name were deleted since there is a repository.
    :ivar saved: each app's last good backup; None if an earlier ood has made the last backup.
    :ivar errors: the message and hint for each app that the last backup didn't save.
    :ivar faults: the message and hint for each app that failed the last restore test.
    :ivar only_read: apps whose backup the last test had no room to restore.
    :ivar costs: the observed cost of each app's backups.
    :ivar inherited: the off-site backups of data that has come from another server or a restore.
    """

    since: datetime | None = None
    wanted: bool = False
    place: str = ""
    append_only: bool = False
    tried: datetime | None = None
    good: datetime | None = None
    checked: datetime | None = None
    begun: bool = False
    failures: int = 0
    error: str = ""
    hint: str = ""
    remedies: tuple[Remedy, ...] = ()
    fault: str = ""
    fault_hint: str = ""
    fault_remedies: tuple[Remedy, ...] = ()
    notified: bool = msgspec.field(default=False, name="told")
    gaps: Mapping[str, tuple[DataGap, ...]] = {}
    deleted: frozenset[str] = frozenset()
    deletions: Mapping[str, int] = {}
    restore: UnfinishedRestore | None = None
    saved: Mapping[str, datetime] | None = None
    errors: Mapping[str, tuple[str, str]] = {}
    faults: Mapping[str, tuple[str, str]] = {}
    only_read: tuple[str, ...] = ()
    costs: Mapping[str, BackupCost] = {}
    inherited: Mapping[str, datetime] = {}

    def unused_time(self, now: datetime) -> datetime:
        """Return the time for a new backup, which gives it a name of its own."""
        now = now.replace(microsecond=0)
        used = filter(None, (self.tried, *(self.saved or {}).values()))
        return max((time + SECOND for time in used if now <= time < now + 60 * SECOND), default=now)

    def changes_for_rename(self, rename: Rename) -> dict[str, object]:
        """Return the new values of the attributes that name apps."""
        tables = {
            key: getattr(self, key)
            for key in ("saved", "gaps", "errors", "faults", "costs", "inherited")
        }
        return {
            key: table and {rename.apply_to_backup(name): value for name, value in table.items()}
            for key, table in tables.items()
        } | {"deleted": frozenset(map(rename.apply_to_backup, self.deleted))}

    def for_app(self, app: str) -> BackupRecord:
        """Return the record as if this were the only app."""
        error, hint = self.errors.get(app) or self.faults.get(app, ("", ""))
        good, since = (self.saved or {}).get(app), self.tried or self.since
        return BackupRecord(wanted=self.wanted, since=since, good=good, error=error, hint=hint)


def backup_state(record: BackupRecord, repository: str, now: datetime, *, installed: bool) -> str:
    """Return the overall state of backups, such as good, late or failed.

    See :data:`~ood.model.data.backups.BACKUP_STATES`.

    :param installed: whether restic is installed.
    """
    if repository == OFF:
        return OFF
    if not installed:
        return FAILED if record.wanted else NONE
    if record.error or record.fault:
        return FAILED
    since = record.good or record.since
    if since is not None and abs(now - since) > LATE_AFTER:
        return LATE
    return GOOD if record.good else WAITING


def needs_check(record: BackupRecord, now: datetime) -> bool:
    """Whether to test the newest backup by restoring it. A failed test is repeated each night."""
    return bool(record.fault) or record.checked is None or abs(now - record.checked) > CHECK_AFTER


def nightly_cron_expression(seed: bytes) -> str:
    """Return the cron expression for a machine's nightly backups.

    The time depends on ``seed``, to spread the load on a shared backup repository.
    """
    hour, minute = divmod(int.from_bytes(seed[:4], "big") % (HOURS * 60), 60)
    return f"{minute} {FIRST_HOUR + hour} * * *"
