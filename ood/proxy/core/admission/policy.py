"""Admission control for one app in one proxy process.

Fast crawlers are limited as soon as they have a few requests open, because their backlog would be
long by the time it shows. People only wait for a route on which a backlog was observed, and only
while that helps. Each such route has a limit of its own, so it never holds up another.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Protocol

from ood.proxy.core.admission.backlog import BacklogDetector
from ood.proxy.core.admission.fairqueue import FairQueue
from ood.proxy.core.admission.places import Places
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
CALM_SECONDS = 2.0
"""A limit ends when nobody has waited for this long."""
RETRY_SECONDS = 10.0
"""Time for which people aren't limited again after that didn't help."""
ROUTES_MAX = 256
"""Routes that are told apart; people never wait for any more that are in use at once."""


class Semaphore(Protocol):
    """The places of a fixed limit that other proxy processes use too."""

    def reserve(self, places: int, now: float, *, for_person: bool) -> bool: ...


class Admission:
    """Decides when each request is sent to the app.

    Call :meth:`advance` after each event, and :meth:`tick` regularly while :attr:`limit` is set.

    :param on_backlog: called with a route and its response time, for :meth:`backlog_found` in the
        other proxy processes. A limit only helps if all have one.
    :ivar fixed: this process's usual share of the configured limit; 0 to find limits.
    """

    def __init__(self, on_backlog: Callable[[str, float], None]) -> None:
        self._on_backlog = on_backlog
        self._processes = 1
        self.fixed = 0
        self._shared: Semaphore | None = None
        self.queue = FairQueue()
        self._routes: dict[str, Route] = {}
        self._other_routes = Route("", retry_at=math.inf)
        self._detector = BacklogDetector()
        self._common: Places | None = None  # for crawlers; with a fixed limit, for everybody
        self._by_route: dict[Route, Places] = {}
        self._open: dict[Ticket, None] = {}
        self._open_crawlers = self._slowed = 0
        self._paced_until = 0.0  # when the crawlers' requests would end at CRAWLER_RATE
        self._placed: dict[Ticket, Places] = {}
        self._spare: Ticket | None = None
        self._drained_at = -math.inf  # when a route's backlog last came to its end

    @property
    def limit(self) -> int:
        """The sum of the limits in force; 0 if there is none."""
        common = 0 if self._common is None else self.fixed or round(self._common.limit.value)
        if not self._by_route:
            return common
        return common + sum(round(places.limit.value) for places in self._by_route.values())

    @property
    def places_taken(self) -> int:
        return len(self._placed)

    @property
    def holds_people(self) -> bool:
        """Whether an automatic limit applies to more than crawlers."""
        return bool(self._by_route)

    @property
    def is_overloaded(self) -> bool:
        """Whether requests wait for a part of the app that is fully used."""
        return any(self._is_saturated(self._places_for(head)) for head in self.queue.heads())

    def configure(self, fixed: int, processes: int, shared: Semaphore | None = None) -> None:
        was_fixed = self.fixed > 0
        self.fixed, self._processes, self._shared = fixed, processes, shared
        if was_fixed != (fixed > 0):
            self._by_route.clear()
            for ticket in [*self._placed]:
                self._vacate(ticket)
            self._common = Places(processes) if fixed or self.queue else None
            self._place_open_requests()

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
            if self._common is None and self._are_crawlers_rushing(now):
                self._common, self._slowed = Places(self._processes, now), 0
                self._place_open_requests()
        places = self._places_for(ticket)
        if places is None:
            may_go = True
        elif self.fixed:
            may_go = not self.queue and self._reserve(now, for_person=not ticket.is_crawler)
        else:
            may_go = places.is_bystander(ticket) or (not self.queue and places.has_room(now))
        if may_go:
            self._send(ticket, places, now)
        else:
            self.queue.add(ticket)
        return may_go

    def may_go(self, ticket: Ticket, now: float) -> bool:
        """Whether the automatic limits have room for a waiting request."""
        places = self._places_for(ticket)
        if places is None or places.has_room(now):
            return True
        # One spare place lets another route pass, which the open requests may be calling.
        return not ticket.route.places and self._spare not in self._placed

    def answered(self, ticket: Ticket, now: float) -> None:
        """Record the end of a response."""
        seconds = now - ticket.since
        ticket.route.record(seconds)
        if (places := self._placed.get(ticket)) is not None:
            self._measure(ticket, places, now)
        elif (places := self._places_for(ticket)) is not None:
            places.record(seconds)  # it was overdue, so leases may be too short
        if not self.fixed and ticket in self._detector:
            self._detect(ticket, now)
        self.release(ticket)

    def release(self, ticket: Ticket) -> None:
        """Forget a request for which the app does no more work."""
        self._forget(ticket)
        self._vacate(ticket)

    def abandon(self, ticket: Ticket, now: float) -> None:
        """Forget a request whose client has left.

        The app works on, so its place in an automatic limit stays taken.
        """
        if ticket.is_crawler and self._common is None:
            self._slowed += 1
        if ticket in self._placed:
            self._placed[ticket].expect(now - ticket.since)
        if ticket in self._placed or ticket not in self._open:
            ticket.route.lost_at = now
        self._forget(ticket)
        if self.fixed:
            self._vacate(ticket)

    def _forget(self, ticket: Ticket) -> None:
        ticket.route.tickets -= 1
        if not self.queue.discard(ticket):
            del self._open[ticket]
            self._open_crawlers -= ticket.is_crawler
            self._detector.discard(ticket)
            ticket.route.detector.discard(ticket)

    def backlog_found(self, now: float, seconds: float, name: str) -> None:
        """Handle a backlog that a worker or another proxy process has found on a route."""
        route = self.route(name)
        if route in self._by_route:
            self._by_route[route].backlog_grew(seconds)
        else:
            self._limit_route(route, now, seconds)

    def tick(self, now: float) -> None:
        """End the automatic limits that aren't needed, and the leases that have run out."""
        if self.fixed:
            return
        for head in self.queue.heads():
            awaited = self._common if head.is_crawler else self._places_for(head)
            if awaited is not None:
                awaited.waited_at = now
        for route, places in [*self._by_route.items()]:
            self._end_leases(places, now)
            if now - places.waited_at > CALM_SECONDS:
                self._free_route(route)
        if (common := self._common) is not None:
            self._end_leases(common, now)
            if now - common.waited_at > CALM_SECONDS and not self._are_crawlers_rushing(now):
                self._common = None
                self._dissolve(common)

    def advance(self, now: float) -> tuple[Ticket, bool] | None:
        """Return the next request to leave the queue, and whether it is sent or refused."""
        if not self.queue:
            return None
        expired = (head for head in self.queue.heads() if self._has_expired(head, now))
        if refused := self.queue.excess() or next(expired, None):
            self.release(refused)
            refused.route.lost_at = now
            return refused, False
        if self.fixed and not self._reserve(now, for_person=self.queue.has_people):
            return None
        ticket = self.queue.choose(now, lambda head: self.fixed > 0 or self.may_go(head, now))
        if ticket is None:
            return None
        self.admit(ticket, now)
        return ticket, True

    def admit(self, ticket: Ticket, now: float) -> None:
        self.queue.discard(ticket)
        self._send(ticket, self._places_for(ticket), now)

    # Places.

    def _places_for(self, ticket: Ticket) -> Places | None:
        common = self._common if ticket.is_crawler or self.fixed else None
        return self._by_route.get(ticket.route, common)

    def _reserve(self, now: float, *, for_person: bool) -> bool:
        if self._shared is None:
            return len(self._placed) < self.fixed
        return self._shared.reserve(len(self._placed), now, for_person=for_person)

    def _is_saturated(self, places: Places | None) -> bool:
        return places is not None and (self.fixed > 0 or places.limit.saturated)

    def _has_expired(self, ticket: Ticket, now: float) -> bool:
        if not ticket.is_crawler or (places := self._places_for(ticket)) is None:
            return False
        if self._is_saturated(places):
            return now - ticket.since > max(CRAWLER_WAIT_SECONDS, places.lease_seconds)
        return now - ticket.since > CRAWLER_WAIT_SECONDS_MAX

    def _are_crawlers_rushing(self, now: float) -> bool:
        is_fast = self._paced_until - now > CRAWLER_BURST_SECONDS
        return (
            is_fast or self._slowed >= CRAWLER_EVIDENCE
        ) and self._open_crawlers * self._processes >= CRAWLER_PLACES

    def _send(self, ticket: Ticket, places: Places | None, now: float) -> None:
        ticket.since = now
        self._open[ticket] = None
        self._open_crawlers += ticket.is_crawler
        if places is None:
            self._detector.add(ticket, now)
            ticket.route.detector.add(ticket, now)
            return
        has_room = places.has_room(now)
        if ticket.is_crawler and not has_room:
            self._spare = ticket
        self._place(ticket, places)
        # A route's first requests may wait behind a backlog that this process can't see.
        if not self.fixed and (places.trial is None or (has_room and places.trial.answers)):
            ticket.concurrency = len(places.taken)
            ticket.is_probe = places.limit.is_probing(now)

    def _place(self, ticket: Ticket, places: Places) -> None:
        self._placed[ticket] = places
        places.take(ticket)

    def _vacate(self, ticket: Ticket) -> None:
        if ticket in self._placed:
            self._placed.pop(ticket).vacate(ticket)

    def _place_open_requests(self) -> None:
        """Count each open request towards the limit that now applies to it."""
        for ticket in self._open:
            places = self._places_for(ticket)
            if places is not None and ticket not in places.taken:
                self._vacate(ticket)
                self._place(ticket, places)
                places.backlog.add(ticket)
                ticket.concurrency = 0

    def _dissolve(self, places: Places) -> None:
        for ticket in [*places.taken]:
            self._vacate(ticket)

    def _end_leases(self, places: Places, now: float) -> None:
        lease = places.lease_seconds
        for ticket in [*places.taken]:
            is_open = ticket in self._open
            if now - ticket.since > (lease if is_open else 2 * places.seconds or lease):
                if is_open:
                    places.expect(lease)
                self._vacate(ticket)

    # The limits of routes.

    def _detect(self, ticket: Ticket, now: float) -> None:
        route, seconds = ticket.route, now - ticket.since
        if ticket.is_crawler:
            if self._common is not None:
                return
            is_slowed = self._detector.is_slowed_by_load(ticket, seconds)
            self._slowed = self._slowed + 1 if is_slowed else 0
        backlogged = []
        if self._detector.answered(ticket, seconds):
            backlogged = [other for other in self._routes.values() if other.shares_backlog(now)]
        route.was_in_line = self._detector.was_in_line
        if route not in self._by_route and route.detector.answered(ticket, seconds):
            backlogged.append(route)
        for other in backlogged:
            if self._limit_route(other, now, seconds):
                self._on_backlog(other.name, seconds)

    def _limit_route(self, route: Route, now: float, seconds: float) -> bool:
        if self.fixed or route in self._by_route or now < route.retry_at:
            return False
        self._by_route[route] = places = Places(self._processes, now)
        places.begin_trial(now, seconds)
        self._place_open_requests()
        return True

    def _free_route(self, route: Route) -> None:
        route.was_in_line = False
        self._dissolve(self._by_route.pop(route))
        self._place_open_requests()

    def _measure(self, ticket: Ticket, places: Places, now: float) -> None:
        if places.trial is not None and ticket.since < self._drained_at:
            ticket.concurrency = 0  # it may have waited behind another route's backlog
        if places.backlog == {ticket}:
            self._drained_at = now
        helps = places.measure(ticket, now, is_alone=len(self._by_route) == 1)
        if not helps and places is self._by_route.get(ticket.route):
            ticket.route.retry_at = now + RETRY_SECONDS
            self._free_route(ticket.route)
