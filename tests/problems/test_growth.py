"""Which growth predicts a full disk."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.problems.sources.core.growth import GrowthForecast
from ood.problems.sources.disks import LOOK_SECONDS
from ood.system import diskgrowth

GB = 1 << 30
HOUR = 360


class GrowthTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.growth, self.free = GrowthForecast(), 20.0 * GB

    def forecasts(self, steps: Iterable[float]) -> list[bool]:
        """Return whether the end is in sight after each step."""
        found = []
        for step in steps:
            self.free -= step
            self.growth.add(LOOK_SECONDS, step)
            found.append(self.growth.predict(self.free) is not None)
        return found

    def test_minutes_of_copying_to_a_large_disk_are_no_forecast(self) -> None:
        self.free = 68.0 * GB
        copying = [self.free / (34 * 6)] * (10 * 6)
        self.assertNotIn(True, self.forecasts([*[0] * HOUR, *copying, *[0] * HOUR]))

    def test_growth_that_goes_on_is_predicted_in_time_and_withdrawn_when_it_stops(self) -> None:
        for minutes in (4, 15, 34, 180):
            self.setUp()
            self.forecasts([0] * HOUR)
            self.assertTrue(
                self.forecasts([self.free / (minutes * 6)] * (minutes * 4))[-1], minutes
            )
            self.assertFalse(self.forecasts([0] * (minutes * 4))[-1], minutes)

    def test_growth_that_takes_most_of_a_day_is_predicted_without_a_break(self) -> None:
        self.assertNotIn(False, self.forecasts([self.free / (20 * HOUR)] * (10 * HOUR))[6 * HOUR :])

    def test_growth_that_takes_a_week_is_not(self) -> None:
        self.assertNotIn(True, self.forecasts([self.free / (7 * 24 * HOUR)] * (24 * HOUR)))

    def test_single_steps_are_no_growth(self) -> None:
        self.assertNotIn(True, self.forecasts([GB, GB, GB, *[1000] * (4 * HOUR)] * 3))

    def test_hourly_steps_are(self) -> None:
        self.assertTrue(self.forecasts([GB, *[0] * (HOUR - 1)] * 7)[-1])

    def test_forecast_of_an_earlier_run_goes_on_only_if_the_growth_does(self) -> None:
        for step, goes_on in ((self.free / (20 * HOUR), True), (0, False)):
            self.growth = GrowthForecast(predicted=True)
            self.assertTrue(self.growth.is_undecided)
            self.assertEqual(self.forecasts([step] * 9)[-1], goes_on)


class CulpritTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.disk = Path(self.mktemp()).absolute()
        (self.disk / "shop/uploads").mkdir(parents=True)
        (self.disk / "link").symlink_to("shop")
        (self.disk / "dump").write_bytes(b"x" * 4_000_000)
        for number in range(30):
            (self.disk / f"shop/uploads/{number}").write_bytes(b"x" * 100_000)

    def grown(self, *, inodes: bool = False, since: float = 0) -> list[str]:
        query = diskgrowth.GrowthQuery(
            mount=bytes(self.disk), counts_inodes=inodes, since=since, pause_seconds=0
        )
        return [path.removeprefix(f"{self.disk}/") for path in diskgrowth.grown_paths(query)]

    def test_large_files_and_directories_of_small_ones_are_named_if_recent(self) -> None:
        self.assertEqual(self.grown(), ["dump", "shop/uploads"])
        self.assertEqual(self.grown(inodes=True), ["shop/uploads"])
        self.assertEqual(self.grown(since=float("inf")), [])

    def test_file_that_still_grows_is_named_instead_of_larger_ones(self) -> None:
        log = self.disk / "shop/debug.log"
        self.patch(diskgrowth.time, "sleep", lambda _: log.write_bytes(b"x" * 1_500_000))
        self.assertEqual(self.grown(), ["shop/debug.log"])

    def test_directory_is_named_instead_of_its_newest_entry(self) -> None:
        def add(name: str) -> None:
            (file := self.disk / "shop/uploads" / name).parent.mkdir(exist_ok=True)
            file.write_bytes(b"x" * 1_500_000)

        for name in ("newest", "today/newest"):
            self.patch(diskgrowth.time, "sleep", lambda _, name=name: add(name))
            self.assertEqual(self.grown(), ["shop/uploads"])
