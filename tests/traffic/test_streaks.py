"""Routes that have stopped working, and those that fail only for some input."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.traffic.routes.streaks import FAILURES_MIN, KEPT_SECONDS, FailureStreaks


class StreakTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.streaks = FailureStreaks()
        self.streaks.add_success(0, "1", "GET /:id", 1)

    def add_failures(self, *, has_worked: bool = True) -> None:
        for _ in range(FAILURES_MIN):
            self.streaks.add_failure(0, "1", "GET /:id", 1, path=77, has_worked=has_worked)

    def test_reloading_a_path_that_never_worked_is_no_streak(self) -> None:
        self.add_failures(has_worked=False)
        self.assertEqual(self.streaks.of_release("1", str), {})

    def test_success_of_the_same_worker_ends_a_streak(self) -> None:
        self.add_failures()
        self.streaks.add_success(1, "1", "GET /:id", 1)
        self.assertEqual(self.streaks.of_release("1", str), {})

    def test_successes_of_another_worker_end_it_only_much_later(self) -> None:
        self.add_failures()
        self.streaks.add_success(1, "1", "GET /:id", 2)
        self.assertTrue(self.streaks.of_release("1", str)["GET /:id"].follows_success)
        self.streaks.add_success(KEPT_SECONDS, "1", "GET /:id", 2)
        self.assertEqual(self.streaks.of_release("1", str), {})
