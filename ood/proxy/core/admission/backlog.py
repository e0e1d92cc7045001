"""Detects that requests are piling up inside an app."""

from __future__ import annotations

from collections import OrderedDict
from itertools import islice

CROWD = 12
"""Open requests below which there is no backlog: twice a browser's connections."""
LATE_FACTOR, LATE_SECONDS = 1.5, 0.03
"""A response is late beyond this multiple of the usual time, plus a margin for scheduling."""
FAST_SECONDS = 0.01
"""Such a response has waited for nothing."""
GROWTH = 1.25
"""Load only explains a late response if this many times the usual requests were open."""
JUMP_FACTOR = 3
"""A response this much slower, and not because of load, sets the usual time at once."""
FRONT_SHARE, FRONT_MAX = 0.15, 64
"""A response is in order if its request was among this share, and number, of the oldest."""
EVIDENCE = 4
"""Late responses in a row that show a backlog. A flood adds to it while more are awaited."""
MEMORY = 8
"""Responses over which the usual values are averaged."""


class BacklogDetector:
    """Looks for responses that come in order, and take longer the more requests are open.

    Long polls end in any order, and a slow third-party API takes as long for few as for many.

    :ivar usual_seconds: the response time without a backlog.
    :ivar samples: the number of responses behind that value, up to :data:`MEMORY`.
    :ivar was_in_line: whether the latest response came in order, and was late because of load.
    """

    def __init__(self) -> None:
        self._open: OrderedDict[object, tuple[int, float]] = OrderedDict()  # position, sent
        self._answered_up_to = 0.0
        self._usual_open = 0.0
        self._evidence = 0
        self.usual_seconds = 0.0
        self.samples = 0
        self.was_in_line = False

    def __contains__(self, request: object) -> bool:
        return request in self._open

    def add(self, request: object, now: float) -> None:
        self._open[request] = len(self._open) + 1, now

    def discard(self, request: object) -> None:
        self._open.pop(request, None)

    def is_late(self, seconds: float) -> bool:
        return self.samples > 0 and seconds > LATE_FACTOR * self.usual_seconds + LATE_SECONDS

    def is_slowed_by_load(self, request: object, seconds: float) -> bool:
        """Whether one response hints at a backlog: it is late, and overtook no other."""
        is_oldest = next(iter(self._open), None) is request
        return (
            is_oldest
            and self.is_late(seconds)
            and self._load_explains(self._open[request][0], seconds)
        )

    def is_stuck(self, now: float) -> bool:
        """Whether twice the usual requests are open, and the oldest is late but not overtaken."""
        if len(self._open) < max(EVIDENCE, 2 * self._usual_open):
            return False
        _, sent = next(iter(self._open.values()))
        return sent >= self._answered_up_to and self.is_late(now - sent)

    def answered(self, request: object, seconds: float) -> bool:
        """Record a response; return whether there is a backlog."""
        crowd, self.was_in_line = len(self._open), False
        front = islice(self._open, min(int(crowd * FRONT_SHARE) + 1, FRONT_MAX))
        in_order = crowd > EVIDENCE and request in front
        position, sent = self._open.pop(request, (0, 0.0))
        self._answered_up_to = max(self._answered_up_to, sent)
        if not position or (crowd >= CROWD and seconds < FAST_SECONDS and self.samples):
            return False
        is_late = self.is_late(seconds)
        if in_order and is_late and self._load_explains(position, seconds):
            self._evidence += 1
            self.was_in_line = True
            return self._evidence >= EVIDENCE and crowd >= CROWD
        self._evidence = 0
        is_rising = in_order and seconds > 1.1 * self.usual_seconds > 0
        if not is_rising or is_late:
            self.samples = min(self.samples + 1, MEMORY)
            self._usual_open += (position - self._usual_open) / self.samples
            if seconds > JUMP_FACTOR * self.usual_seconds:
                self.usual_seconds = seconds
            self.usual_seconds += (seconds - self.usual_seconds) / (2 if is_late else self.samples)
        return False

    def _load_explains(self, position: int, seconds: float) -> bool:
        """A wait in line grows with the line, and no faster."""
        growth = position / self._usual_open
        return growth >= GROWTH and not self.is_late(seconds / growth)
