"""Selection and expiry of snapshots, dates, keys, and detection of abandoned locks."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.keys import parse_recovery_key
from ood.backups.core.periods import parse_period
from ood.backups.core.restic_snapshots import (
    BackupOrigin,
    ResticSnapshot,
    expired_backups,
    group_into_backups,
)
from ood.backups.core.selection import select_snapshots
from ood.backups.restic import ResticLock, is_stale_lock
from ood.errors import InvalidError, NotFoundError, QuestionError
from ood.model.data.backups import RestoreOrder
from tests.backups.quick import KEY

MONDAY = datetime(2026, 3, 2, 2, tzinfo=timezone.utc)
TUESDAY = MONDAY + timedelta(days=1)
FRIDAY = MONDAY + timedelta(days=4)
WEB, BEFORE_IDS, DB = BackupOrigin("web", "aa"), BackupOrigin("web"), BackupOrigin("db", "bb")
NAMESAKE, NEW = BackupOrigin("web", "cc"), BackupOrigin("new", "dd")
SNAPSHOTS = (
    ResticSnapshot("1", MONDAY, BEFORE_IDS, "shop"),
    ResticSnapshot("2", MONDAY, BEFORE_IDS, "old"),
    ResticSnapshot("3", MONDAY, BEFORE_IDS, "blog"),
    ResticSnapshot("4", MONDAY, BEFORE_IDS, apps=("shop", "old", "blog")),
    ResticSnapshot("5", TUESDAY, WEB, "shop"),
    ResticSnapshot("6", TUESDAY, WEB, apps=("shop", "blog", "new")),
    ResticSnapshot("7", TUESDAY, DB, "shop"),
)


def selected(
    here: BackupOrigin = WEB, more: Sequence[ResticSnapshot] = (), **order: Any
) -> list[str]:
    found = select_snapshots((*SNAPSHOTS, *more), RestoreOrder(**order), here, FRIDAY)
    return [snapshot.id for snapshot in found.apps]


class SelectionTests(SynchronousTestCase):
    def choices(self, *arguments: Any, **order: Any) -> list[str]:
        error = self.assertRaises(QuestionError, selected, *arguments, **order)
        return sorted(choice.value for choice in error.choices)

    def test_machine_that_has_replaced_its_namesake_is_chosen_without_a_question(self) -> None:
        third, later = BackupOrigin("web", "ee"), FRIDAY - timedelta(days=1)
        successor = [
            ResticSnapshot("8", later, NAMESAKE, "shop"),
            ResticSnapshot("9", later, NAMESAKE, apps=("shop",)),
        ]
        self.assertEqual(selected(third, successor), ["8"])
        beside = ResticSnapshot("10", FRIDAY, WEB, "shop")
        self.assertEqual(self.choices(third, [*successor, beside]), ["db", "web/aa", "web/cc"])

    def test_each_site_comes_from_its_newest_backup(self) -> None:
        """Deleted sites are only restored if they are named."""
        self.assertEqual(selected(), ["5", "3"])
        self.assertEqual(select_snapshots(SNAPSHOTS, RestoreOrder(), WEB, FRIDAY).missing, ("new",))
        self.assertEqual(selected(sites=("old",)), ["2"])
        self.assertRaises(NotFoundError, selected, sites=("new",))

    def test_backup_made_after_the_plan_is_not_used(self) -> None:
        later = [ResticSnapshot("8", FRIDAY, WEB, "shop")]
        self.assertEqual(selected(WEB, later, sites=("shop",), until="20260303-020000"), ["5"])

    def test_newer_backup_of_another_machine_is_named(self) -> None:
        order = RestoreOrder(sites=("shop",), machine=WEB.host, until="20260303-020000")
        self.assertEqual(select_snapshots(SNAPSHOTS, order, WEB, FRIDAY).notes, ())
        later = (*SNAPSHOTS, ResticSnapshot("8", FRIDAY, DB, "shop"))
        (note,) = select_snapshots(later, order, WEB, FRIDAY).notes
        self.assertIn("--machine db", note)

    def test_day_without_backup_suggests_the_one_before(self) -> None:
        error = self.assertRaises(NotFoundError, selected, sites=("shop",), at="yesterday")
        self.assertIn("--at 20260303-020000", error.hint)

    def test_new_machine_asks_which_machine(self) -> None:
        self.assertEqual(self.choices(NEW), ["db", "web"])
        self.assertEqual(selected(NEW, machine="db"), ["7"])

    def test_reinstalled_machine_finds_its_host_name(self) -> None:
        """That holds even if it has made a backup before anything was restored."""
        self.assertEqual(selected(NAMESAKE), ["5", "3"])
        self.assertEqual(selected(NAMESAKE, [ResticSnapshot("8", FRIDAY, NAMESAKE)]), ["5", "3"])

    def test_namesakes_are_told_apart(self) -> None:
        more = [ResticSnapshot("8", FRIDAY, NAMESAKE, "shop")]
        self.assertEqual(selected(WEB, more), ["5", "3"])
        self.assertEqual(self.choices(NEW, more, machine="web"), ["web/aa", "web/cc"])
        self.assertEqual(selected(NEW, more, machine="web/cc", sites=("shop",)), ["8"])
        for backup in group_into_backups((*SNAPSHOTS, *more)):
            selected(WEB, more, at=backup.name, machine=backup.machine)

    def test_machine_is_found_by_its_name_in_the_cluster(self) -> None:
        clone = BackupOrigin("db", "ff")
        more = [ResticSnapshot("8", FRIDAY, clone, "shop", member="third")]
        self.assertEqual(selected(WEB, more, machine="third", sites=("shop",)), ["8"])
        self.assertEqual(selected(clone, more, machine="db", sites=("shop",)), ["7"])

    def test_namesake_without_id_does_not_pass_for_this_machine(self) -> None:
        more = [ResticSnapshot("8", FRIDAY, BEFORE_IDS, "shop")]
        self.assertEqual(selected(WEB, more, sites=("shop",)), ["5"])

    def test_other_machine_stands_in_only_for_a_full_name(self) -> None:
        more = [ResticSnapshot("8", FRIDAY, DB, "shop")]
        self.assertEqual(self.choices(WEB, more, at="today"), ["db"])
        self.assertEqual(selected(WEB, more, at="20260306-020000"), ["8"])

    def test_only_backups_of_deleted_sites_expire_by_age(self) -> None:
        later = TUESDAY + timedelta(days=366)
        self.assertEqual(expired_backups(SNAPSHOTS, {"shop", "blog"}, later), ["2"])
        self.assertEqual(expired_backups(SNAPSHOTS, {"shop", "blog"}, TUESDAY), [])


class PeriodTests(SynchronousTestCase):
    """In Sydney, the backup of the 24th at 02:30 is named after the 23rd."""

    now = datetime(2026, 12, 25, 9, tzinfo=ZoneInfo("Australia/Sydney"))
    night = datetime(2026, 12, 23, 15, 30, 5, tzinfo=timezone.utc)

    def nights(self, text: str) -> list[int]:
        """Return the local days whose backups a text selects."""
        period = parse_period(text, self.now)
        return [24 + days for days in (-1, 0, 1) if self.night + timedelta(days=days) in period]

    def test_date_is_the_machines_day(self) -> None:
        for text in (
            *("20261224", "2026-12-24", "2026/12/24", "24.12.2026", "12/24/2026", "24/12/2026"),
            *("24 Dec 2026", "December 24th, 2026", "dec 24", "yesterday", "1 day ago"),
            *("2026-12-24 02:30", "2026-12-24T14:00:00", "yesterday 2:00 pm", "2026-12-24_03:00"),
        ):
            self.assertEqual(self.nights(text), [24], text)

    def test_names_and_times_with_a_zone_are_exact(self) -> None:
        for text in (
            *("20261223-153005", "20261223-15", "202612231530"),
            *("2026-12-23T15:30:05.000Z", "2026-12-23 16:30 +01:00"),
        ):
            self.assertEqual(self.nights(text), [24], text)

    def test_time_excludes_later_backups(self) -> None:
        self.assertEqual(self.nights("2026-12-24 02:29"), [])

    def test_month_and_year(self) -> None:
        for text in ("2026", "202612", "2026-12", "Dec 2026"):
            self.assertEqual(self.nights(text), [23, 24, 25], text)
        self.assertEqual(self.nights("2026-1-2") + self.nights("2026-1"), [])

    def test_unclear_dates_are_refused(self) -> None:
        for text in ("01/02/2026", "2026-02-30", "24.12.26", "soon", "2", "2026-12-24 25:00", "-"):
            self.assertRaises(InvalidError, parse_period, text, self.now)


class KeyTests(SynchronousTestCase):
    def test_key_is_found_as_people_keep_it(self) -> None:
        for text in (
            f"Recovery key: {KEY}\nKeep it elsewhere, such as in a password manager.\n",
            f"\ufeff\r\n{KEY}\r\n",
            f"Recovery key: {KEY[:17]}\r\n  {KEY[17:]}\r\nKeep it elsewhere\r\n",
            f"# web-1\n{KEY[:20]}\n{KEY[20:]}\n",
            f'{{\n  "place": "/mnt/disk",\n  "key": "{KEY}"\n}}\n',
            KEY.lower().replace("-", " "),
            KEY.replace("-", "\u2013"),
        ):
            self.assertEqual(parse_recovery_key(text), KEY, text)

    def test_own_password_is_left_alone(self) -> None:
        self.assertEqual(
            parse_recovery_key("Recovery key: correct horse\r\nKeep it"), "correct horse"
        )


class LockTests(SynchronousTestCase):
    def test_lock_is_abandoned_when_old_or_its_process_is_gone(self) -> None:
        """A local lock is abandoned when its process is gone, any other when it is old."""
        lock = ResticLock(time=MONDAY, hostname="a", pid=7)
        soon, late = MONDAY + timedelta(minutes=1), MONDAY + timedelta(hours=1)
        self.assertTrue(is_stale_lock(lock, soon, runs=False))
        self.assertFalse(is_stale_lock(lock, late, runs=True))
        self.assertFalse(is_stale_lock(lock, soon, runs=None))
        self.assertTrue(is_stale_lock(lock, late, runs=None))
