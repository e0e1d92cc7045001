"""Limits on the cost of a worker's messages."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.net import messagecost
from ood.net.messagecost import MessageCost


class MessageCostTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cost = MessageCost()

    def add(self, now: float, seconds: float = 0, size: int = 0, descriptors: int = 0) -> float:
        return self.cost.add(now, seconds=seconds, size=size, descriptors=descriptors)

    def test_time_bytes_and_descriptors_each_have_a_limit(self) -> None:
        rates = {
            "seconds": messagecost.TIME_SHARE_MAX,
            "size": messagecost.BYTES_PER_SECOND_MAX,
            "descriptors": messagecost.DESCRIPTORS_PER_SECOND_MAX,
        }
        for number, (name, rate) in enumerate(rates.items()):
            now = number * 100
            self.assertEqual(self.add(now, **{name: rate * int(messagecost.BURST_SECONDS)}), 0)
            self.assertAlmostEqual(self.add(now, **{name: rate}), 1)

    def test_worker_that_keeps_to_the_rate_never_waits(self) -> None:
        for now in range(100):
            self.assertEqual(self.add(now, seconds=messagecost.TIME_SHARE_MAX), 0)

    def test_draining_process_returns_50000_connections_with_a_short_pause(self) -> None:
        for number in range(50_000):
            pause = self.add(number * 0.0001, seconds=0.0001, descriptors=1)
        self.assertLess(pause, 2)
