"""Admission control for one app in one proxy process.

Fast crawlers are limited as soon as they have a few requests open, because their backlog would be
long by the time it shows. All others are only limited once a backlog was observed, and only while
that helps.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from ood.proxy.core.admission.backlog import FAST_SECONDS, MEMORY, BacklogDetector
from ood.proxy.core.admission.fairqueue import FairQueue
from ood.proxy.core.admission.limit import AdaptiveLimit
from ood.proxy.core.admission.tickets import Route, Ticket

CRAWLER_PLACES = 4
"""Requests that fast crawlers may have open, in all proxy processes, before there is a limit."""
CRAWLER_RATE, CRAWLER_BURST_SECONDS = 5, 1.0
"""Crawlers are fast once they are this far ahead of these requests a second, in a proxy process."""
CRAWLER_EVIDENCE = 2
"""Slower crawlers are limited once this many requests in a row were given up, or slowed by load."""
CRAWLER_WAIT_SECONDS = 2.0
"""A crawler's longest wait for an app that is fully used, unless a lease is longer."""
CRAWLER_WAIT_SECONDS_MAX = 30.0
"""The same while the app's capacity is unknown, as during a cold start."""
LEASE_SECONDS_MIN, LEASE_FACTOR = 1.0, 3
"""A request loses its place after this time, or this multiple of the response time if longer."""
GUESSED_SECONDS_MAX = 5.0
"""The longest response time that is assumed because requests remain unanswered."""
FIXED_LEASE_SECONDS = 10.0
"""The lease with a fixed limit, which has to hold for slow pages too."""
CALM_SECONDS = 2.0
"""A limit ends when nobody has waited for this long."""
HELPS_SHARE = 0.8
"""Holding people's requests has to cut the response time to this share."""
QUICK_SECONDS = 0.25
"""With faster responses, a needless limit outgrows the demand before anyone notices."""
RATE_MAX = 2000
"""Responses a second beyond which the queue's own work would cost throughput."""
RETRY_SECONDS = 10.0
"""Time for which people aren't limited again after that didn't help."""
ROUTES_MAX = 64
"""Routes that are told apart; any more that are in use at once count as one."""


class _Trial:
    """How the app did with its backlog, against which a new limit is judged."""

    def __init__(self, since: float, seconds: float) -> None:
        self._since = since
        self._answers = 0
        self.seconds = seconds
        self.rate = 0.0

    def record(self, now: float, seconds: float) -> None:
        self._answers += 1
        self.seconds += (seconds - self.seconds) / min(self._answers + 1, MEMORY)
        self.rate = max(self.rate, self._answers / max(now - self._since, FAST_SECONDS))


class Admission:
    """Decides when each request is sent to the app.

    Call :meth:`advance` after each event, and :meth:`tick` regularly while :attr:`limit` is set.

    :param on_backlog: called with a route and its response time, for :meth:`backlog_found` in the
        other proxy processes. A limit only helps if all have one.
    :ivar fixed: the configured limit; 0 to find one.
    :ivar holds_people: whether the automatic limit applies to all clients, not just to crawlers.
    """

    def __init__(self, on_backlog: Callable[[str, float], None]) -> None:
        self._on_backlog = on_backlog
        self._processes = 1
        self.fixed = 0
        self.holds_people = False
        self.queue = FairQueue()
        self._routes: dict[str, Route] = {}
        self._other_routes = Route("")
        self._detector = BacklogDetector()
        self._adaptive: AdaptiveLimit | None = None
        self._trial: _Trial | None = None
        self._open: dict[Ticket, None] = {}
        self._open_crawlers = self._slowed = 0
        self._paced_until = 0.0  # when the crawlers' requests would end at CRAWLER_RATE
        self._placed: set[Ticket] = set()
        self._spare: Ticket | None = None
        self._seconds = 0.0  # recent response time of the requests with a place
        self._waited_at = self._people_waited_at = self._retry_at = -math.inf

    @property
    def limit(self) -> int:
        """The limit in force; 0 if there is none."""
        return self.fixed or (0 if self._adaptive is None else round(self._adaptive.value))

    @property
    def is_overloaded(self) -> bool:
        """Whether requests wait although the app is fully used."""
        is_saturated = self._adaptive is not None and self._adaptive.saturated
        return len(self.queue) > 0 and (self.fixed > 0 or is_saturated)

    def configure(self, fixed: int, processes: int) -> None:
        self._processes = processes
        if fixed != self.fixed:
            self.fixed = fixed
            self._adaptive = AdaptiveLimit(processes) if self.queue and not fixed else None
            if self.holds_people:
                self._free_people()

    def route(self, name: str) -> Route:
        route = self._routes.pop(name, None)
        if route is None and len(self._routes) >= ROUTES_MAX:
            unused = next((key for key, old in self._routes.items() if not old.tickets), None)
            if unused is None:
                return self._other_routes
            del self._routes[unused]
        self._routes[name] = route = route or Route(name)
        return route

    # Events.

    def arrive(self, ticket: Ticket) -> bool:
        """Return whether a request may be sent at once; otherwise it is queued."""
        now = ticket.since
        ticket.route.tickets += 1
        self.queue.count(ticket)
        if ticket.is_crawler:
            paced = max(self._paced_until, now) + 1 / CRAWLER_RATE
            self._paced_until = min(paced, now + 2 * CRAWLER_BURST_SECONDS)
            if not self.limit and self._are_crawlers_rushing(now):
                self._start_limit(now)
        if not self._needs_place(ticket) or (not self.queue and self._free_places(now) > 0):
            self._send(ticket, now)
            return True
        self.queue.add(ticket)
        return False

    def answered(self, ticket: Ticket, now: float) -> None:
        """Record the end of a response."""
        route, seconds = ticket.route, now - ticket.since
        route.record(seconds)
        if ticket in self._placed:
            self._measure(ticket, now)
            route.timely += 1
        elif not self.fixed:
            self._detect(ticket, now)
        elif seconds < FIXED_LEASE_SECONDS:
            route.timely += 1
        self.release(ticket)

    def release(self, ticket: Ticket) -> None:
        """Forget a request for which the app does no more work."""
        self._forget(ticket)
        self._vacate(ticket)

    def abandon(self, ticket: Ticket, now: float) -> None:
        """Forget a request whose client has left. The app works on, so its place stays taken."""
        if ticket.is_crawler and not self.limit:
            self._slowed += 1
        if ticket in self._placed:
            self._expect_longer(ticket, now - ticket.since)
        if ticket in self._placed or ticket not in self._open:
            self.queue.record_loss(now)
        self._forget(ticket)

    def _forget(self, ticket: Ticket) -> None:
        ticket.route.tickets -= 1
        if not self.queue.discard(ticket):
            del self._open[ticket]
            self._open_crawlers -= ticket.is_crawler
            self._detector.discard(ticket)
            ticket.route.detector.discard(ticket)

    def backlog_found(self, now: float, seconds: float, name: str) -> None:
        """Handle a backlog that another proxy process has found on a route."""
        self._mark_backlogged(self.route(name), now, seconds)

    def backlog_reported(self, now: float, seconds: float) -> None:
        """Handle a worker's backlog of handed-off requests, which now take ``seconds``."""
        if self.fixed or now < self._retry_at:
            return
        if not self.holds_people:
            for route in self._all_routes():
                route.unaffected, route.seconds = False, 0.0
            self._hold_people(now, seconds)
        if self._trial is not None:
            self._trial.seconds = max(self._trial.seconds, seconds)
            self._seconds = max(self._seconds, seconds)

    def tick(self, now: float) -> None:
        """Take the places of requests that stay open, and end a limit that isn't needed."""
        lease = FIXED_LEASE_SECONDS if self.fixed else self._lease_seconds()
        for ticket in [*self._placed]:
            is_open = ticket in self._open
            if now - ticket.since > (lease if is_open else 2 * self._seconds or lease):
                if is_open:
                    ticket.route.overdue += 1
                    self._expect_longer(ticket, lease)
                self._vacate(ticket)
        if self.queue:
            self._waited_at = now
        if self.queue.has_people:
            self._people_waited_at = now
        if self.holds_people and now - self._people_waited_at > CALM_SECONDS:
            self._free_people()
        is_calm = now - self._waited_at > CALM_SECONDS and not self._are_crawlers_rushing(now)
        if is_calm and not self.holds_people:
            self._adaptive = None

    def advance(self, now: float) -> tuple[Ticket, bool] | None:
        """Return the next request to leave the queue, and whether it is sent or refused."""
        heads = self.queue.heads()
        if not heads:
            return None
        patience = CRAWLER_WAIT_SECONDS_MAX
        if self.is_overloaded:
            patience = max(CRAWLER_WAIT_SECONDS, self._lease_seconds())
        expired = (head for head in heads if head.is_crawler and now - head.since > patience)
        if refused := self.queue.excess() or next(expired, None):
            self.release(refused)
            self.queue.record_loss(now)
            return refused, False
        free = self._free_places(now)
        # One spare place lets another route pass, which the open requests may be calling.
        is_draining = free < 0 and self._trial is not None
        has_spare = not (self.fixed or is_draining or self._spare in self._placed)

        def may_go(head: Ticket) -> bool:
            return free > 0 or not self._needs_place(head) or (has_spare and not head.route.places)

        ticket = self.queue.choose(now, may_go)
        if ticket is None:
            return None
        self.admit(ticket, now)
        if free <= 0 and ticket in self._placed:
            self._spare = ticket
        return ticket, True

    def admit(self, ticket: Ticket, now: float) -> None:
        self.queue.discard(ticket)
        self._send(ticket, now)

    # Places.

    def _needs_place(self, ticket: Ticket) -> bool:
        if ticket.is_crawler:
            return self.limit > 0
        if self.fixed:
            return not ticket.route.lingers
        return self.holds_people and ticket.route.is_congested

    def _are_crawlers_rushing(self, now: float) -> bool:
        is_fast = self._paced_until - now > CRAWLER_BURST_SECONDS
        return (
            is_fast or self._slowed >= CRAWLER_EVIDENCE
        ) and self._open_crawlers * self._processes >= CRAWLER_PLACES

    def _free_places(self, now: float) -> int:
        automatic = 0 if self._adaptive is None else self._adaptive.places(now)
        return (self.fixed or automatic) - len(self._placed)

    def _lease_seconds(self) -> float:
        return max(LEASE_SECONDS_MIN, LEASE_FACTOR * self._seconds)

    def _expect_longer(self, ticket: Ticket, seconds: float) -> None:
        """Lengthen the leases, or a flood of very slow requests would leak through them."""
        if ticket.is_crawler or ticket.route.backlogged:
            self._seconds = max(self._seconds, min(seconds, GUESSED_SECONDS_MAX))

    def _send(self, ticket: Ticket, now: float) -> None:
        ticket.since = now
        self._open[ticket] = None
        self._open_crawlers += ticket.is_crawler
        if not self._needs_place(ticket):
            self._detector.add(ticket)
            ticket.route.detector.add(ticket)
            return
        self._place(ticket)
        # A route's first requests may wait behind a backlog that this process can't see.
        if self._adaptive is not None and (self._trial is None or ticket.route.timely):
            ticket.concurrency = len(self._placed)
            ticket.is_probe = self._adaptive.is_probing(now)

    def _place(self, ticket: Ticket) -> None:
        if ticket not in self._placed:
            self._placed.add(ticket)
            ticket.route.places += 1

    def _vacate(self, ticket: Ticket) -> None:
        if ticket in self._placed:
            self._placed.remove(ticket)
            ticket.route.places -= 1

    # The automatic limit.

    def _all_routes(self) -> list[Route]:
        return [*self._routes.values(), self._other_routes]

    def _detect(self, ticket: Ticket, now: float) -> None:
        route, seconds = ticket.route, now - ticket.since
        if ticket.is_crawler and self.limit:  # it was overdue, so leases may be too short
            self._seconds += (seconds - self._seconds) / MEMORY
            return
        if route.detector.is_late(seconds) and route.detector.is_late(route.seconds):
            route.unaffected = False
        elif not self.holds_people:
            route.unaffected = route.detector.samples >= MEMORY
        if ticket.is_crawler:
            is_slowed = self._detector.is_slowed_by_load(ticket, seconds)
            self._slowed = self._slowed + 1 if is_slowed else 0
        in_route = route.detector.answered(ticket, seconds)
        in_app = self._detector.answered(ticket, seconds) and not self.holds_people
        if (in_route or in_app) and self._mark_backlogged(route, now, seconds):
            self._on_backlog(route.name, seconds)

    def _mark_backlogged(self, route: Route, now: float, seconds: float) -> bool:
        if self.fixed or route.backlogged or now < self._retry_at:
            return False
        route.backlogged = True
        self._hold_people(now, seconds)
        return True

    def _start_limit(self, now: float) -> None:
        self._adaptive, self._waited_at = AdaptiveLimit(self._processes), now
        self._slowed = 0
        for ticket in filter(self._needs_place, self._open):
            self._place(ticket)
        for ticket in self._placed:
            ticket.concurrency = 0

    def _hold_people(self, now: float, seconds: float) -> None:
        if not self.holds_people:
            for route in self._all_routes():
                route.timely = route.overdue = 0
        self.holds_people, self._people_waited_at, self._seconds = True, now, seconds
        self._trial = _Trial(now - seconds, seconds)
        self._start_limit(now)

    def _free_people(self) -> None:
        self.holds_people, self._trial = False, None
        for route in self._all_routes():
            route.backlogged = False
        for ticket in [ticket for ticket in self._placed if not ticket.is_crawler]:
            self._vacate(ticket)

    def _measure(self, ticket: Ticket, now: float) -> None:
        limit, trial, seconds = self._adaptive, self._trial, now - ticket.since
        self._seconds += (seconds - self._seconds) / (MEMORY if self._seconds else 1)
        if limit is None or not ticket.concurrency:
            if trial is not None:
                trial.record(now, seconds)
            return
        limit.record(seconds, ticket.concurrency, is_probe=ticket.is_probe)
        is_useless = ticket.concurrency > RATE_MAX * max(limit.target, self._seconds)
        if trial is not None and limit.is_measured:
            self._trial = None
            limit.value = max(limit.value, trial.rate * limit.target)  # Little's law
            is_useless = limit.baseline > max(HELPS_SHARE * trial.seconds, QUICK_SECONDS)
        if is_useless and self.holds_people:
            self._retry_at = now + RETRY_SECONDS
            self._free_people()
