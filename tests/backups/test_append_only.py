"""Retention in a repository that may contain forged snapshots."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.append_only import plan_pruning
from ood.backups.core.restic_snapshots import parse_contents
from ood.backups.core.retention import RetentionPolicy
from ood.model.data.pruning import PruneResult

NOW = datetime(2026, 6, 30, 2, tzinfo=timezone.utc)


class PruningTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.listed: list[dict[str, object]] = []
        self.arrivals: dict[str, datetime] = {}
        for age in (22, 21, 20):
            self.add(f"good{age}", age, age, f"ood site=shop needs={age}")
            self.add(f"piece{age}", age, age, f"ood-piece piece={age}")

    def add(self, name: str, claimed: float, age: float, tags: str = "ood site=shop") -> None:
        """Add a snapshot, with its claimed and its true age in days."""
        time = (NOW - timedelta(claimed)).isoformat()
        self.listed.append({"id": name, "time": time, "tags": ["machine=a", *tags.split()]})
        self.arrivals[name] = NOW - timedelta(age)

    def assert_only_the_oldest_goes(self) -> PruneResult:
        contents, policy = parse_contents(self.listed), RetentionPolicy(2, 0, 0)
        result = plan_pruning(contents, self.arrivals, policy, NOW - timedelta(14))
        self.assertEqual(result.removed, ("good22", "piece22"))
        return result

    def test_backdated_and_postdated_snapshots_never_count(self) -> None:
        self.add("backdated", 20.9, 15)
        self.add("postdated", 16, 19)
        self.assertEqual(self.assert_only_the_oldest_goes().misdated, ("backdated", "postdated"))

    def test_snapshots_in_the_grace_period_neither_count_nor_go(self) -> None:
        for age in range(14):
            self.add(f"new{age}", age + 1, age)
        self.add("in progress", 30, 0, "ood-piece piece=unused")
        self.assertEqual(self.assert_only_the_oldest_goes().misdated, ())

    def test_forged_tags_cost_no_backup(self) -> None:
        self.add("no apps", 15, 15, "ood sites= bytes=many")
        self.add("renamed", 15, 15, "ood site=other renames=shop:other")
        self.add("namesake", 15, 15, "ood-piece piece=21")
        self.assert_only_the_oldest_goes()

    def test_machines_have_separate_histories(self) -> None:
        self.add("other", 15, 15, "ood site=shop machine=b")
        self.assert_only_the_oldest_goes()

    def test_app_with_a_deleted_apps_name_displaces_none_of_its_backups(self) -> None:
        for age in (17, 16):
            self.add(f"new{age}", age, age, "ood site=shop generation=1")
        self.assert_only_the_oldest_goes()

    def test_app_with_a_renamed_apps_name_displaces_none_of_its_backups(self) -> None:
        for age in (17, 16):
            self.add(f"new{age}", age, age, "ood site=shop renames=shop:store")
        self.assert_only_the_oldest_goes()
