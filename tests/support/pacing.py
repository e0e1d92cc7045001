"""The pace of clients that visit a site in the background of a test."""

from __future__ import annotations

import time
from collections.abc import Iterator
from threading import Event

PAUSE_FACTOR = 15
"""A pause relative to the request before it, so that six clients use less than half a processor."""
PAUSE_SECONDS_MAX = 0.1
"""Shorter than a worker's start, so that no gap between two workers goes unnoticed."""


def paced(end: Event, seconds: float) -> Iterator[None]:
    """Yield for each request until ``end``; pause for ``seconds``, or longer on a busy machine."""
    pause = seconds
    while not end.wait(pause):
        began = time.monotonic()
        yield
        pause = max(seconds, min(PAUSE_FACTOR * (time.monotonic() - began), PAUSE_SECONDS_MAX))
