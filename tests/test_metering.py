"""The progress of long tasks, as the command that waits for them gets it."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from ood.common.progress import track_progress
from ood.events.progress import RATE_SAMPLES, reporting_tasks
from ood.model.deployment.release import Step


class MeteringTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.steps: list[Step] = []
        self.reporting = reporting_tasks(self.clock, self.steps.append)

    def tearDown(self) -> None:
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_time_left_follows_the_recent_rate(self) -> None:
        with self.reporting, track_progress("copying", total_bytes=10_000) as meter:
            for gained in (0, 5000, *[10] * RATE_SAMPLES):
                meter.bytes += gained
                self.clock.advance(1)
            self.assertEqual(self.steps[-1].tasks[0].left_ms, (10_000 - meter.bytes) * 100)
        self.assertEqual(self.steps[-1].tasks, ())

    def test_exceeded_estimate_is_dropped(self) -> None:
        with self.reporting, track_progress("dumping", total_bytes=5, poll=iter((4, 8)).__next__):
            self.clock.pump([1, 1])
            (task,) = self.steps[-1].tasks
        self.assertEqual((task.bytes, task.total_bytes, task.left_ms), (8, 0, None))

    def test_file_that_does_not_exist_yet_counts_as_empty(self) -> None:
        with (
            self.reporting,
            track_progress("dumping", poll=lambda: Path(self.mktemp()).stat().st_size),
        ):
            self.clock.advance(1)
            self.assertEqual(self.steps[-1].tasks[0].bytes, 0)

    def test_tasks_leave_the_steps_of_an_operation_as_they_are(self) -> None:
        with self.reporting as report:
            report(Step(step="building", elapsed_ms=7000))
            with track_progress("short"):
                pass
            self.assertEqual(len(self.steps), 1)
            with track_progress("long"):
                self.clock.advance(1)
        self.assertEqual((self.steps[1].step, self.steps[1].elapsed_ms), ("building", 8000))

    def test_work_that_outlives_the_operation_is_no_longer_reported(self) -> None:
        async def dump() -> None:
            for task in ("first", "second"):
                with track_progress(task):
                    await deferLater(self.clock, 2)

        with reporting_tasks(self.clock, self.steps.append, as_steps=True):
            dumping = Deferred.fromCoroutine(dump())
        self.clock.pump([1] * 4)
        self.successResultOf(dumping)
        self.assertEqual([step.step for step in self.steps], ["first"])
