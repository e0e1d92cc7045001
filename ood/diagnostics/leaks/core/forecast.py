"""Predicts which limit a leaking worker reaches first, and when."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from ood.diagnostics.leaks.core.readings import Area, Reading
from ood.diagnostics.leaks.core.trend import Leak
from ood.text.durations import rough_duration
from ood.text.sizes import format_size

ALERT_SECONDS = 6 * 3600.0
"""An end that is further away needs nobody yet."""
EXTRAPOLATION_MAX = 4.0
"""An alert looks ahead by at most this multiple of the time that the growth has lasted."""
FULL_SHARE = 0.7
"""A worker that ends above this share of a limit has probably reached it since the last reading."""
RESTART_SHARE = 0.7
"""Suggested ``maxMemoryRestart`` as a share of the fatal size: leaves time for the replacement."""
RESTART_GROWTH_BYTES = 512 << 20
"""The suggestion lets a worker grow by at most this much, so that other apps keep their memory."""


@dataclass(frozen=True, kw_only=True)
class Limits:
    """A worker's resident memory and what limits it, in bytes.

    :ivar free: what the server has left for all workers.
    :ivar restart: ``maxMemoryRestart``.
    :ivar kill: ``memoryLimit``.
    """

    rss: float = 0
    free: float = 0
    restart: int | None = None
    kill: int | None = None

    def is_nearly_reached(self, reading: Reading) -> bool:
        lowest = min(filter(None, (self.restart, self.kill, self.rss + self.free)), default=0)
        return self.rss > FULL_SHARE * lowest or reading.used.heap > FULL_SHARE * reading.heap_limit


@dataclass(frozen=True)
class Forecast:
    """The first limit that a worker will reach.

    :ivar restart_bytes: a ``maxMemoryRestart`` that prevents the end; None if one does already.
    :ivar is_near: whether the end is harmful, and close and certain enough for an alert.
    """

    seconds: float
    text: str
    restart_bytes: float | None
    is_near: bool


def is_near(seconds: float, lasted: float) -> bool:
    """Whether an end in ``seconds`` justifies an alert, after growth that has ``lasted``."""
    return seconds <= min(ALERT_SECONDS, EXTRAPOLATION_MAX * lasted)


def forecast(
    leaks: Mapping[Area, Leak], reading: Reading, limits: Limits, app_rate: float
) -> Forecast:
    """Extrapolate a worker's leaks.

    :param app_rate: the bytes per second by which all of the app's workers grow.
    """
    rate = sum(leak.rate for leak in leaks.values())
    ends = [(limits.free / app_rate, "the server runs out of memory", True)]
    if "heap" in leaks:
        event = f"a worker crashes at its heap limit of {format_size(reading.heap_limit)}"
        ends.append(((reading.heap_limit - reading.live.heap) / leaks["heap"].rate, event, True))
    if limits.kill:
        event = f"a worker is killed at its memoryLimit of {format_size(limits.kill)}"
        ends.append(((limits.kill - limits.rss) / rate, event, True))
    if limits.restart:
        event = f"a worker is replaced at its maxMemoryRestart of {format_size(limits.restart)}"
        ends.append(((limits.restart - limits.rss) / rate, event, False))
    seconds, event, is_fatal = min(ends)
    lasted = max(leak.seconds for leak in leaks.values())
    restart = min(RESTART_SHARE * (limits.rss + rate * seconds), limits.rss + RESTART_GROWTH_BYTES)
    return Forecast(
        seconds,
        f"At this rate, {event} in about {rough_duration(seconds)}",
        restart if is_fatal else None,
        is_near=is_fatal and is_near(seconds, lasted),
    )
