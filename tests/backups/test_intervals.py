"""The rules for extra backups: their interval, retention, selection and description."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.intervals import BackupCost, choose_interval, has_delayed_requests
from ood.backups.core.restic_snapshots import BackupOrigin, ResticSnapshot, newest_of_deleted_apps
from ood.backups.core.retention import RetentionPolicy, superseded_extras, surplus_backups
from ood.backups.core.selection import select_snapshots
from ood.cli.status.server_loss import loss_lines
from ood.errors import QuestionError
from ood.model.data.backups import RestoreOrder
from ood.traffic.traffic import RequestCounts

NIGHT = datetime(2026, 3, 4, 2, tzinfo=timezone.utc)
HOUR = timedelta(hours=1)
WEB = BackupOrigin("web", "aa")


def full(app: str, hours: int, **values: Any) -> ResticSnapshot:
    return ResticSnapshot(f"{app}{hours:+}", NIGHT + hours * HOUR, WEB, app)._replace(**values)


def extra(app: str, hours: int, **values: Any) -> ResticSnapshot:
    return full(app, hours, is_extra=True, **values)


class IntervalTests(SynchronousTestCase):
    def test_default_is_hourly_only_for_cheap_backups(self) -> None:
        for cost, hours, reason in (
            (BackupCost(seconds=71), 1, "default"),
            (BackupCost(seconds=72), 24, "slow"),
            (BackupCost(delayed=NIGHT - 48 * HOUR), 24, "delays"),
            (BackupCost(delayed=NIGHT - 200 * HOUR), 1, "default"),
            (None, 24, "unmeasured"),
        ):
            self.assertEqual(choose_interval(None, cost, NIGHT), (hours * HOUR, reason))
            self.assertEqual(choose_interval(300_000, cost, NIGHT), (HOUR / 12, "setting"))

    def test_only_unusually_many_slow_responses_are_a_delay(self) -> None:
        for usual, during, expected in (
            ([0.01] * 100, [0.01] * 50 + [0.3] * 3, True),
            ([0.01] * 100, [0.01] * 50 + [0.3], False),
            ([0.01] * 100, [0.05] * 50, False),
            ([0.01, 0.3] * 50, [0.3] * 20, False),
            ([0.3] * 100, [3.0] * 5, True),
            ([], [3.0] * 5, False),
        ):
            counts, histograms = RequestCounts(), []
            for durations in (usual, during):
                for seconds in durations:
                    counts.count(0.0, 200, seconds, 0)
                histograms.append([*counts.buckets])
            self.assertEqual(has_delayed_requests(*histograms), expected, during)


class RetentionTests(SynchronousTestCase):
    def kept(self, own: list[ResticSnapshot], *policy: int) -> list[int]:
        surplus = surplus_backups(own, RetentionPolicy(*policy), NIGHT)
        return [(found.time - NIGHT) // HOUR for found in own if found.id not in surplus]

    def test_extra_backups_last_a_day_and_displace_no_nightly_one(self) -> None:
        own = [(extra if hours % 24 else full)("shop", -hours) for hours in range(0, 120, 6)]
        self.assertEqual(self.kept(own, 3, 0, 0), [0, -6, -12, -18, -24, -48])

    def test_last_backup_of_each_day_week_and_month_is_kept(self) -> None:
        own = [full("shop", -24 * days) for days in range(99)]
        days = [-hours // 24 for hours in self.kept(own, 2, 3, 3)]
        self.assertEqual(days, [0, 1, 3, 4, 10, 32])

    def test_new_app_displaces_no_backup_of_a_deleted_namesake(self) -> None:
        own = [full("shop", -24 * days, is_last=days == 3) for days in range(7)]
        self.assertEqual(self.kept(own, 2, 0, 0), [0, -24, -72, -96])

    def test_newest_data_is_kept_however_old(self) -> None:
        own = [full("shop", -96), extra("shop", -95), extra("shop", -94)]
        own += [extra("shop", -93, is_partial=True), full("blog", 0)]
        self.assertEqual(self.kept(own, 1, 0, 0), [-96, -94, -93, 0])
        self.assertEqual(superseded_extras(own), ["shop-95"])

    def test_backup_from_the_future_displaces_none(self) -> None:
        self.assertEqual(self.kept([full("shop", 999), full("shop", -48)], 1, 0, 0), [999, -48])

    def test_namesake_is_not_taken_for_the_deleted_app(self) -> None:
        own = [full("shop", 0), extra("shop", 1), extra("shop", 2, is_successor=True)]
        self.assertEqual(newest_of_deleted_apps(own, {"shop"}), ["shop+1"])


class SelectionTests(SynchronousTestCase):
    def selected(self, *more: ResticSnapshot, **order: Any) -> list[str]:
        snapshots = [full("", 0, apps=("api", "shop")), full("api", 0, part_of="shop")]
        snapshots += [full("gone", -24), full("shop", 0), extra("shop", 1), extra("shop", 23)]
        here = BackupOrigin("new", "cc")
        found = select_snapshots([*snapshots, *more], RestoreOrder(**order), here, NIGHT)
        return [snapshot.id for snapshot in found.apps]

    def test_extra_backup_is_completed_from_earlier_ones(self) -> None:
        self.assertEqual(self.selected(at="20260304-030000"), ["api+0", "shop+1"])
        for order in ({}, {"at": "2026-03-05"}, {"sites": ("shop",)}):
            self.assertEqual(self.selected(**order), ["api+0", "shop+23"])

    def test_app_that_is_newer_than_the_settings_is_restored(self) -> None:
        self.assertEqual(self.selected(extra("blog", 2)), ["api+0", "shop+23", "blog+2"])

    def test_server_with_only_the_busiest_app_has_not_replaced_the_old_one(self) -> None:
        with self.assertRaises(QuestionError):
            self.selected(extra("shop", 30, origin=BackupOrigin("other", "bb")))


class WordingTests(SynchronousTestCase):
    def test_each_app_is_listed_with_what_it_would_lose(self) -> None:
        recent = {"offSite": "2026-03-04T01:56:00Z", "intervalMs": 300_000, "intervalReason": ""}
        apps = {"api": recent, "shop": recent, "new": {"offSite": None, "intervalMs": 3_600_000}}
        self.assertEqual(
            list(loss_lines({"apps": apps, "excluded": ["demo"]}, NIGHT))[1:],
            [
                "  api, shop: the last 4m 0s of changes (backed up every 5m)",
                "  new: all data (no off-site backup)",
                "  demo: all data (backups is false)",
            ],
        )
