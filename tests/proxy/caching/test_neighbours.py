"""Edges that share their caches."""

from __future__ import annotations

from collections.abc import Callable
from socket import socketpair

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import TestCase

from ood.proxy.cache.neighbours import UNUSED_SECONDS, CacheReplicator
from ood.proxy.cache.store import CacheStore
from ood.proxy.core.caching.storing import Freshness
from tests.proxy.caching.test_store import page

SIZE = 1 << 20


class NeighbourTests(TestCase):
    timeout = 60

    def setUp(self) -> None:
        self.clock = Clock()
        self.caches = [CacheStore() for _ in range(3)]
        self.edges = [
            CacheReplicator(reactor, self.clock, number, cache)
            for number, cache in enumerate(self.caches, 1)
        ]
        for edge in self.edges:
            edge.resize(SIZE)
            self.addCleanup(edge.stop)
        self.introduce(0, 1)

    def introduce(self, one: int, other: int) -> None:
        here, there = socketpair()
        self.edges[one].add(other + 1, here)
        self.edges[other].add(one + 1, there)

    async def until(self, true: Callable[[], object]) -> None:
        while not true():
            await deferLater(reactor, 0.001, lambda: None)

    async def test_additions_and_removals_are_replicated(self) -> None:
        """Additions and removals are replicated, and the edges split the size limit."""
        one, two, _ = self.caches
        self.assertEqual([one.size_max, two.size_max], [SIZE // 2] * 2)
        one.add(page("/"), 1)
        await self.until(lambda: two.find(b"/", b"/", {}))
        two.remove(b"/", 2)
        await self.until(lambda: not one.find(b"/", b"/", {}))
        self.assertFalse(one.put(page("/"), 2))

    async def test_new_edge_gets_all_entries(self) -> None:
        """A new edge gets all entries, and the others wait for its in-flight requests."""
        one, two, three = self.caches
        one.add(page("/"), 1)
        await self.until(lambda: two.find(b"/", b"/", {}))
        self.introduce(0, 2)
        self.introduce(1, 2)
        await self.until(lambda: three.find(b"/", b"/", {}))
        for key in (b"/answered", b"/lost"):
            flight = three.begin_flight(key)
            await self.until(lambda key=key: key in one.flights)
            waiting: Deferred[None] = Deferred()
            one.flights[key].waiting.append(waiting)
            if key == b"/answered":
                three.mark_uncacheable(key, 0)
                three.end_flight(key, flight)
            else:
                self.edges[2].stop()
            await waiting
        self.assertTrue(one.is_uncacheable(b"/answered", 1))
        self.assertEqual(one.size_max, SIZE // 2)

    async def test_outage_pages_are_not_replicated_on_every_update(self) -> None:
        """Pages that are only kept for outages are not replicated on every update."""
        one, two, _ = self.caches
        for requested_at in (1, 2, 2 + UNUSED_SECONDS):
            one.add(page("/", int(requested_at), freshness=Freshness(0, 0)), requested_at)
        one.add(page("/end"), 1)
        await self.until(lambda: two.find(b"/end", b"/end", {}))
        sizes = [len(stored.body) for stored in two if stored.key == b"/"]
        self.assertEqual(sizes, [2 + UNUSED_SECONDS])
