"""Decides when an app is traced."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from ood.model.monitoring.diagnostics import RouteStats

EVENT_LOOP = ""
"""The suspect that stands for a blocked event loop; all others are routes."""
TRACE_SECONDS = 20.0
"""Long enough for a few requests to a route with modest traffic."""
WINDOW_SECONDS = 60.0
"""Period of the statistics that make a route a suspect, or clear it."""
SLOW_MS = 500.0
"""Visitors notice this."""
FREQUENT_MS, FREQUENT_SHARE = 100.0, 0.1
"""Quicker requests matter if together they fill this share of the time."""
REQUESTS_MIN = 2
"""One slow request may have filled a cache, or loaded code."""
STALL_MS = 250.0
"""A delay of the event loop that garbage collection alone rarely causes."""
PAUSE_SECONDS = 15.0
"""The pause after a trace is this long for each trace in the last hour."""
RETRY_SECONDS, RETRY_FACTOR = 30.0, 3
"""Back-off for one suspect: the first trace may have missed its requests."""
EXPLAINED_SECONDS = 600.0
"""Minimum time until a suspect with a known cause is traced again."""
HOUR_SECONDS = 3600.0
SUSPECTS_MAX = 256
"""Suspects whose back-off is remembered: more than an app has slow routes."""


def is_suspect(stats: RouteStats) -> bool:
    """Whether a route's last :data:`WINDOW_SECONDS` are a reason to trace it."""
    is_frequent = stats.seconds >= FREQUENT_SHARE * WINDOW_SECONDS
    return stats.requests >= REQUESTS_MIN and (
        max(stats.p95_ms or 0, 1000 * stats.seconds / stats.requests) >= SLOW_MS
        or (is_frequent and (stats.p50_ms or 0) >= FREQUENT_MS)
    )


def expects_stall(times: Sequence[float], now: float) -> bool:
    """Whether a trace that begins now would include the next stall, if they are periodic."""
    return len(times) > 1 and 2 * times[-1] - times[-2] < now + 0.75 * TRACE_SECONDS


@dataclass
class TraceSchedule:
    """Spaces out the traces of one app."""

    _ended: list[float] = field(default_factory=list)
    _retries: dict[str, tuple[float, float]] = field(default_factory=dict)

    def is_due(self, suspects: Collection[str], now: float) -> bool:
        if self._ended and now < self._ended[-1] + PAUSE_SECONDS * len(self._ended):
            return False
        return any(now >= self._retries.get(suspect, (now, 0))[0] for suspect in suspects)

    def traced(self, suspects: Collection[str], explained: Collection[str], now: float) -> None:
        self._ended = [*(time for time in self._ended if time > now - HOUR_SECONDS), now]
        for suspect in suspects:
            due, pause = self._retries.pop(suspect, (now, 0))
            if now >= due:
                pause = pause * RETRY_FACTOR if now - due < HOUR_SECONDS else 0
            least = EXPLAINED_SECONDS if suspect in explained else RETRY_SECONDS
            pause = min(max(pause, least), HOUR_SECONDS)
            self._retries[suspect] = (now + pause, pause)
        self._retries = dict(list(self._retries.items())[-SUSPECTS_MAX:])

    def reset(self, suspects: Collection[str] | None = None) -> None:
        """End the back-off of some suspects, or of all."""
        for suspect in list(self._retries) if suspects is None else suspects:
            self._retries.pop(suspect, None)
