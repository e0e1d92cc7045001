"""Requests and errors of today and of the last seven days, and the paths that fail most."""

from __future__ import annotations

import sqlite3
import tempfile
from contextlib import closing
from datetime import datetime
from pathlib import Path
from shutil import rmtree
from zoneinfo import ZoneInfo

from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.monitoring.traffic import PATHS_SHOWN, AppTraffic, RequestTotals, sum_traffic
from ood.traffic.failures import PATH_LENGTH_MAX, PATHS_KEPT, FailingPaths, path_of
from ood.traffic.history import TrafficHistory
from ood.traffic.historyfile import FAILING_KEPT, TABLE
from ood.traffic.traffic import Traffic

ZONE = ZoneInfo("Australia/Adelaide")
"""Half an hour off UTC's hours; its clocks go back on 4 April 2027."""
EVENING = datetime(2027, 4, 3, 23, 50, tzinfo=ZONE).timestamp()
HOUR, DAY = 3600, 86_400


class TotalsTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = Path(tempfile.mkdtemp(prefix="ood-totals-"))
        self.addCleanup(rmtree, directory)
        self.path = directory / "history.sqlite"
        self.clock = Clock()
        self.clock.advance(EVENING)
        self.start()
        self.addCleanup(self.stop)

    def start(self) -> None:
        self.traffic = Traffic(self.clock)
        self.entry = self.traffic.of("shop")
        self.keeper = TrafficHistory(
            self.path,
            self.clock,
            self.traffic,
            lambda _: (0.0, 0),
            in_thread=execute,
            seconds=self.clock.seconds,
            zone=ZONE,
        )
        self.keeper.startService()

    def stop(self) -> None:
        self.successResultOf(self.keeper.stopService())

    def be_away(self, seconds: float) -> None:
        self.stop()
        self.clock.advance(seconds)
        self.start()

    def answer(self, status: int, path: str = "/", times: int = 1) -> None:
        for _ in range(times):
            self.entry.tally("tcp").count(self.clock.seconds(), status, 0.01, 0)
            if status >= 500:
                self.entry.failing.count(path.encode(), status)

    def totals(self) -> AppTraffic:
        return self.successResultOf(self.keeper.traffic("shop"))[0]

    def failing(self) -> list[tuple[str, int, int]]:
        return [(row.path, row.today, row.week) for row in self.totals().failing_paths]

    def test_each_request_counts_once_in_memory_minute_and_quarter(self) -> None:
        self.clock.pump([60] * 10)
        for minute in range(1, 40):
            self.answer(200)
            self.answer(500)
            self.assertEqual(self.totals().today, RequestTotals(2 * minute, minute))
            self.clock.advance(60)
            self.assertEqual(self.totals().today, RequestTotals(2 * minute, minute))
        self.assertEqual(sum(self.totals().hours), 78)
        self.assertEqual(self.failing(), [("/", 39, 39)])

    def test_day_begins_at_the_machines_midnight(self) -> None:
        self.clock.pump([60] * 9)
        self.answer(500, "/late", 3)
        self.clock.advance(60)
        self.answer(500, "/early")
        self.clock.pump([60] * 20)
        self.assertEqual(
            (self.totals().today, self.totals().week), (RequestTotals(1, 1), RequestTotals(4, 4))
        )
        self.assertEqual(self.failing(), [("/early", 1, 1), ("/late", 0, 3)])
        self.be_away(24 * HOUR)  # this day has 25 hours
        self.assertEqual((self.totals().today, sum(self.totals().hours)), (RequestTotals(1, 1), 0))

    def test_week_has_seven_days(self) -> None:
        self.answer(500)
        self.be_away(6 * DAY)
        self.assertEqual((self.totals().week, self.failing()), (RequestTotals(1, 1), [("/", 0, 1)]))
        self.be_away(2 * HOUR)
        self.assertEqual((self.totals().week, self.failing()), (RequestTotals(), []))

    def test_restarts_within_a_minute_lose_nothing(self) -> None:
        for _ in range(3):
            self.answer(502, "/cart")
            self.be_away(5)
        self.assertEqual(
            (self.totals().today, self.failing()), (RequestTotals(3, 3), [("/cart", 3, 3)])
        )

    def test_released_file_is_read_and_stays_readable_for_that_version(self) -> None:
        with closing(sqlite3.connect(self.path)) as database, database:
            database.execute(TABLE)
            database.execute("PRAGMA user_version = 1")
            begin = EVENING // 900 * 900 - DAY
            database.execute("INSERT INTO past VALUES ('shop', 900, ?, 70, 7, 1, 1, 1, 1)", [begin])
        self.answer(500)
        self.be_away(0)
        self.assertEqual(self.totals().week, RequestTotals(71, 8))
        with closing(sqlite3.connect(self.path)) as database:
            self.assertEqual(database.execute("PRAGMA user_version").fetchone(), (1,))

    def test_frequent_path_outlasts_a_flood_of_others_in_bounded_room(self) -> None:
        for number in range(2000):
            self.answer(500, "/checkout" if number % 10 == 0 else f"/item/{number}")
            self.assertLess(len(self.entry.failing.counts), 2 * PATHS_KEPT)
            if number % 400 == 0:
                self.clock.advance(60)
        self.assertEqual(self.failing()[0], ("/checkout", 200, 200))
        self.assertEqual(len(self.failing()), PATHS_SHOWN)
        with closing(sqlite3.connect(self.path)) as database:
            self.assertEqual(
                len(database.execute("SELECT * FROM failing").fetchall()), FAILING_KEPT
            )

    def test_chart_has_the_minute_in_progress(self) -> None:
        self.answer(200, times=20)
        self.clock.advance(10)
        current = self.successResultOf(self.keeper.history("shop", 1)).current
        assert current is not None
        self.assertEqual((current.time, current.requests_per_second), (EVENING, 2))

    def test_machines_are_added_up(self) -> None:
        self.answer(500, "/cart")
        [both] = sum_traffic([self.totals(), self.totals()])
        self.assertEqual((both.today, both.hours[-1]), (RequestTotals(2, 2), 2))
        self.assertEqual([(row.path, row.week) for row in both.failing_paths], [("/cart", 2)])


class PathTests(SynchronousTestCase):
    def test_path_is_printable_and_without_secrets(self) -> None:
        for target, path in (
            (b"/reset?token=secret", "/reset"),
            (b"/cart;jsessionid=secret", "/cart"),
            (b"http://ann:secret@shop.example/a#secret", "/a"),
            (b"http://shop.example?secret", "/"),
            (b"/caf\xc3\xa9/%20\x1b[2J", "/caf%C3%A9/%20%1B[2J"),
            (b"/" + b"a" * 5000, "/" + "a" * (PATH_LENGTH_MAX - 1)),
        ):
            self.assertEqual(path_of(target), path)
            self.assertEqual(path_of(path.encode()), path)

    def test_counts_are_taken_once(self) -> None:
        failing = FailingPaths()
        failing.count(b"/a?1", 500)
        failing.count(b"/a?2", 500, 2)
        self.assertEqual((failing.take(), failing.take()), ((("/a", 500, 3),), ()))
