"""Limits on the cost of a worker's messages."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.net import messagecost
from ood.net.messagecost import MessageCost


class MessageCostTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cost = MessageCost()

    def add(self, now: float, seconds: float = 0, size: int = 0, descriptors: int = 0) -> str:
        return self.cost.add(now, seconds=seconds, size=size, descriptors=descriptors)

    def test_time_bytes_and_descriptors_each_have_a_limit(self) -> None:
        most = {
            "seconds": messagecost.TIME_SECONDS_MAX,
            "size": messagecost.BYTES_MAX,
            "descriptors": messagecost.DESCRIPTORS_MAX,
        }
        for number, (name, limit) in enumerate(most.items()):
            now = number * messagecost.WINDOW_SECONDS
            self.assertEqual(self.add(now, **{name: limit}), "")
            self.assertNotEqual(self.add(now, **{name: 1}), "")

    def test_costs_from_earlier_windows_do_not_count(self) -> None:
        for now in range(0, 100, 5):
            self.assertEqual(self.add(now, seconds=messagecost.TIME_SECONDS_MAX), "")

    def test_connections_that_come_back(self) -> None:
        """A draining process can return many connections without exceeding the limits."""
        for _ in range(50_000):
            self.assertEqual(self.add(0, seconds=0.0001, descriptors=1), "")
