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

SAMPLE_SECONDS = 1.0
"""Sampling interval, at which processes report their counts."""
WARMUP_SAMPLES = 2
"""Samples to ignore after a change: connections are in transit, and counts are a second old."""
UNEVEN_SAMPLES = 3
"""Consecutive uneven samples required for a move, so that short bursts are ignored."""
FEW_REQUESTS = 300
"""Requests needed in those samples for a decision; with fewer, older samples count too."""
SAMPLES_MAX = 10
"""Maximum number of samples to consider."""
PAUSE_SAMPLES_MAX = 60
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


class ProcessLoad(NamedTuple):
    """Load of a process.

    :ivar requests: requests per second.
    :ivar in_flight: requests in progress.
    :ivar busy: share of time in which its event loop is busy.
    """

    requests: float
    in_flight: float = 0
    busy: float = 0.0


class ConnectionMove(NamedTuple):
    """A decision to move client connections from one process to another, both given by index.

    :ivar share: the fraction of the donor's requests that the connections account for.
    """

    source: int
    target: int
    share: float


def plan_moves(loads: Sequence[ProcessLoad], seconds: int = 1) -> list[ConnectionMove]:
    """Plan connection moves that even out load, pairing the busiest processes with the idlest.

    :param loads: averages over ``seconds``.
    """
    order = sorted(range(len(loads)), key=lambda index: loads[index].requests)
    threshold = UNEVEN * sum(load.requests for load in loads) / max(len(loads), 1)

    def differ(more: ProcessLoad, less: ProcessLoad) -> bool:
        noise = NOISE * math.sqrt((more.requests + less.requests) / seconds)
        return more.requests - less.requests > max(threshold, noise)

    found = []
    while len(order) > 1:
        source = order.pop()
        most = loads[source]
        if not differ(most, loads[order[0]]):
            break
        target = next((index for index in order if _may_take(loads[index], most)), None)
        if target is not None and differ(most, loads[target]):
            order.remove(target)
            share = (most.requests - loads[target].requests) / 2 / most.requests
            found.append(ConnectionMove(source, target, share))
    return found


def _may_take(target: ProcessLoad, source: ProcessLoad) -> bool:
    return target.in_flight <= max(LIGHTER * source.in_flight, IN_FLIGHT_MIN) and (
        target.busy <= max(LIGHTER * source.busy, BUSY_MIN)
    )


def _average(loads: Sequence[ProcessLoad]) -> ProcessLoad:
    count = len(loads)
    requests, in_flight, busy = map(sum, zip(*loads, strict=True))
    return ProcessLoad(requests / count, in_flight / count, busy / count)


class RebalancePolicy:
    """Decides from load samples when to move connections between an app's processes."""

    def __init__(self) -> None:
        self._samples: deque[Sequence[ProcessLoad]] = deque(maxlen=SAMPLES_MAX)
        self._warmup = WARMUP_SAMPLES
        self._uneven = 0
        self._pause = UNEVEN_SAMPLES
        self._difference = math.inf

    def observe(self, loads: Sequence[ProcessLoad]) -> list[ConnectionMove]:
        """Record the ``loads`` of the last second; return the moves to make now."""
        if self._warmup:
            self._warmup -= 1
            return []
        self._samples.append(loads)
        found = self._moves()
        self._uneven = self._uneven + 1 if found else 0
        if not found:
            self._pause, self._difference = UNEVEN_SAMPLES, math.inf
        if self._uneven < self._pause:
            return []
        self._moved(loads)
        return found

    def _moves(self) -> list[ConnectionMove]:
        """Return the moves for the combined recent samples."""
        recent = [*self._samples][-UNEVEN_SAMPLES:]
        requests = sum(load.requests for loads in recent for load in loads)
        if not requests:
            return []
        if requests < FEW_REQUESTS:
            recent = [*self._samples]
        return plan_moves([_average(samples) for samples in zip(*recent, strict=True)], len(recent))

    def _moved(self, loads: Sequence[ProcessLoad]) -> None:
        """Reset the samples, and back off while moves have no effect."""
        requests = [load.requests for load in loads]
        difference = (max(requests) - min(requests)) / max(sum(requests), 1)
        ineffective = SAME * self._difference < difference < self._difference / SAME
        self._pause = min(2 * self._pause, PAUSE_SAMPLES_MAX) if ineffective else UNEVEN_SAMPLES
        self._difference = difference
        self._samples.clear()
        self._warmup, self._uneven = WARMUP_SAMPLES, 0
