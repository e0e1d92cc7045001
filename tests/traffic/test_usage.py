"""The record of usage: months, outages, deleted apps, backups and CSV."""

from __future__ import annotations

import sqlite3
from collections.abc import Coroutine
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.model.apps.former_names import Rename
from ood.model.monitoring.usage import AppUsage, UsageReport
from ood.traffic.usage import ledgerfile
from ood.traffic.usage.ledger import Ending
from ood.traffic.usage.report import MonthlyUsage
from ood.traffic.usage.spreadsheet import as_text
from tests.support.usage import ZONE, MeasuredServer

T = TypeVar("T")


class UsageTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    def start(self, begin: str, *apps: str, file: str = "usage") -> MeasuredServer:
        self.server = server = MeasuredServer(self.directory / file, begin, *apps)
        server.recorder.startService()
        self.addCleanup(lambda: self.wait(server.recorder.close("stop")))
        return server

    def wait(self, work: Coroutine[Any, Any, T]) -> T:
        waiting = Deferred.fromCoroutine(work)
        self.server.clock.pump([0] * 5)
        result: T = self.successResultOf(waiting)
        return result

    def stop(self, ending: Ending = "stop") -> None:
        self.successResultOf(self.server.recorder.stopService())
        self.wait(self.server.recorder.close(ending))

    def report(self, month: str = "2027-01") -> UsageReport:
        recorder = self.server.recorder
        ledger = self.wait(recorder.month(month))
        return MonthlyUsage(month, [ledger], [], recorder.now(), ZONE).report(lambda *_: True)

    def only(self, month: str = "2027-01") -> AppUsage:
        (usage,) = self.report(month).apps
        return usage

    def test_month_ends_at_local_midnight(self) -> None:
        server = self.start("2026-12-31T23:58", "shop")
        server.traffic.of("shop").requests += 3
        server.run(130)
        server.traffic.of("shop").requests += 4
        self.assertEqual([self.only(month).requests for month in ("2026-12", "2027-01")], [3, 4])

    def test_only_a_finished_month_with_all_its_records_is_complete(self) -> None:
        self.start("2026-12-31T23:58", "shop").run(240)
        self.assertEqual(self.report().notes, ("January 2027 isn't over yet.",))
        self.stop()
        self.start("2027-02-01T00:00", "shop")
        self.assertEqual((self.report().complete, self.only().complete), (True, True))
        self.assertIn("only partly recorded", self.report("2026-12").notes[0])
        self.assertFalse(self.only("2026-12").complete)
        self.assertEqual(self.report("2026-11").notes, ("ood has no records of November 2026.",))

    def test_served_counts_outages_but_not_a_deliberate_stop(self) -> None:
        server = self.start("2027-01-05T10:00", "shop")
        server.run(60)
        for state, seconds in (("out of service", 600), (None, 20), ("down", 20), (None, 20)):
            server.states["shop"] = state  # type: ignore[assignment]
            server.run(seconds)
        self.assertEqual(self.only().served_percent, 60)

    def test_time_without_ood_is_an_outage_unless_it_was_upgraded(self) -> None:
        self.start("2027-01-05T10:00", "shop").run(60)
        self.stop("upgrade")
        self.start("2027-01-05T10:02", "shop").run(60)
        self.assertEqual(self.only().served_percent, 100)
        self.stop()
        self.start("2027-01-05T10:04", "shop")
        self.assertEqual((self.only().served_percent, self.only().unrecorded_seconds), (75, 0))

    def test_crash_is_reported_as_missing_records(self) -> None:
        self.start("2027-01-05T10:00", "shop").run(90)
        self.start("2027-01-05T11:00", "shop")
        self.assertIn("shop: the records of 60 seconds are missing", self.report().notes[-1])

    def test_memory_is_averaged_over_time(self) -> None:
        server = self.start("2027-01-05T10:00", "shop")
        server.memory["shop"] = 400
        server.run(30)
        server.memory.clear()
        server.run(90)
        self.assertEqual(self.only().memory_bytes, 100)

    def test_disk_is_measured_at_once_for_a_reader_and_then_rarely(self) -> None:
        server = self.start("2027-01-05T10:00", "shop")
        self.assertEqual(self.only().disk_bytes, 123)
        server.run(3600)
        self.assertEqual(len(server.measured), 4)

    def test_usage_follows_a_rename_but_not_a_reused_name(self) -> None:
        server = self.start("2027-01-05T10:00", "shop")
        server.traffic.of("shop").requests += 1
        server.rename = Rename("shop", "store")
        server.recorder.converge(["store"])
        server.rename = None
        server.run(10)
        server.traffic.of("store").requests += 2
        server.recorder.converge([])
        server.recorder.converge(["store"])
        rows = [(one.app, bool(one.deleted), one.requests) for one in self.report().apps]
        self.assertEqual(rows[0], ("store", True, 3))
        server.run(10)
        rows = [(one.app, bool(one.deleted), one.requests) for one in self.report().apps]
        self.assertEqual(rows[1:], [("store", False, 0)])

    def test_counts_wait_in_memory_while_the_file_cannot_be_written(self) -> None:
        def fail(*_: object) -> None:
            raise sqlite3.OperationalError("database or disk is full")

        server = self.start("2027-01-05T10:00", "shop")
        patch = self.patch(ledgerfile, "add", fail)
        server.traffic.of("shop").sent += 5
        server.run(180)
        self.assertEqual(self.only().bytes_sent, 5)
        patch.restore()
        self.stop()
        self.start("2027-01-05T10:03", "shop")
        self.assertEqual(self.only().bytes_sent, 5)

    def test_thirteen_past_months_are_kept_even_if_the_clock_jumps(self) -> None:
        months = [f"{2026 + number // 12}-{number % 12 + 1:02}" for number in range(15)]
        for month in (*months, "2099-01"):
            self.start(f"{month}-05T10:00", "shop").run(10)
            self.stop()
        self.assertEqual(self.report().months, ("2099-01", *months[:1:-1]))

    def test_restore_counts_once_and_reports_the_time_since_the_backup(self) -> None:
        old = self.start("2027-01-05T10:00", "shop")
        old.traffic.of("shop").requests += 7
        old.run(60)
        backup = self.wait(old.recorder.export("shop"))
        self.wait(old.recorder.restore("shop", backup))
        self.assertEqual((self.only().requests, self.only().unrecorded_seconds), (7, 0))
        new = self.start("2027-01-05T11:01", "shop", file="new")
        for _ in range(2):
            self.wait(new.recorder.restore("shop", backup))
            new.traffic.of("shop").requests += 1
            new.run(10)
        usage = self.only()
        self.assertEqual((usage.requests, usage.unrecorded_seconds), (9, 3600))
        self.assertEqual((usage.disk_bytes, usage.deleted), (123, None))

    def test_restoring_a_deleted_app_returns_its_usage(self) -> None:
        server = self.start("2027-01-05T10:00", "shop")
        backup = self.wait(server.recorder.export("shop"))
        server.traffic.of("shop").requests += 7
        server.run(10)
        server.recorder.converge([])
        server.run(100)
        server.recorder.converge(["shop"])
        self.wait(server.recorder.restore("shop", backup))
        self.assertEqual((self.only().requests, self.only().deleted), (7, None))

    def test_names_that_a_spreadsheet_would_convert_are_marked_as_text(self) -> None:
        for name in ("1e5", "2027-01", "007", "=1+1", "-2", "@a", "true", "mar-1", "sept2"):
            self.assertEqual(as_text(name), f"'{name}")
        for name in ("shop", "shop2", "market.example"):
            self.assertEqual(as_text(name), name)
