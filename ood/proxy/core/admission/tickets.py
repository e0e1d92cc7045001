"""What the admission policy knows about a request and its route."""

from __future__ import annotations

from dataclasses import dataclass, field

from ood.proxy.core.admission.backlog import FAST_SECONDS, MEMORY, BacklogDetector

LINGERING_RATIO = 4
"""A route's requests stay open by design if fewer than this many end for each that doesn't."""


@dataclass(eq=False, slots=True)
class Route:
    """The observed behaviour of one route.

    :ivar tickets: its requests that are open or waiting.
    :ivar places: those that count towards the limit.
    :ivar seconds: its recent response time; 0 if unknown.
    :ivar backlogged: whether its own requests have piled up during this overload.
    :ivar unaffected: whether it is known to respond as fast as usual.
    :ivar timely: requests that were answered while they had a place.
    :ivar overdue: requests that lost their place because they stayed open.
    """

    name: str
    detector: BacklogDetector = field(default_factory=BacklogDetector)
    tickets: int = 0
    places: int = 0
    seconds: float = 0.0
    backlogged: bool = False
    unaffected: bool = False
    timely: int = 0
    overdue: int = 0

    @property
    def lingers(self) -> bool:
        return self.overdue * LINGERING_RATIO > self.timely

    @property
    def is_congested(self) -> bool:
        """Whether its requests may be part of an overload."""
        is_fast = 0 < self.seconds < FAST_SECONDS
        return self.backlogged or not (self.unaffected or self.lingers or is_fast)

    def record(self, seconds: float) -> None:
        self.seconds += (seconds - self.seconds) / (MEMORY if self.seconds else 1)


@dataclass(eq=False, slots=True)
class Ticket:
    """One request, from its arrival to the end of its response.

    :ivar client: an address, or a crawler's name.
    :ivar size: bytes that it occupies while it waits.
    :ivar since: when it arrived; once it is sent, when that was.
    :ivar concurrency: places in use once it was sent; 0 if its response says nothing of the limit.
    :ivar is_probe: whether its response measures the baseline.
    """

    route: Route
    client: str
    is_crawler: bool
    size: int
    since: float
    concurrency: int = 0
    is_probe: bool = False
