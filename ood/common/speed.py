"""Speeds up monitoring intervals and probation periods in tests."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from zope.interface import implementer

SPEED = "OOD_WATCH_SPEED"
"""Environment variable for tests: how many times faster problems are found and announced."""
WAIT_SPEED = "OOD_WAIT_SPEED"
"""The same for a command's waits: probation, an app's first start, and its first tables."""


@implementer(IReactorTime)
class _FastClock:
    def __init__(self, clock: IReactorTime, speed: float) -> None:
        self._clock = clock
        self._speed = speed

    def seconds(self) -> float:
        return self._clock.seconds() * self._speed

    def callLater(
        self, delay: float, callable: Callable[..., Any], *args: object, **kwargs: object
    ) -> IDelayedCall:
        return self._clock.callLater(delay / self._speed, callable, *args, **kwargs)

    def getDelayedCalls(self) -> Sequence[IDelayedCall]:
        return self._clock.getDelayedCalls()


def monitoring_clock(clock: IReactorTime) -> IReactorTime:
    """Return the clock for monitoring intervals, which tests can speed up.

    Timeouts of real work need the real clock.
    """
    speed = monitoring_speed()
    return clock if speed == 1 else _FastClock(clock, speed)


def monitoring_speed() -> float:
    """Return how many times faster than real time :func:`monitoring_clock` runs."""
    return float(os.environ.get(SPEED) or 1)


def scaled_wait_seconds(seconds: float) -> float:
    """Return a waiting period, shortened if a test has set ``OOD_WAIT_SPEED``."""
    return seconds / float(os.environ.get(WAIT_SPEED) or 1)
