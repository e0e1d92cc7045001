"""Decides whether a process leaks file descriptors, and when it will run out of them."""

from __future__ import annotations

from ood.diagnostics.leaks.core.forecast import is_near
from ood.diagnostics.leaks.core.trend import WINDOWS, Point, Trend
from ood.text.durations import rough_duration

GROWTH_MIN = 200
"""Steady growth by this many descriptors is a leak: more than connection pools take."""
PER_CONNECTION = 2
"""Descriptors that a visitor's connection explains: its own, and a file or upstream connection."""
FULL_SHARE = 0.9
"""From this share of the limit, a process is reported even if it can't grow any more."""


class DescriptorDetector:
    """Follows the number of one process's open files and sockets."""

    def __init__(self) -> None:
        self._trend = Trend(windows=[(seconds, GROWTH_MIN) for seconds, _ in WINDOWS])
        self.count = self._limit = 0
        self._is_full = self.is_urgent = False

    @property
    def leaks(self) -> bool:
        return self._is_full or self._trend.leak is not None

    def update(self, now: float, count: int, limit: int, requests: int, connections: int) -> None:
        point = Point(now, requests, max(count - PER_CONNECTION * connections, 0))
        self._trend.add(point)
        self._trend.withdraw_if_stopped(point)
        self.count, self._limit = count, limit
        self._is_full = point.size >= FULL_SHARE * limit
        leak = self._trend.leak
        self.is_urgent = self._is_full or bool(
            leak and (self.is_urgent or is_near((limit - count) / leak.rate, leak.seconds))
        )

    def describe(self) -> str:
        """Return the state of a leak, to follow "A worker"."""
        text, leak = f"has {self.count:,} files and sockets open", self._trend.leak
        if leak is None or self._is_full:
            return f"{text}, and requests fail at its limit of {self._limit:,}"
        return (
            f"{text}, and leaks {leak.rate * 3600:,.0f} an hour, so it reaches its limit of "
            f"{self._limit:,} in about {rough_duration((self._limit - self.count) / leak.rate)}"
        )
