"""App history over hours and days: sampled every minute and kept for a month."""

from __future__ import annotations

import sqlite3
import tempfile
from contextlib import closing
from pathlib import Path
from shutil import rmtree
from typing import Any

from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.sqlitefile import BROKEN_SUFFIX
from ood.errors import UnavailableError
from ood.model.document import Document
from ood.model.status import HOURS_MAX, STEPS_SECONDS, StatsHistory
from ood.traffic.history import APPS_A_TURN, TrafficHistory
from ood.traffic.traffic import Traffic

NOON = 1_800_000_000 // 86_400 * 86_400 + 43_200
DAY = 86_400


class HistoryTests(SynchronousTestCase):
    """A keeper with a real file, and one fake clock for both timers and wall time."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-history-"))
        self.addCleanup(rmtree, self.directory)
        self.path = self.directory / "history.sqlite"
        self.clock = Clock()
        self.clock.advance(NOON)
        self.traffic = Traffic(self.clock)
        self.memory = {"shop": 100}
        self.begin()

    def begin(self, **options: Any) -> None:
        self.keeper = TrafficHistory(
            self.path,
            self.clock,
            self.traffic,
            lambda app: (5.0, self.memory.get(app, 0)),
            in_thread=options.pop("in_thread", execute),
            seconds=self.clock.seconds,
        )
        self.keeper.startService()
        self.addCleanup(lambda: self.successResultOf(self.keeper.stopService()))

    def minute(self, *answers: tuple[int, float], app: str = "shop") -> None:
        """Advance one minute in which ``app`` gave ``answers``, as (status, seconds) pairs."""
        tally = self.traffic.of(app).tally("tcp")
        for status, seconds in answers:
            tally.count(self.clock.seconds(), status, seconds, 0)
        self.clock.pump([60, *[0] * 5])

    def history(self, hours: int = 1, app: str = "shop") -> StatsHistory:
        return self.successResultOf(self.keeper.history(app, hours))

    def test_each_point_covers_only_its_own_minute(self) -> None:
        self.minute((200, 0.004), (500, 0.004), (200, 3))
        self.minute()
        self.minute(*[(200, 0.02)] * 60)
        first, second, third = self.history().points
        self.assertEqual([one.time - NOON for one in (first, second, third)], [0, 60, 120])
        self.assertEqual((first.requests_per_second, first.errors_per_second), (0.05, 0.017))
        assert first.latency_p50_ms is not None
        assert first.latency_p95_ms is not None
        self.assertTrue(2.5 < first.latency_p50_ms < 5 < 2500 < first.latency_p95_ms < 5000)
        self.assertEqual((second.requests_per_second, second.latency_p95_ms), (0, None))
        self.assertEqual((third.requests_per_second, third.errors_per_second), (1, 0))
        self.assertEqual((third.cpu_percent, third.memory_bytes), (5, 100))

    def test_nothing_is_recorded_for_a_stopped_app_without_requests(self) -> None:
        self.memory.clear()
        self.minute()
        self.assertEqual(self.history().points, ())
        self.assertEqual(self.history(app="other").points, ())

    def test_minutes_are_aggregated_before_they_expire(self) -> None:
        """Minutes are aggregated before they expire, and the aggregates expire eventually too."""
        self.minute((200, 0.1), (200, 0.1))
        self.memory["shop"] = 900
        self.minute((503, 0.1))
        for _ in range(13):
            self.minute()
        self.clock.advance(2 * DAY)
        self.minute()
        (old, new) = self.history(7 * 24).points
        self.assertEqual((old.requests_per_second, old.memory_bytes), (0.003, 900))
        self.assertEqual(new.memory_bytes, 900)
        self.assertGreater(min(one.time for one in self.history(24).points), NOON + DAY)
        self.clock.advance(HOURS_MAX * 3600 // 900 * 900)
        self.minute()
        self.clock.advance(900 - 2 * 60)
        self.minute()
        with closing(sqlite3.connect(self.path)) as database:
            (oldest,) = database.execute("SELECT min(time) FROM past").fetchone()
        self.assertGreater(oldest, NOON + DAY)

    def test_clock_set_back(self) -> None:
        """After the clock is set back, records from the future don't hide current ones."""
        self.clock.advance(99 * DAY)
        for _ in range(16):
            self.minute()
        self.successResultOf(self.keeper.stopService())
        self.clock.rightNow -= 99 * DAY
        self.begin()
        for _ in range(31):
            self.minute()
        self.assertEqual(len(self.history(7 * 24).points), 2)

    def test_points_are_few(self) -> None:
        """Every time range has few enough points for a chart."""
        for hours, step in STEPS_SECONDS:
            self.assertLessEqual(hours * 3600 / step, 400)

    def test_history_of_a_removed_app_is_deleted(self) -> None:
        """A removed app's history is deleted, so a new app with its name starts afresh."""
        self.minute()
        self.traffic.converge(Document())
        for _ in range(15):
            self.clock.pump([60, *[0] * 5])
        self.assertEqual(self.history().points, ())

    def test_an_app_that_is_made_again(self) -> None:
        """A recreated app doesn't continue from the deleted app's counters."""
        self.minute(*[(200, 3)] * 60)
        self.traffic.converge(Document())
        self.minute(*[(500, 0.02)] * 30)
        self.assertEqual([one.errors_per_second for one in self.history().points], [0, 0.5])

    def test_many_apps_are_sampled_in_batches_each_exactly_once(self) -> None:
        for number in range(3 * APPS_A_TURN + 1):
            self.memory[f"app-{number}"] = 1
            self.traffic.of(f"app-{number}")
        self.minute()
        with closing(sqlite3.connect(self.path)) as database:
            found = database.execute("SELECT count(*) FROM past").fetchone()
        self.assertEqual(found, (3 * APPS_A_TURN + 2,))

    def test_history_survives_a_restart(self) -> None:
        self.minute()
        self.successResultOf(self.keeper.stopService())
        self.begin()
        self.minute()
        self.assertEqual(len(self.history().points), 2)

    def test_corrupt_database_is_moved_aside_and_replaced(self) -> None:
        """A corrupt database is moved aside and replaced with a new one."""
        self.path.write_text("not a database at all, and long enough to be looked at" * 30)
        self.minute()
        self.assertEqual(len(self.history().points), 1)
        self.assertTrue(self.path.with_name(self.path.name + BROKEN_SUFFIX).exists())

    def test_unusable_file_loses_only_that_minute(self) -> None:
        """An unusable file loses only that minute, and queries fail with a clear error."""
        self.path.mkdir()
        self.minute()
        failure = self.failureResultOf(self.keeper.history("shop", 1), UnavailableError)
        self.assertIn("can't be read", str(failure.value))
        self.path.rmdir()
        self.minute()
        self.assertEqual(len(self.history().points), 1)
