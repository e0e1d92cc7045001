"""Snapshot selection and expiry, and detection of abandoned locks."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.plan import Snapshot, expired_snapshots, select_snapshots
from ood.backups.restic import Lock, is_abandoned
from ood.errors import NotFoundError, QuestionError
from ood.model.backups import RestoreOrder

MONDAY = datetime(2026, 3, 2, 2, tzinfo=timezone.utc)
TUESDAY = MONDAY + timedelta(days=1)
SNAPSHOTS = (
    Snapshot("1", MONDAY, "a", "shop"),
    Snapshot("2", MONDAY, "a", "old"),
    Snapshot("3", MONDAY, "a", "blog"),
    Snapshot("4", MONDAY, "a", sites=("shop", "old", "blog")),
    Snapshot("5", TUESDAY, "a", "shop"),
    Snapshot("6", TUESDAY, "a", sites=("shop", "blog", "new")),
    Snapshot("7", TUESDAY, "b", "shop"),
)


class ChosenTests(SynchronousTestCase):
    def ids(self, here: str = "a", **order: object) -> list[str]:
        found = select_snapshots(SNAPSHOTS, RestoreOrder(**order), here)
        return [one.id for one in found.sites]

    def test_newest(self) -> None:
        """Each site is restored from its newest backup; deleted sites only if they are named."""
        self.assertEqual(self.ids(), ["5", "3"])
        self.assertEqual(select_snapshots(SNAPSHOTS, RestoreOrder(), "a").missing, ("new",))
        self.assertEqual(self.ids(sites=("old",)), ["2"])
        self.assertRaises(NotFoundError, self.ids, sites=("new",))

    def test_at(self) -> None:
        """A backup can be selected by date or by a prefix of its name."""
        for at in ("20260302", "2026-03-02", "20260302-0200"):
            self.assertEqual(self.ids(at=at, sites=("shop",)), ["1"])
        for at in ("2025", "yesterday", "2 days ago"):
            self.assertRaises(NotFoundError, self.ids, at=at)

    def test_machines(self) -> None:
        """A new machine asks which machine to restore if the repository holds several."""
        with self.assertRaises(QuestionError) as caught:
            self.ids(here="c")
        self.assertEqual([choice.value for choice in caught.exception.choices], ["a", "b"])
        self.assertEqual(self.ids(here="c", machine="b"), ["7"])

    def test_outlived(self) -> None:
        """Only backups of deleted sites expire by age, after a year."""
        later = TUESDAY + timedelta(days=366)
        self.assertEqual(expired_snapshots(SNAPSHOTS, "a", {"shop", "blog"}, later), ["2"])
        self.assertEqual(expired_snapshots(SNAPSHOTS, "a", {"shop", "blog"}, TUESDAY), [])


class LockTests(SynchronousTestCase):
    def test_abandoned(self) -> None:
        """A local lock is abandoned when its process is gone, a remote lock when it is old."""
        lock = Lock(time=MONDAY, hostname="a", pid=7)
        soon, late = MONDAY + timedelta(minutes=1), MONDAY + timedelta(hours=1)
        self.assertTrue(is_abandoned(lock, "a", soon, runs=False))
        self.assertFalse(is_abandoned(lock, "a", late, runs=True))
        self.assertFalse(is_abandoned(lock, "b", soon, runs=False))
        self.assertTrue(is_abandoned(lock, "b", late, runs=False))
