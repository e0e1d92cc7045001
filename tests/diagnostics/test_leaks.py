"""The policy for leaks, against a seeded simulation of a worker and its garbage collector."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.leaks.core.detector import PAUSE_MS_MAX, Action, LeakDetector
from ood.diagnostics.leaks.core.forecast import Forecast, Limits, forecast
from ood.diagnostics.leaks.core.readings import Area, Reading, Sizes
from ood.diagnostics.leaks.core.trend import MB, Leak, Point

SEEDS = range(6)
TICK = 5
REQUESTS_PER_MINUTE = 600


class Worker:
    """A process under uneven traffic, whose collector waits until the heap has tripled.

    :param kept: the megabytes that it retains after so many minutes of average traffic.
    """

    def __init__(self, seed: int, kept: Callable[[float], float], area: Area = "heap") -> None:
        self.random, self.kept, self.area = Random(seed), kept, area
        self.detector = LeakDetector()
        self.actions = Counter[Action]()
        self.pauses: list[float] = []
        self.now, self.load, self.connections_per_request = 0, 1.0, 0
        self.base = 20
        self.start()

    def start(self) -> None:
        self.requests = self.collections = 0
        self.garbage, self.collect_at, self.sampling = 0.0, math.inf, False
        self.live = self.sizes(0)

    def sizes(self, garbage: float) -> Sizes:
        sizes = {"heap": self.base + garbage, "buffers": 2.0, "native": 40.0}
        sizes[self.area] += self.kept(self.requests / REQUESTS_PER_MINUTE)
        return Sizes(**{area: size * MB for area, size in sizes.items()})

    def tick(self, traffic: float = 1) -> None:
        self.now += TICK
        if self.random.random() < 0.25:
            self.load = self.random.uniform(0.1, 1.9)
        requests = round(traffic * self.load * REQUESTS_PER_MINUTE * TICK / 60)
        self.requests += requests
        self.garbage += requests * 0.01
        if self.now >= self.collect_at or self.sizes(self.garbage).heap > 3 * self.live.heap:
            self.garbage, self.collect_at = self.random.expovariate(1), math.inf
            self.live = self.sizes(self.garbage)
            self.collections += 1
        used = self.sizes(self.garbage)
        reading = Reading(
            used=used,
            live=self.live,
            collections=self.collections,
            pause_ms=2.5 * used.heap / MB,
            sampling=self.sampling,
        )
        connections = self.requests * self.connections_per_request
        for action in self.detector.update(self.now, reading, self.requests, connections):
            self.actions[action] += 1
            if action is Action.COLLECT:
                self.collect_at = min(self.collect_at, self.now + self.random.uniform(10, 20))
            else:
                self.sampling = action is Action.START_SAMPLING
            if action is Action.READ_PROFILE:
                self.pauses.append(reading.pause_ms)
                self.collect_at = self.now

    def leaks_within(self, minutes: float) -> bool:
        end = self.now + minutes * 60
        while self.now < end and not self.detector.leaks:
            self.tick()
        return bool(self.detector.leaks)

    def run(self, minutes: int, traffic: float = 1) -> None:
        for _ in range(minutes * 60 // TICK):
            self.tick(traffic)


def leaking(rate: float, most: float = math.inf) -> Callable[[float], float]:
    return lambda minutes: min(rate * minutes, most)


class DetectionTests(SynchronousTestCase):
    def test_fast_leak_is_found_in_minutes_and_profiled_while_the_heap_is_small(self) -> None:
        for seed in SEEDS:
            for rate, minutes in ((10, 5), (30, 4), (100, 4)):
                worker = Worker(seed, leaking(rate))
                self.assertTrue(worker.leaks_within(minutes), (seed, rate))
                worker.run(1)
                self.assertLessEqual(max(worker.pauses), PAUSE_MS_MAX)

    def test_slow_leak_is_found_in_hours(self) -> None:
        self.assertTrue(Worker(1, leaking(20 / 60)).leaks_within(6 * 60))

    def test_leak_that_begins_later_is_found(self) -> None:
        for seed in SEEDS:
            worker = Worker(seed, lambda minutes: 30 * max(minutes - 10, 0))
            while worker.requests < 10 * REQUESTS_PER_MINUTE:
                worker.tick()
            self.assertTrue(worker.leaks_within(5), seed)

    def test_leak_in_a_timer_is_found_with_and_without_traffic(self) -> None:
        for traffic in (0, 1):
            worker = Worker(1, leaking(0))
            for _ in range(60):
                worker.base += 3
                worker.tick(traffic)
            self.assertIn("heap", worker.detector.leaks)

    def test_growth_outside_the_heap_is_told_apart(self) -> None:
        areas: tuple[Area, ...] = ("buffers", "native")
        for area in areas:
            worker = Worker(1, leaking(100), area)
            worker.run(5)
            self.assertEqual(list(worker.detector.leaks), [area])

    def test_healthy_growth_is_no_leak(self) -> None:
        for seed in SEEDS:
            for name, worker in healthy_workers(seed).items():
                self.assertFalse(worker.leaks_within(10), (name, seed))

    def test_memory_of_open_connections_is_no_leak(self) -> None:
        worker = Worker(1, leaking(20))
        worker.connections_per_request = 1
        self.assertFalse(worker.leaks_within(10))

    def test_healthy_worker_is_rarely_disturbed(self) -> None:
        worker = Worker(1, leaking(0))
        worker.run(60)
        self.assertLess(worker.collections, 30)
        self.assertEqual(worker.pauses, [])

    def test_leak_is_withdrawn_when_a_large_cache_is_full(self) -> None:
        for seed in SEEDS:
            worker = Worker(seed, leaking(30, most=180))
            self.assertTrue(worker.leaks_within(5))
            worker.run(14)
            self.assertFalse(worker.leaks_within(20), seed)

    def test_leak_outlasts_a_pause_in_traffic_and_a_new_process(self) -> None:
        worker = Worker(1, leaking(30))
        worker.run(5)
        worker.run(30, traffic=0)
        worker.start()
        worker.detector.change_process(was_full=False)
        for _ in range(60):
            worker.tick()
            self.assertIn("heap", worker.detector.leaks)

    def test_growth_adds_up_only_over_processes_that_reached_a_limit(self) -> None:
        for was_full in (True, False):
            worker = Worker(1, leaking(100))
            for _ in range(10):
                worker.run(1)
                worker.start()
                worker.detector.change_process(was_full=was_full)
            self.assertEqual(bool(worker.detector.leaks), was_full)


def healthy_workers(seed: int) -> dict[str, Worker]:
    return {
        "warm-up": Worker(seed, lambda minutes: 12 * math.log1p(10 * minutes)),
        "cache of random keys": Worker(seed, lambda minutes: 100 * (1 - math.exp(-minutes))),
        "small LRU cache": Worker(seed, leaking(60, most=80)),
        "two steps": Worker(seed, lambda minutes: 80 * ((minutes > 1) + (minutes > 2))),
        "flushed batch": Worker(seed, lambda minutes: 50 * (minutes % 1)),
        "malloc": Worker(seed, leaking(30, most=200), "native"),
    }


class ForecastTests(SynchronousTestCase):
    def forecast(self, minutes: int, free: int = 8000 * MB, **limits: int) -> Forecast:
        """Extrapolate 10 MB a minute, which has lasted for ``minutes``."""
        grown = Point(minutes * 60, 0, minutes * 10 * MB)
        leak = Leak(Point(0, 0, 0), grown, grown)
        reading = Reading(live=Sizes(heap=200 * MB), heap_limit=1000 * MB)
        worker = Limits(rss=300 * MB, free=free, **limits)
        return forecast({"heap": leak}, reading, worker, 2 * leak.rate)

    def test_first_limit_is_named(self) -> None:
        self.assertIn("heap limit of 1000 MB in about 80 minutes", self.forecast(3).text)
        self.assertIn("memoryLimit of 500 MB in about 20", self.forecast(3, kill=500 * MB).text)
        self.assertIn("out of memory in about 5 minutes", self.forecast(3, free=100 * MB).text)

    def test_distant_end_needs_longer_growth_for_an_alert(self) -> None:
        self.assertEqual([self.forecast(minutes).is_near for minutes in (3, 25)], [False, True])

    def test_graceful_replacement_needs_no_alert(self) -> None:
        end = self.forecast(25, restart=400 * MB)
        self.assertEqual((end.is_near, end.restart_bytes), (False, None))
