"""Workers that come up well, and die a little later."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import to_rfc3339
from ood.model.death import DeathReport
from ood.problems.apps import is_crash_loop

NOW = datetime(2026, 1, 1, tzinfo=timezone.utc)


def deaths(*seconds_ago: int, code: int = 1) -> list[DeathReport]:
    times = (to_rfc3339(NOW - timedelta(seconds=seconds)) for seconds in seconds_ago)
    return [
        DeathReport(time=time, instance=0, pid=9, reason="", exit_code=code, uptime_ms=12_000)
        for time in times
    ]


class DyingTests(SynchronousTestCase):
    def test_deaths_every_few_seconds_are_a_problem_until_they_stop(self) -> None:
        self.assertTrue(is_crash_loop(deaths(5, 20, 35, 50), NOW))
        self.assertFalse(is_crash_loop(deaths(65, 80, 95, 110), NOW))

    def test_workers_that_die_together_or_exit_on_purpose_are_no_problem(self) -> None:
        self.assertFalse(is_crash_loop(deaths(5, 5, 6, 6, 3600), NOW))
        self.assertFalse(is_crash_loop(deaths(5, 20, 35, 50, code=0), NOW))
