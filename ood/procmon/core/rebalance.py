"""Decides which processes of an app should pass clients to others.

A client's connection stays with the process that got it. So the load is uneven after processes were
replaced or added, or when a few clients send most requests; what counts is the number of requests,
not of connections.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

LOOK_SECONDS = 1.0
"""Sampling interval, at which processes report their counts."""
SETTLING_LOOKS = 2
"""Samples to ignore after a change: connections are in transit, and counts are a second old."""
LASTING_LOOKS = 3
"""Consecutive uneven samples required for a move, so that short bursts are ignored."""
FEW_REQUESTS = 300
"""Requests needed in those samples for a decision; with fewer, older samples count too."""
REMEMBERED_LOOKS = 10
"""Maximum number of samples to consider."""
PAUSE_LOOKS_MAX = 60
"""Longest pause between ineffective moves, as when one client sends nearly all requests."""
SAME = 0.75
"""A move was ineffective if at least this fraction of the difference remains."""
UNEVEN = 0.25
"""Difference between two processes, as a fraction of the average, that justifies a move. A move
removes the whole difference, so that small changes don't cause the next one.
"""
NOISE = 4.0
"""The difference must also exceed this many standard deviations of an even random load."""
LIGHTER = 0.9
"""Maximum work of the receiver as a fraction of the donor's, unless it is lightly loaded. A process
that answers fewer requests with as much work is slow, and would only become slower.
"""
IN_FLIGHT_MIN = 3
"""A process with this few requests in flight counts as lightly loaded."""
BUSY_MIN = 0.5
"""Event loop utilization below which a process has spare capacity."""


class Load(NamedTuple):
    """Load of a process.

    :ivar requests: requests per second.
    :ivar in_flight: requests in progress.
    :ivar busy: share of time in which its event loop is busy.
    """

    requests: float
    in_flight: float = 0
    busy: float = 0.0


class Move(NamedTuple):
    """Move connections from one process to another, both by index.

    :ivar share: the fraction of the donor's requests that the connections account for.
    """

    giver: int
    taker: int
    share: float


def moves(loads: Sequence[Load], seconds: int = 1) -> list[Move]:
    """Pair the most loaded process with the least loaded, and so on; each pair becomes even.

    :param loads: averages over ``seconds``.
    """
    order = sorted(range(len(loads)), key=lambda one: loads[one].requests)
    worth = UNEVEN * sum(one.requests for one in loads) / max(len(loads), 1)

    def differ(more: Load, less: Load) -> bool:
        noise = NOISE * math.sqrt((more.requests + less.requests) / seconds)
        return more.requests - less.requests > max(worth, noise)

    found = []
    while len(order) > 1:
        giver = order.pop()
        most = loads[giver]
        if not differ(most, loads[order[0]]):
            break
        taker = next((one for one in order if _may_take(loads[one], most)), None)
        if taker is not None and differ(most, loads[taker]):
            order.remove(taker)
            share = (most.requests - loads[taker].requests) / 2 / most.requests
            found.append(Move(giver, taker, share))
    return found


def _may_take(taker: Load, giver: Load) -> bool:
    return taker.in_flight <= max(LIGHTER * giver.in_flight, IN_FLIGHT_MIN) and (
        taker.busy <= max(LIGHTER * giver.busy, BUSY_MIN)
    )


def _average(loads: Sequence[Load]) -> Load:
    count = len(loads)
    requests, in_flight, busy = map(sum, zip(*loads, strict=True))
    return Load(requests / count, in_flight / count, busy / count)


class Rebalance:
    """Watches the load of a fixed set of processes."""

    def __init__(self) -> None:
        self._seen: deque[Sequence[Load]] = deque(maxlen=REMEMBERED_LOOKS)
        self._settling = SETTLING_LOOKS
        self._uneven = 0
        self._pause = LASTING_LOOKS
        self._difference = math.inf

    def look(self, loads: Sequence[Load]) -> list[Move]:
        """Record the ``loads`` of the last second; return the moves to make now."""
        if self._settling:
            self._settling -= 1
            return []
        self._seen.append(loads)
        found = self._moves()
        self._uneven = self._uneven + 1 if found else 0
        if not found:
            self._pause, self._difference = LASTING_LOOKS, math.inf
        if self._uneven < self._pause:
            return []
        self._moved(loads)
        return found

    def _moves(self) -> list[Move]:
        """Return the moves for the combined recent samples."""
        recent = [*self._seen][-LASTING_LOOKS:]
        requests = sum(load.requests for loads in recent for load in loads)
        if not requests:
            return []
        if requests < FEW_REQUESTS:
            recent = [*self._seen]
        return moves([_average(one) for one in zip(*recent, strict=True)], len(recent))

    def _moved(self, loads: Sequence[Load]) -> None:
        """Reset the samples, and back off while moves have no effect."""
        requests = [one.requests for one in loads]
        difference = (max(requests) - min(requests)) / max(sum(requests), 1)
        in_vain = SAME < difference / self._difference < 1 / SAME
        self._pause = min(2 * self._pause, PAUSE_LOOKS_MAX) if in_vain else LASTING_LOOKS
        self._difference = difference
        self._seen.clear()
        self._settling, self._uneven = SETTLING_LOOKS, 0
