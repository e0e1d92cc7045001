"""Requests that wait for an app."""

from __future__ import annotations

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.waiting import WaitingRequests
from ood.errors import UnavailableError


class WaitingTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.waiting = WaitingRequests(Clock(), 10, lambda: UnavailableError("it is down"))
        self.first, self.second = self.waiting.wait(), self.waiting.wait()

    def test_released_by_a_callback(self) -> None:
        """Each request continues once, even if an earlier one releases the rest."""
        self.first.addCallback(lambda _: self.waiting.release())
        self.waiting.release()
        self.successResultOf(self.first)
        self.successResultOf(self.second)

    def test_refused_by_a_callback(self) -> None:
        self.first.addErrback(lambda _: self.waiting.refuse())
        self.waiting.refuse()
        self.successResultOf(self.first)
        self.failureResultOf(self.second, UnavailableError)
