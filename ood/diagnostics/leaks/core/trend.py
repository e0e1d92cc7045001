"""Tells a leak from warm-up, a single step, and a cache that levels off."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

MB = 1 << 20
WINDOWS = (
    (150, 60 * MB),
    (180, 22 * MB),
    (270, 22 * MB),
    (600, 32 * MB),
    (1800, 48 * MB),
    (5400, 64 * MB),
    (21_600, 64 * MB),
    (86_400, 64 * MB),
)
"""Seconds of steady growth, and the bytes that make it a leak: more than compiled code takes."""
SPAN_SHARE_MIN, SPAN_SHARE_MAX = 0.9, 1.5
"""Collections are irregular, so the measured period may differ from a window by these factors."""
PARTS = 4
"""Parts of a window, in each of which the memory must grow."""
STEADY_SHARE = 0.4
"""Each part grows by at least this share of the average rate."""
UNSLOWED_SHARE = 0.7
"""The last part grows by at least this share of the first one's rate; a cache fills ever slower."""
PER_REQUEST_SHARE = 0.8
"""The same for each request in the second half, since rising traffic hides the slowing."""
FALL_SHARE = 0.5
"""Growth is chance if a collection in its window has freed this share of it."""
FALLS_KEPT = 30
"""Collections that freed memory to remember: enough to know the usual ups and downs."""
STOPPED_SHARE = 0.25
"""Growth has stopped if it is below this share of the leak's rate for half of its window."""
QUIET_SECONDS = 6 * 3600.0
"""Time without growth after which a leak is forgotten, even if there were too few requests."""
POINTS_PER_AGE = 8
"""Older points are thinned to gaps of up to their age divided by this: about 100 for a day."""


class Point(NamedTuple):
    """The size of an area of memory after a garbage collection.

    :ivar requests: the number served so far.
    """

    seconds: float
    requests: float
    size: float

    def minus(self, other: Point) -> Point:
        return Point(*(own - theirs for own, theirs in zip(self, other, strict=True)))


@dataclass(frozen=True)
class Leak:
    """Steady growth.

    :ivar window: the time, requests and growth by which it was last confirmed.
    :ivar latest: the last point that showed it going on.
    """

    first: Point
    window: Point
    latest: Point

    @property
    def rate(self) -> float:
        """Bytes per second."""
        return self.window.size / self.window.seconds

    @property
    def seconds(self) -> float:
        return self.latest.seconds - self.first.seconds


class Trend:
    """Follows one area of a worker's memory, or its descriptors.

    :param bytes_min: less growth is never a leak.
    """

    def __init__(self, bytes_min: float = 0, windows: Sequence[tuple[int, int]] = WINDOWS) -> None:
        self._bytes_min, self._windows = bytes_min, windows
        self._points: list[Point] = []
        self._falls = deque[tuple[float, float]](maxlen=FALLS_KEPT)
        self._offset: Point | None = None
        self.leak: Leak | None = None

    def change_process(self, *, continues: bool) -> None:
        """Take the next point to be where the last one was. A known leak stays.

        :param continues: whether the growth of both processes adds up.
        """
        self._offset = None
        if not continues:
            del self._points[:-1]

    def add(self, point: Point) -> None:
        """Record the result of a garbage collection."""
        if self._offset is None:
            self._offset = point.minus(self._points.pop() if self._points else point)
        point = point.minus(self._offset)
        self._append(point)
        leak = self.leak
        if start := self._steady_since():
            first = min(start, leak.first) if leak else start
            self.leak = Leak(first, point.minus(start), point)
        elif leak and _goes_on(leak, point):
            self.leak = replace(leak, latest=point)

    def withdraw_if_stopped(self, bound: Point) -> None:
        """End a leak whose memory was freed, or has stopped growing although requests go on.

        :param bound: the present, with a size that may include garbage.
        """
        if self.leak is None or self._offset is None:
            return
        leak, bound = self.leak, bound.minus(self._offset)
        since, window = bound.minus(leak.latest), leak.window
        was_used = since.requests >= window.requests / 2 or since.seconds >= QUIET_SECONDS
        has_stopped = was_used and since.seconds >= window.seconds / 2 and not _goes_on(leak, bound)
        if has_stopped or bound.size < (leak.first.size + leak.latest.size) / 2:
            self.leak = None
            del self._points[:-1]

    def _append(self, point: Point) -> None:
        """Add a point. Earlier ones are lowered to it, since freed memory hadn't leaked."""
        if self._points and point.size < self._points[-1].size:
            self._falls.append((point.seconds, self._points[-1].size - point.size))
        kept: list[Point] = []
        for old, following in pairwise([*self._points, point]):
            age = point.seconds - old.seconds
            is_needed = not kept or following.seconds - kept[-1].seconds > age / POINTS_PER_AGE
            if is_needed and age <= self._windows[-1][0] * SPAN_SHARE_MAX:
                kept.append(old._replace(size=point.size) if old.size > point.size else old)
        self._points = [*kept, point]

    def _steady_since(self) -> Point | None:
        """Return the start of the shortest window in which growth follows the time or requests."""
        last = self._points[-1]
        for seconds, least in self._windows:
            start = _nearest(self._points, _seconds, last.seconds - seconds)
            fits = SPAN_SHARE_MIN <= (last.seconds - start.seconds) / seconds <= SPAN_SHARE_MAX
            noise = (size / FALL_SHARE for time, size in self._falls if time > start.seconds)
            if fits and last.size - start.size >= max(least, self._bytes_min, *noise):
                points = self._points[self._points.index(start) :]
                follows_time = _is_steady(points, _seconds) and not _slows_per_request(points)
                if follows_time or _is_steady(points, _requests):
                    return start
        return None


def _goes_on(leak: Leak, point: Point) -> bool:
    return point.size - leak.latest.size >= STOPPED_SHARE * leak.window.size / 2


def _seconds(point: Point) -> float:
    return point.seconds


def _requests(point: Point) -> float:
    return point.requests


def _nearest(points: Sequence[Point], axis: Callable[[Point], float], value: float) -> Point:
    return min(points, key=lambda point: abs(axis(point) - value))


def _slows_per_request(points: Sequence[Point]) -> bool:
    middle = _nearest(points, _seconds, (points[0].seconds + points[-1].seconds) / 2)
    early, late = middle.minus(points[0]), points[-1].minus(middle)
    return late.size * early.requests < PER_REQUEST_SHARE * early.size * late.requests


def _is_steady(points: Sequence[Point], axis: Callable[[Point], float]) -> bool:
    first, whole = points[0], points[-1].minus(points[0])
    marks = (axis(first) + axis(whole) * part / PARTS for part in range(1, PARTS))
    bounds = (first, *(_nearest(points, axis, mark) for mark in marks), points[-1])
    parts = [after.minus(before) for before, after in pairwise(bounds)]
    if any(axis(part) <= 0 for part in parts):
        return False
    rates, average = [part.size / axis(part) for part in parts], whole.size / axis(whole)
    is_unslowed = rates[-1] >= UNSLOWED_SHARE * max(rates[0], average)
    return is_unslowed and min(rates) >= STEADY_SHARE * average
