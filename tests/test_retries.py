"""What failed for something that passes is tried until it succeeds."""

from __future__ import annotations

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import RETRY_SECONDS, Retries


class RetriesTests(SynchronousTestCase):
    """A service with a Clock."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.retries = Retries(self.clock)
        self.retries.startService()

    def test_until_it_succeeds(self) -> None:
        """Each is tried as often as it takes, and no more."""
        quick, slow = [False, True], [False, False, True]
        self.retries.add("quick", lambda: succeed(quick.pop(0)))
        self.retries.add("slow", lambda: succeed(slow.pop(0)))
        self.clock.pump([RETRY_SECONDS] * 5)
        self.assertEqual((quick, slow), ([], []))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_stopped(self) -> None:
        """The end of the service gives it up."""
        self.retries.add("never", lambda: succeed(False))
        self.clock.advance(RETRY_SECONDS)
        self.successResultOf(self.retries.stopService())
        self.assertEqual(self.clock.getDelayedCalls(), [])
