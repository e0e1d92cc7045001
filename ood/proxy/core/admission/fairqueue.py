"""The order in which waiting requests get their turn."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from ood.proxy.core.admission.backlog import FAST_SECONDS
from ood.proxy.core.admission.tickets import Route, Ticket

LENGTH_MAX = 4096
"""Waiting requests of one app in one proxy process; each may have a connection."""
BYTES_MAX = 64 << 20
"""Their heads, and the parts of their bodies that are read ahead."""
HALF_LIFE_SECONDS = 10.0
"""Interval at which the counts of requests are halved."""
COUNTS_MAX = 20_000
"""Clients that are counted, about 2 MB; with more, the counts are halved early."""
OLDEST_EVERY = 5
"""One turn in this many goes to the longest wait, so that a busy client doesn't starve."""
NEWEST_FIRST_SECONDS = 2.0
"""Time after a lost request in which the newest go first: the oldest are about to be lost too."""


class _Lane(NamedTuple):
    """Requests of equal priority; ``demand`` is their clients' requests, as a power of two."""

    is_crawler: bool
    demand: int
    route: Route


class FairQueue:
    """Serves people before crawlers, and the clients and routes that ask for least first."""

    def __init__(self) -> None:
        self._lanes: dict[_Lane, OrderedDict[Ticket, None]] = {}
        self._lane_of: dict[Ticket, _Lane] = {}
        self._counts: dict[str | Route, int] = {}
        self._halve_at = 0.0
        self._bytes = 0
        self._turn = 1

    def __len__(self) -> int:
        return len(self._lane_of)

    @property
    def has_people(self) -> bool:
        return any(not lane.is_crawler for lane in self._lanes)

    def count(self, ticket: Ticket) -> None:
        """Count a request, whether it waits or not."""
        if ticket.since >= self._halve_at or len(self._counts) > COUNTS_MAX:
            self._halve_at = ticket.since + HALF_LIFE_SECONDS
            self._counts = {key: count // 2 for key, count in self._counts.items() if count > 1}
        for key in (ticket.client, ticket.route):
            self._counts[key] = self._counts.get(key, 0) + 1
        ticket.demand = self._counts[ticket.client]

    def _lane_for(self, ticket: Ticket) -> _Lane:
        demand = 1 << self._counts.get(ticket.client, 1).bit_length()
        return _Lane(ticket.is_crawler, demand, ticket.route)

    def add(self, ticket: Ticket) -> None:
        lane = self._lane_for(ticket)
        self._lanes.setdefault(lane, OrderedDict())[ticket] = None
        self._lane_of[ticket] = lane
        self._bytes += ticket.size

    def discard(self, ticket: Ticket) -> bool:
        """Remove a request; return whether it was waiting."""
        lane = self._lane_of.pop(ticket, None)
        if lane is None:
            return False
        self._bytes -= ticket.size
        del self._lanes[lane][ticket]
        if not self._lanes[lane]:
            del self._lanes[lane]
        return True

    def _demote(self, ticket: Ticket) -> bool:
        """Lower the priority of a request if its client has since asked for more."""
        lane = self._lane_for(ticket)
        if ticket.is_crawler or lane.demand <= self._lane_of[ticket].demand:
            return False
        self.discard(ticket)
        self.add(ticket)
        self._lanes[lane].move_to_end(ticket, last=False)
        return True

    def heads(self) -> list[Ticket]:
        """Return the oldest request of each priority."""
        return [next(iter(tickets)) for tickets in self._lanes.values()]

    def choose(self, now: float, may_go: Callable[[Ticket], bool]) -> Ticket | None:
        """Give the next turn to a request whose route and kind of client ``may_go``."""
        while heads := [*filter(may_go, self.heads())]:
            if self._turn % OLDEST_EVERY == 0:
                ticket = min(heads, key=lambda head: (head.is_crawler, head.since))
            else:
                ticket = min(heads, key=lambda head: self._rank(self._lane_of[head]))
            newest = next(reversed(self._lanes[self._lane_of[ticket]]))
            is_contested = newest.client != ticket.client  # a lone batch keeps its order
            if now < ticket.route.lost_at + NEWEST_FIRST_SECONDS:
                ticket = newest
            if not (is_contested and self._demote(ticket)):
                self._turn += 1
                return ticket
        return None

    def excess(self) -> Ticket | None:
        """Return the request with the lowest priority if the queue is over its bounds."""
        if len(self) <= LENGTH_MAX and self._bytes <= BYTES_MAX:
            return None
        return next(reversed(self._lanes[max(self._lanes, key=self._rank)]))

    def _rank(self, lane: _Lane) -> tuple[bool, float]:
        work = self._counts.get(lane.route, 1) * max(lane.route.seconds, FAST_SECONDS)
        return lane.is_crawler, lane.demand * work
