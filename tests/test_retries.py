"""Retrying transient failures until they succeed."""

from __future__ import annotations

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import RETRY_SECONDS, RetryService


class RetriesTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.retries = RetryService(self.clock)
        self.retries.startService()

    def test_until_it_succeeds(self) -> None:
        """Each task is retried until it succeeds, and no further."""
        quick, slow = [False, True], [False, False, True]
        self.retries.add("quick", lambda: succeed(quick.pop(0)))
        self.retries.add("slow", lambda: succeed(slow.pop(0)))
        self.clock.pump([RETRY_SECONDS] * 5)
        self.assertEqual((quick, slow), ([], []))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_stopping_the_service_cancels_pending_retries(self) -> None:
        self.retries.add("never", lambda: succeed(False))
        self.clock.advance(RETRY_SECONDS)
        self.successResultOf(self.retries.stopService())
        self.assertEqual(self.clock.getDelayedCalls(), [])
