"""Simulated clients, proxy processes and apps around the real admission policy."""

from __future__ import annotations

import heapq
import itertools
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from ood.proxy.core.admission.policy import Admission
from ood.proxy.core.admission.tickets import Ticket

Done = Callable[[], None]
Page = Callable[[Done], None]
TICK_SECONDS = 0.1


@dataclass
class Visit:
    page: Page
    arrived: float
    then: Done
    sent: float = math.inf
    answered: float = math.inf
    refused: bool = False
    left: bool = False

    @property
    def seconds(self) -> float:
        return self.answered - self.arrived

    @property
    def waited(self) -> float:
        return self.sent - self.arrived


def p95(visits: list[Visit]) -> float:
    return sorted(visit.seconds for visit in visits)[int(len(visits) * 0.95) - 1]


class Simulation:
    """A run that its seed determines. With ``is_off``, every request is sent at once."""

    def __init__(self, seed: int, processes: int = 1, *, is_off: bool = False) -> None:
        self._is_off = is_off
        self.random = Random(seed)
        self.now = self.start = self.random.uniform(0, 1000)
        self.proxies = [Admission(self._announce) for _ in range(processes)]
        for proxy in self.proxies:
            proxy.configure(0, processes)
        self._events: list[tuple[float, int, Done]] = []
        self._order = itertools.count()
        self._visits: dict[Ticket, Visit] = {}
        self._tick()

    def after(self, seconds: float, call: Done) -> None:
        heapq.heappush(self._events, (self.now + seconds, next(self._order), call))

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self._events[0][0] <= end:
            self.now, _, call = heapq.heappop(self._events)
            call()
        self.now = end

    def vary(self, mean: float, spread: float) -> float:
        return mean * self.random.lognormvariate(-(spread**2) / 2, spread)

    def delay(self, seconds: float, spread: float = 0.02) -> Page:
        """Return a page that takes equally long at any concurrency."""
        return lambda done: self.after(self.vary(seconds, spread), done)

    def pool(self, size: int, seconds: float, spread: float = 0.05) -> Page:
        """Return a page that needs one of ``size`` connections; an event loop is a pool of 1."""
        use = self.bottleneck(size)
        return lambda done: use(self.vary(seconds, spread), done)

    def bottleneck(self, size: int) -> Callable[[float, Done], None]:
        """Return a function that occupies one of ``size`` connections for the given seconds."""
        waiting: deque[tuple[float, Done]] = deque()
        busy = 0

        def finish(done: Done) -> None:
            nonlocal busy
            busy -= 1
            self.after(0.001, done)
            if waiting:
                use(*waiting.popleft())

        def use(seconds: float, done: Done) -> None:
            nonlocal busy
            if busy == size:
                waiting.append((seconds, done))
            else:
                busy += 1
                self.after(seconds, lambda: finish(done))

        return use

    def ask(
        self,
        page: Page,
        client: str,
        route: str = "/",
        patience: float = math.inf,
        then: Done = lambda: None,
    ) -> Visit:
        """Send a request. Clients with "Bot" in their name are crawlers."""
        proxy = self.random.choice(self.proxies)
        ticket = Ticket(proxy.route(route), client, "Bot" in client, 500, self.now)
        visit = self._visits[ticket] = Visit(page, self.now, then)

        def leave() -> None:
            if self._visits.pop(ticket, None):
                visit.left = True
                proxy.abandon(ticket, self.now)

        self.after(patience, leave)
        if proxy.arrive(ticket):
            self._send(proxy, ticket)
        elif self._is_off:
            proxy.admit(ticket, self.now)
            self._send(proxy, ticket)
        self._advance(proxy)
        return visit

    def stream(self, rate: float, seconds: float, ask: Callable[[int], Visit]) -> list[Visit]:
        """Call ``ask`` at random times; the result fills as the simulation runs."""
        visits: list[Visit] = []
        for _ in range(int(rate * seconds)):
            self.after(self.random.uniform(0, seconds), lambda: visits.append(ask(len(visits))))
        return visits

    def _announce(self, route: str, seconds: float) -> None:
        for proxy in self.proxies:
            proxy.backlog_found(self.now, seconds, route)

    def _send(self, proxy: Admission, ticket: Ticket) -> None:
        visit = self._visits[ticket]
        visit.sent = self.now

        def done() -> None:
            if self._visits.pop(ticket, None):
                visit.answered = self.now
                proxy.answered(ticket, self.now)
                self._advance(proxy)
                visit.then()

        visit.page(done)

    def _advance(self, proxy: Admission) -> None:
        while turn := proxy.advance(self.now):
            ticket, is_sent = turn
            if is_sent:
                self._send(proxy, ticket)
            else:
                visit = self._visits.pop(ticket)
                visit.refused = True
                visit.then()

    def _tick(self) -> None:
        self.after(TICK_SECONDS, self._tick)
        for proxy in self.proxies:
            if proxy.limit:
                proxy.tick(self.now)
                self._advance(proxy)
