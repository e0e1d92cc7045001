"""Limits the cost of a worker's messages, whose number and content the worker controls."""

from __future__ import annotations

from collections.abc import Callable
from time import thread_time

from twisted.internet.interfaces import IReactorTime

from ood.net.fdchannel import ReceiveCallback

WINDOW_SECONDS = 5.0
"""Period over which costs are summed, so that a single burst doesn't count as a flood."""
TIME_SECONDS_MAX = 3.0
"""Processor time in a window; 50,000 requests a second for the access log take 2.5 s."""
BYTES_MAX = 256 << 20
"""Bytes in a window: five times the size of those access log lines."""
DESCRIPTORS_MAX = 65_536
"""Descriptors in a window: a process that drains gives back all idle connections at once."""
DESCRIPTOR_SECONDS = 0.0001
"""Extra time allowed per descriptor, for passing its connection on."""


class MessageCost:
    """Detects floods by adding up the CPU time, bytes and descriptors of a worker's messages."""

    def __init__(self) -> None:
        self._until = 0.0
        self._seconds = 0.0
        self._bytes = 0
        self._descriptors = 0

    def add(self, now: float, *, seconds: float, size: int, descriptors: int) -> str:
        """Add the cost of some messages; return what exceeds its limit, or an empty string."""
        if now >= self._until:
            self._until = now + WINDOW_SECONDS
            self._seconds, self._bytes, self._descriptors = 0.0, 0, 0
        self._seconds += seconds - descriptors * DESCRIPTOR_SECONDS
        self._bytes += size
        self._descriptors += descriptors
        if self._descriptors > DESCRIPTORS_MAX:
            return "too many file descriptors"
        if self._bytes > BYTES_MAX:
            return "too many bytes"
        if self._seconds > TIME_SECONDS_MAX:
            return "messages that take ood too much time"
        return ""


def with_cost_limit(
    received: ReceiveCallback,
    cost: MessageCost,
    clock: IReactorTime,
    exceeded: Callable[[str], None],
) -> ReceiveCallback:
    """Wrap a receive callback so that its CPU time, bytes and descriptors count against a limit.

    :param exceeded: called with the reason when a limit is exceeded.
    """

    def receive(data: bytes, descriptors: list[int]) -> None:
        began, count = thread_time(), len(descriptors)
        received(data, descriptors)
        seconds = thread_time() - began
        excess = cost.add(clock.seconds(), seconds=seconds, size=len(data), descriptors=count)
        if excess:
            exceeded(f"it sends {excess}")

    return receive
