"""What the admission policy knows about a request and its route."""

from __future__ import annotations

import math
from dataclasses import dataclass, field

from ood.proxy.core.admission.backlog import MEMORY, BacklogDetector


@dataclass(eq=False, slots=True)
class Route:
    """The observed behaviour of one route.

    :ivar tickets: its requests that are open or waiting.
    :ivar places: those that count towards a limit.
    :ivar seconds: its recent response time; 0 if unknown.
    :ivar was_in_line: whether its latest response seems to have waited with those of the whole app.
    :ivar retry_at: when it may have a limit again, after one that didn't help.
    :ivar lost_at: the last time that a request took too long for its client.
    """

    name: str
    detector: BacklogDetector = field(default_factory=BacklogDetector)
    tickets: int = 0
    places: int = 0
    seconds: float = 0.0
    was_in_line: bool = False
    retry_at: float = -math.inf
    lost_at: float = -math.inf

    def shares_backlog(self, now: float) -> bool:
        """Whether its requests are part of a backlog that the app has as a whole."""
        return self.was_in_line and self.detector.is_stuck(now)

    def record(self, seconds: float) -> None:
        self.seconds += (seconds - self.seconds) / (MEMORY if self.seconds else 1)


@dataclass(eq=False, slots=True)
class Ticket:
    """One request, from its arrival to the end of its response.

    :ivar client: an address, or a crawler's name.
    :ivar size: bytes that it occupies while it waits.
    :ivar since: when it arrived; once it is sent, when that was.
    :ivar demand: its client's recent requests when it arrived.
    :ivar concurrency: places in use once it was sent; 0 if its response says nothing of the limit.
    :ivar is_probe: whether its response measures the baseline.
    """

    route: Route
    client: str
    is_crawler: bool
    size: int
    since: float
    demand: int = 0
    concurrency: int = 0
    is_probe: bool = False
