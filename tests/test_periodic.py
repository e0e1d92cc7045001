"""Periodic calls."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import PeriodicCall


class PeriodicTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.calls = []
        self.work = PeriodicCall(self.clock, 10, lambda: self.calls.append(self.clock.seconds()))

    def test_calls_come_at_each_interval_or_on_demand(self):
        """Calls come at each interval, and ``now()`` calls at once and restarts the interval."""
        self.work.start()
        self.clock.pump([5] * 5)
        self.assertEqual(self.calls, [10, 20])
        self.work.call_now()
        self.clock.pump([5] * 4)
        self.assertEqual(self.calls, [10, 20, 25, 35, 45])

    def test_stopping_leaves_no_timer(self):
        """Stopping leaves no timer, even from within the call itself."""
        self.work.start()
        self.work.stop()
        self.assertEqual(self.clock.getDelayedCalls(), [])

        def end():
            ending.stop()

        ending = PeriodicCall(self.clock, 10, end)
        ending.start()
        self.clock.advance(10)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_calls_continue_after_one_raises(self):
        failing = PeriodicCall(self.clock, 10, lambda: self.calls.append(1 / len(self.calls)))
        failing.start()
        self.assertRaises(ZeroDivisionError, self.clock.advance, 10)
        self.calls.append(1)
        self.clock.advance(10)
        self.assertEqual(self.calls, [1, 1])
        failing.stop()
