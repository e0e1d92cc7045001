"""Backup scheduling, retries and failure notifications."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.plan import RETRY_SECONDS, BackupRecord, backup_state, needs_check
from ood.backups.errors import IncompleteBackupError
from ood.backups.schedule import BackupSchedule
from ood.common.recordfile import RecordFile
from ood.errors import OodError
from ood.events.bus import EventBus
from ood.model.data.backups import FAILED, GOOD, LATE, NONE, WAITING

BEGIN = datetime(2026, 3, 4, 12, tzinfo=timezone.utc)
DAY = 86_400.0


class ScheduleTests(SynchronousTestCase):
    """Backups complete instantly here, and fail if ``fault`` is set."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.clock, self.events = Clock(), EventBus()
        self.fault = ""
        self.kind = OodError
        self.made: list[datetime] = []
        self.checked: list[datetime] = []
        self.schedule = self.begin()

    def begin(self) -> BackupSchedule:
        self.record = RecordFile(self.directory / "record.json", BackupRecord)
        schedule = BackupSchedule(
            self.clock,
            self.directory / "schedule.json",
            self.record,
            self.events,
            seed=b"\0\0\0\x21",
            possible=lambda: True,
            make=self.make,
            check=self.check,
            wall=self.now,
        )
        schedule.converge(wanted=True)
        schedule.resume()
        return schedule

    def now(self) -> datetime:
        return BEGIN + timedelta(seconds=self.clock.seconds())

    async def make(self) -> None:
        self.made.append(self.now())
        if self.fault:
            self.record.change(error=self.fault, failures=self.record.record.failures + 1)
            raise self.kind(self.fault)
        self.record.change(good=self.now(), error="", failures=0)
        self.schedule.report_recovery()

    async def check(self) -> None:
        self.checked.append(self.now())
        self.record.change(checked=self.now())

    def wait(self, seconds: float) -> None:
        self.clock.pump([300.0] * round(seconds / 300))

    def told(self) -> list[str]:
        return [event.text for event in self.events.after(0) or ()]

    def test_backups_run_nightly_and_are_verified_weekly(self) -> None:
        """Backups run nightly at a machine-specific time and are verified weekly."""
        self.wait(8 * DAY)
        self.assertEqual([(one.hour, one.minute) for one in self.made], [(1, 35)] * 8)
        self.assertEqual([one.day for one in self.checked], [5, 12])
        self.assertEqual(self.told(), [])

    def test_missed_nights_result_in_a_single_backup(self) -> None:
        """Nights missed while the machine was off result in a single catch-up backup."""
        self.wait(DAY)
        self.successResultOf(self.schedule.stop())
        self.clock.advance(3 * DAY)
        self.schedule = self.begin()
        self.assertEqual(len(self.made), 2)

    def test_unfinished_backup_is_retried(self) -> None:
        """A backup that the previous service did not finish is retried."""
        self.successResultOf(self.schedule.stop())
        self.record.change(begun=True)
        self.schedule = self.begin()
        self.wait(RETRY_SECONDS[0])
        self.assertEqual(len(self.made), 1)

    def test_failed_backup_is_retried_then_reported(self) -> None:
        """A failed backup is retried, then reported; recovery is reported too."""
        self.fault = "the NAS is off"
        self.wait(DAY)
        self.assertEqual(len(self.made), 1 + len(RETRY_SECONDS))
        self.assertEqual(
            self.told(), ["The backup failed: the NAS is off. There is no good backup."]
        )
        self.fault = ""
        self.wait(DAY)
        self.assertEqual(self.told()[1:], ["Backups are working again."])

    def test_saved_sites_are_tested_although_one_fails(self) -> None:
        self.fault, self.kind = "shop: can't read notes.txt", IncompleteBackupError
        self.wait(8 * DAY)
        self.assertEqual([time.day for time in self.checked], [5, 12])

    def test_each_night_has_all_its_attempts(self) -> None:
        self.fault = "the NAS is off"
        self.wait(2 * DAY)
        self.assertEqual(len(self.made), 2 * (1 + len(RETRY_SECONDS)))
        self.assertEqual(len(self.told()), 2)

    def test_turning_backups_off_ends_the_retries(self) -> None:
        self.fault = "the NAS is off"
        while not self.made:
            self.wait(300)
        self.schedule.converge(wanted=False)
        self.wait(DAY)
        self.assertEqual((len(self.made), self.told()), (1, []))


class StateTests(SynchronousTestCase):
    def test_failed_test_is_repeated_although_an_earlier_one_is_recent(self) -> None:
        self.assertFalse(needs_check(BackupRecord(checked=BEGIN), BEGIN))
        self.assertTrue(needs_check(BackupRecord(checked=BEGIN, fault="the NAS is off"), BEGIN))

    def test_state_is_good_only_after_a_recent_successful_backup(self) -> None:
        for expected, record in (
            (WAITING, BackupRecord(since=BEGIN)),
            (LATE, BackupRecord(since=BEGIN - timedelta(days=2))),
            (LATE, BackupRecord(good=BEGIN + timedelta(days=99))),  # the clock was set back
            (GOOD, BackupRecord(since=BEGIN - timedelta(days=9), good=BEGIN)),
            (FAILED, BackupRecord(good=BEGIN, fault="it can't be restored")),
        ):
            self.assertEqual(backup_state(record, "/backups", BEGIN, installed=True), expected)
        self.assertEqual(backup_state(BackupRecord(), "/backups", BEGIN, installed=False), NONE)
        wanted = BackupRecord(wanted=True, good=BEGIN)
        self.assertEqual(backup_state(wanted, "/backups", BEGIN, installed=False), FAILED)
