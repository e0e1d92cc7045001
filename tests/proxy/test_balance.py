from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend
from ood.proxy.core.balance import (
    least_busy,
    pick_at_random,
    pick_best_of_two,
    pick_by_hash,
    round_robin,
)
from ood.proxy.core.forward import client_key


class Server(Backend):
    def __init__(self, name: str, weight: int = 1) -> None:
        super().__init__("site", 0, weight=weight)
        self.name = name

    @property
    def place(self) -> bytes:
        return self.name.encode()


weights = st.lists(st.integers(1, 9), min_size=1, max_size=6)


def servers(*weights: int) -> list[Server]:
    return [Server(chr(97 + number), weight) for number, weight in enumerate(weights)]


class BalanceTests(SynchronousTestCase):
    @given(weights)
    def test_round_robin_chooses_each_server_as_often_as_its_weight(
        self, weights: list[int]
    ) -> None:
        """In one round each server is chosen exactly as often as its weight."""
        there = servers(*weights)
        counts = Counter(round_robin(there).name for _ in range(sum(weights)))
        self.assertEqual({one.name: one.weight for one in there}, dict(counts))

    def test_round_robin_spreads(self) -> None:
        """A heavy server's turns are interleaved with those of the others."""
        there = servers(5, 1, 1)
        self.assertEqual("aabacaa", "".join(round_robin(there).name for _ in range(7)))

    @given(weights)
    def test_long_requests_are_distributed_by_weight(self, weights: list[int]) -> None:
        """Long-running requests are distributed by weight, to within one request."""
        there = servers(*weights)
        for _ in range(10 * sum(weights)):
            least_busy(there).busy += 1
        for one in there:
            self.assertLessEqual(abs(one.busy - 10 * one.weight), 1)

    def test_least_busy_when_idle(self) -> None:
        """Requests that finish at once are spread out too, not all sent to the first server."""
        there = servers(1, 1, 1)
        self.assertEqual(3, len({least_busy(there).name for _ in range(3)}))

    @given(weights)
    def test_least_busy_one_by_one(self, weights: list[int]) -> None:
        """Sequential requests are distributed by weight, as in round robin."""
        there = servers(*weights)
        counts = Counter(least_busy(there).name for _ in range(sum(weights)))
        self.assertEqual({one.name: one.weight for one in there}, dict(counts))

    def test_random_share_is_proportional_to_the_weight(self) -> None:
        """Each server gets a share of the range from 0 to 1 proportional to its weight."""
        there = servers(1, 3)
        counts = Counter(pick_at_random(there, number / 1000).name for number in range(1000))
        self.assertEqual({"a": 250, "b": 750}, dict(counts))
        self.assertEqual("b", pick_at_random(there, 1.0).name)

    def test_less_busy_of_two_servers_is_chosen(self) -> None:
        """The less busy of two servers is chosen; idle servers are chosen by weight."""
        there = servers(1, 3)
        counts = Counter(pick_best_of_two(there, number / 1000, 0.5).name for number in range(1000))
        self.assertEqual({"a": 250, "b": 750}, dict(counts))
        there[1].busy = 3
        self.assertEqual("a", pick_best_of_two(there, 0.9, 0.5).name)
        there[0].busy = 1  # equally busy relative to its weight
        self.assertEqual("b", pick_best_of_two(there, 0.9, 0.5).name)

    @given(st.lists(st.floats(0, 1), min_size=200, max_size=200))
    def test_of_two_spreads(self, chances: list[float]) -> None:
        """With long-running requests, the busiest of three servers is only chosen in a tie."""
        there = servers(1, 1, 1)
        for chance, second in zip(chances[::2], chances[1::2], strict=True):
            most = max(one.busy for one in there)
            chosen = pick_best_of_two(there, chance, second)
            alone = sum(one.busy == most for one in there) == 1
            self.assertFalse(alone and chosen.busy == most, [one.busy for one in there])
            chosen.busy += 1

    def test_removing_a_server_moves_only_its_own_keys(self) -> None:
        """Keys are distributed by weight, and removing a server moves only its own keys."""
        there = servers(1, 1, 2)
        before = {number: pick_by_hash(there, b"%d" % number) for number in range(2000)}
        counts = Counter(one.name for one in before.values())
        self.assertTrue(400 < counts["a"] < 600 and 900 < counts["c"] < 1100, counts)
        left = there[1:]
        for number, one in before.items():
            if one is not there[0]:
                self.assertIs(one, pick_by_hash(left, b"%d" % number))

    def test_ipv6_clients_are_keyed_by_network(self) -> None:
        """IPv6 clients are keyed by network, and IPv4-mapped addresses by their IPv4 address."""
        same = client_key("2001:db8:1:2::3")
        self.assertEqual(same, client_key("2001:db8:1:2:ffff::4"))
        self.assertNotEqual(same, client_key("2001:db8:1:3::3"))
        self.assertEqual(client_key("192.0.2.1"), client_key("::ffff:192.0.2.1"))
        self.assertNotEqual(client_key("192.0.2.1"), client_key("192.0.2.2"))
        self.assertEqual(b"unix", client_key("unix"))
