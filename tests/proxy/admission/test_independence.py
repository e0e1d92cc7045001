"""Random apps with separate bottlenecks get the same requests with ``auto`` and with ``off``."""

from __future__ import annotations

import math
import os
from collections.abc import Callable
from functools import partial
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.queueing.routes import route_of
from ood.traffic.routes.grouping import RouteTree
from tests.proxy.admission.simulation import Done, Simulation, Visit

SEEDS = int(os.environ.get("OOD_QUEUE_SEEDS", "16"))
SECONDS = 25
SHAPES = ("/{}", "/{}/{id}", "/{}/{slug}", "/shop/{}", "/api/{}/{id}/view", "/shop/{id}/{}")
SYLLABLES = ("ba", "ko", "mi", "ru", "te", "lo")


class RandomApp:
    """Some routes are overloaded, and the others have bottlenecks with room to spare.

    :ivar independent: the requests for the latter.
    """

    def __init__(self, seed: int, *, is_off: bool) -> None:
        self._random = random = Random(seed)
        self._run = Simulation(seed, random.choice((1, 1, 2, 4)), is_off=is_off)
        self._tree = RouteTree()
        self.independent: list[Visit] = []
        self.overloading: list[Visit] = []
        for name in ("thumb", "export", "report")[: random.randint(1, 3)]:
            self._add_overloaded(name)
        for name in ("checkout", "cart", "login", "orders")[: random.randint(1, 4)]:
            self._add_independent(name)
        self._run.run(4 * SECONDS)

    def _add_overloaded(self, name: str) -> None:
        random = self._random
        size, seconds = random.choice(((1, 0.05), (1, 0.4), (1, 1.5), (4, 0.2), (5, 1)))
        ask = self._route(name, size, seconds, self.overloading)
        start, kind = random.uniform(0, 8), random.choice(("batch", "crowd", "GPTBot"))
        if kind == "batch":
            for number in range(random.randint(30, 100)):
                ask(start + number / 1000, "visitor 0", math.inf)
            return
        for number in range(int(random.uniform(1.5, 4) * size / seconds * 12)):
            client = f"visitor {number % 100}" if kind == "crowd" else kind
            ask(start + random.uniform(0, 12), client, 10)

    def _add_independent(self, name: str) -> None:
        random = self._random
        seconds, rate = random.choice((0.005, 0.1, 0.8, 3)), random.choice((0.2, 1, 5, 20))
        size = random.choice((math.ceil(3 * rate * seconds), 1000))
        ask = self._route(name, size, seconds, self.independent)
        first = random.choice((0, random.uniform(5, 15)))
        for _ in range(int(rate * (SECONDS - first))):
            client = f"visitor {random.choice((0, random.randrange(1000)))}"
            ask(random.uniform(first, SECONDS), client, math.inf)

    def _route(
        self, name: str, size: int, seconds: float, visits: list[Visit]
    ) -> Callable[[float, str, float], None]:
        """Return a function that schedules a request, given its time, client and patience."""
        random, run = self._random, self._run
        shape, spread = random.choice(SHAPES), random.choice((0.02, 0.2, 0.6))
        use: Callable[[float, Done], None] = run.bottleneck(size)

        def send(client: str, patience: float) -> None:
            slug = "".join(random.choices(SYLLABLES, k=4))
            path = shape.format(name, id=random.randrange(10_000), slug=slug)
            page = partial(use, seconds * random.lognormvariate(0, spread))
            visits.append(run.ask(page, client, route_of(self._tree, "GET", path)[0], patience))

        return lambda when, client, patience: run.after(when, partial(send, client, patience))


class IndependenceTests(SynchronousTestCase):
    def test_no_request_on_an_independent_route_is_much_slower_than_without_a_queue(self) -> None:
        queued = 0
        for seed in range(SEEDS):
            auto, off = RandomApp(seed, is_off=False), RandomApp(seed, is_off=True)
            queued += any(visit.waited for visit in auto.overloading)
            for visit, reference in zip(auto.independent, off.independent, strict=True):
                self.assertLess(visit.seconds, 1.5 * reference.seconds + 0.1, f"seed {seed}")
        self.assertGreater(queued, SEEDS / 2)

    def test_one_visitors_thumbnails_delay_no_checkout_even_if_the_paths_look_alike(self) -> None:
        for route in ("/checkout", "/:id"):
            run = Simulation(1)
            thumbnail = run.pool(1, 0.4)
            for _ in range(50):
                run.ask(thumbnail, "visitor", "/:id")
            checkouts = []
            for number in range(40):
                run.run(0.3)
                checkouts.append(run.ask(run.delay(0.8), f"buyer {number}", route))
            self.assertEqual(max(visit.waited for visit in checkouts), 0, route)

    def test_quick_route_whose_requests_begin_to_stay_open_is_no_part_of_a_backlog(self) -> None:
        run = Simulation(1)
        thumbnail = run.pool(1, 0.4)
        run.ask(run.delay(0.05), "handshake", "/poll")
        for _ in range(50):
            run.ask(thumbnail, "visitor", "/thumb")
        polls = run.stream(3, 15, lambda n: run.ask(run.delay(25), f"poller {n}", "/poll"))
        run.run(16)
        self.assertEqual(max(visit.waited for visit in polls), 0)
