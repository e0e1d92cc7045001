"""Limits the cost of a worker's messages, by reading them more slowly.

Visitors decide how much a correct worker has to report, so a flood is no reason to end it.
"""

from __future__ import annotations

from collections.abc import Callable
from time import thread_time

from twisted.internet.interfaces import IReactorTime

from ood.net.fdchannel import ReceiveCallback

BURST_SECONDS = 2.0
"""A worker may use the allowance of this much time at once."""
TIME_SHARE_MAX = 0.6
"""Share of processor time; 50,000 requests a second for the access log take 0.5."""
BYTES_PER_SECOND_MAX = 50 << 20
"""Five times the size of those access log lines."""
DESCRIPTORS_PER_SECOND_MAX = 16_384
"""A process that drains gives back all idle connections at once."""


class MessageCost:
    """A leaky bucket for the CPU time, bytes and descriptors of a worker's messages."""

    def __init__(self) -> None:
        self._spent_until = 0.0

    def add(self, now: float, *, seconds: float, size: int, descriptors: int) -> float:
        """Add the cost of some messages; return the seconds to wait before reading more."""
        self._spent_until = max(self._spent_until, now) + max(
            seconds / TIME_SHARE_MAX,
            size / BYTES_PER_SECOND_MAX,
            descriptors / DESCRIPTORS_PER_SECOND_MAX,
        )
        return max(self._spent_until - now - BURST_SECONDS, 0.0)


def with_cost_limit(
    received: ReceiveCallback,
    cost: MessageCost,
    clock: IReactorTime,
    pause: Callable[[float], None],
) -> ReceiveCallback:
    """Wrap a receive callback so that its CPU time, bytes and descriptors count against a limit.

    :param pause: called with the seconds for which nothing should be read.
    """

    def receive(data: bytes, descriptors: list[int]) -> None:
        began, count = thread_time(), len(descriptors)
        received(data, descriptors)
        seconds = thread_time() - began
        delay = cost.add(clock.seconds(), seconds=seconds, size=len(data), descriptors=count)
        if delay:
            pause(delay)

    return receive
