"""Chooses the requests that a proxy process reports, so that heavy traffic costs no more."""

from __future__ import annotations

from random import random
from typing import Final

SAMPLES_PER_SECOND: Final = 200.0
"""Sustained rate of each budget; the service needs a few milliseconds for these."""
BURST_SECONDS: Final = 10.0
"""A budget can be spent this far ahead before any request is skipped."""
HALVINGS_PER_SECOND: Final = 4.0
"""Beyond that, each second of debt halves a request's chance this many times."""
SLOW_SAMPLE_SECONDS: Final = 0.25
"""Slower requests have their own budget."""


class _Budget:
    def __init__(self) -> None:
        self._spent_until = 0.0

    def weight(self, now: float) -> int:
        debt = self._spent_until - now - BURST_SECONDS
        weight = 1 << int(debt * HALVINGS_PER_SECOND) if debt > 0 else 1
        if weight > 1 and random() * weight >= 1:  # noqa: S311 - statistics
            return 0
        self._spent_until = max(self._spent_until, now) + 1 / SAMPLES_PER_SECOND
        return weight


class Sampler:
    """Takes every request at modest rates, and a random sample beyond.

    Failed and slow requests have separate budgets, so they stay exact while they are rare.
    """

    def __init__(self) -> None:
        self._failed = _Budget()
        self._slow = _Budget()
        self._ordinary = _Budget()

    def weight(self, now: float, status: int, seconds: float) -> int:
        """Return the inverse of the chance with which a request was chosen; 0 to skip it."""
        if status >= 500:
            return self._failed.weight(now)
        return (self._slow if seconds >= SLOW_SAMPLE_SECONDS else self._ordinary).weight(now)
