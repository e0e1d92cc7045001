"""Which growth predicts a full disk."""

from __future__ import annotations

from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from ood.problems.sources.core.growth import GrowthForecast
from ood.problems.sources.disks import LOOK_SECONDS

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

    def test_fast_growth_is_predicted_within_two_minutes_and_withdrawn_when_it_stops(self) -> None:
        self.forecasts([0] * HOUR)
        self.assertTrue(self.forecasts([self.free / HOUR] * 9)[-1])
        self.assertFalse(self.forecasts([0] * 9)[-1])

    def test_growth_that_takes_most_of_a_day_is_predicted_without_a_break(self) -> None:
        self.assertNotIn(False, self.forecasts([self.free / (20 * HOUR)] * (10 * HOUR))[100:])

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
