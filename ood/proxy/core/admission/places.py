"""The requests that count towards one concurrency limit."""

from __future__ import annotations

import math

from ood.proxy.core.admission.backlog import FAST_SECONDS, MEMORY
from ood.proxy.core.admission.limit import AdaptiveLimit
from ood.proxy.core.admission.tickets import Ticket

LEASE_SECONDS_MIN, LEASE_FACTOR = 1.0, 3
"""A request counts towards an automatic limit this long, or this multiple of the response time."""
GUESSED_SECONDS_MAX = 5.0
"""The longest response time that is assumed because requests remain unanswered."""
HELPS_SHARE = 0.8
"""Holding people's requests has to cut the response time to this share."""
QUICK_SECONDS = 0.25
"""With faster responses, a needless limit outgrows the demand before anyone notices."""
RATE_MAX = 2000
"""Responses a second beyond which the queue's own work would cost throughput."""
MODEST_SHARE = 0.125
"""A client with this share of the others' requests, or less, isn't the cause of their backlog."""


class _Trial:
    """How a route did with its backlog, against which a new limit is judged."""

    def __init__(self, since: float, seconds: float) -> None:
        self._since = since
        self.answers = 0
        self.seconds = seconds
        self.rate = 0.0

    def record(self, now: float, seconds: float) -> None:
        self.answers += 1
        self.seconds += (seconds - self.seconds) / min(self.answers + 1, MEMORY)
        self.rate = max(self.rate, self.answers / max(now - self._since, FAST_SECONDS))


class Places:
    """The places of one route, of the crawlers, or of an app with a fixed limit.

    :ivar limit: finds their number, unless that is fixed.
    :ivar backlog: the requests with a place that were sent before the limit began.
    :ivar seconds: the recent response time.
    :ivar waited_at: the last time that the limit was needed.
    """

    def __init__(self, processes: int, now: float = -math.inf) -> None:
        self.limit = AdaptiveLimit(processes)
        self.taken: set[Ticket] = set()
        self.backlog: set[Ticket] = set()
        self.seconds = 0.0
        self.waited_at = now
        self.trial: _Trial | None = None
        self._demand = 0

    @property
    def lease_seconds(self) -> float:
        return max(LEASE_SECONDS_MIN, LEASE_FACTOR * self.seconds)

    def begin_trial(self, now: float, seconds: float) -> None:
        self.trial, self.seconds = _Trial(now - seconds, seconds), seconds

    def backlog_grew(self, seconds: float) -> None:
        if self.trial is not None:
            self.trial.seconds = max(self.trial.seconds, seconds)
            self.seconds = max(self.seconds, seconds)

    def has_room(self, now: float) -> bool:
        return len(self.taken) < self.limit.places(now)

    def is_bystander(self, ticket: Ticket) -> bool:
        """Whether a person has asked for far less than the clients that have the places."""
        demand = ticket.demand * len(self.taken)
        return not ticket.is_crawler and 0 < demand <= MODEST_SHARE * self._demand

    def take(self, ticket: Ticket) -> None:
        self.taken.add(ticket)
        self._demand += ticket.demand
        ticket.route.places += 1

    def vacate(self, ticket: Ticket) -> None:
        self.taken.remove(ticket)
        self.backlog.discard(ticket)
        self._demand -= ticket.demand
        ticket.route.places -= 1

    def expect(self, seconds: float) -> None:
        """Lengthen the leases, or a flood of very slow requests would leak through them."""
        self.seconds = max(self.seconds, min(seconds, GUESSED_SECONDS_MAX))

    def record(self, seconds: float) -> None:
        self.seconds += (seconds - self.seconds) / (MEMORY if self.seconds else 1)

    def measure(self, ticket: Ticket, now: float, *, is_alone: bool) -> bool:
        """Adjust the limit to a response; return False if it has proved useless.

        :param is_alone: whether no other route is overloaded, which might keep responses slow.
        """
        limit, trial, seconds = self.limit, self.trial, now - ticket.since
        self.record(seconds)
        if not ticket.concurrency:
            if trial is not None:
                trial.record(now, seconds)
            return True
        limit.record(seconds, ticket.concurrency, is_probe=ticket.is_probe)
        if trial is None or not limit.is_measured:
            return ticket.concurrency <= RATE_MAX * max(limit.target, self.seconds)
        self.trial = None
        limit.value = max(limit.value, trial.rate * limit.target)  # Little's law
        return not is_alone or limit.baseline <= max(HELPS_SHARE * trial.seconds, QUICK_SECONDS)
