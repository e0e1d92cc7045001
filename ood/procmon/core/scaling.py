"""Decides how many workers each app has within its range.

An app's code runs in one event loop for each worker. What counts is how busy these are: a loop that
is always busy lets requests wait, and one that waits for a database could take more. Processor use
would also count garbage collection and other threads, and says nothing about requests.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

SAMPLE_SECONDS = 1.0
"""Sampling interval, at which processes report their load."""
FULL = 0.8
"""Utilization at which requests start to queue noticeably."""
HALF = 0.5
"""Utilization that justifies scaling up if requests are waiting, and that the remaining workers
may reach after scaling down. Between this and :data:`FULL` the number is stable.
"""
FULL_SAMPLES = 2
"""Consecutive overloaded samples before scaling up."""
CALM_SAMPLES = 120
"""Consecutive quiet samples before removing a worker: traffic comes in waves."""
SCARCE_SAMPLES = 10
"""Replaces :data:`CALM_SAMPLES` while another app lacks memory for a worker."""
CORES_MIN = 0.3
"""Idle processor capacity required to add a worker."""
MEMORY_SHARE = 0.5
"""Share of the free memory for new workers: requests need some, too."""


class AppLoad(NamedTuple):
    """Load of an app in the last second.

    :ivar workers: the desired number of workers, all of them running.
    :ivar loops: event loops: more than workers if the app has a cluster of its own.
    :ivar busy: sum of their utilizations.
    :ivar waiting: queued requests, and connections that no worker has taken yet.
    :ivar worker_bytes: memory of the largest worker.
    """

    name: str
    workers: int
    least: int
    most: int
    loops: int
    busy: float
    waiting: int = 0
    worker_bytes: int = 0

    @property
    def utilization(self) -> float:
        return self.busy / max(self.loops, 1)

    @property
    def is_full(self) -> bool:
        return self.utilization >= FULL or (self.waiting > 0 and self.utilization >= HALF)

    @property
    def is_calm(self) -> bool:
        """Whether the app could do with one worker fewer."""
        rest = self.workers - 1
        return not self.waiting and self.utilization * self.workers <= HALF * rest


class ScalingDecision(NamedTuple):
    """The autoscaler's decision to give an app a new number of workers."""

    name: str
    workers: int
    reason: str


class ScalingPolicy:
    """Decides from load samples when to add or remove workers, within free CPU and memory."""

    def __init__(self) -> None:
        self._full: dict[str, int] = {}
        self._calm: dict[str, int] = {}

    def observe(
        self, loads: Sequence[AppLoad], cores: int, free_bytes: int
    ) -> list[ScalingDecision]:
        """Record the ``loads`` of the last second; return the changes to make now.

        :param loads: the loads of all apps; an app that can't be scaled has equal limits.
        :param free_bytes: unused memory.
        """
        full, calm = self._full, self._calm
        self._full = {load.name: full.get(load.name, 0) + 1 for load in loads if load.is_full}
        self._calm = {load.name: calm.get(load.name, 0) + 1 for load in loads if load.is_calm}
        found = [*self._scale_up(loads, cores, int(free_bytes * MEMORY_SHARE))]
        starved = {load.name for load in loads if self._wants(load)} - {
            change.name for change in found
        }
        found += self._scale_down(loads, starved)
        for change in found:
            self._full.pop(change.name, None)
            self._calm.pop(change.name, None)
        return found

    def _wants(self, load: AppLoad) -> bool:
        return load.workers < load.most and self._full.get(load.name, 0) >= FULL_SAMPLES

    def _scale_up(
        self, loads: Sequence[AppLoad], cores: int, room: int
    ) -> Iterator[ScalingDecision]:
        """Allocate free resources to overloaded apps, busiest first, at most doubling each."""
        unused = cores - sum(load.busy for load in loads)
        wanting = [load for load in loads if self._wants(load)]
        for load in sorted(
            wanting, key=lambda load: (load.utilization, load.waiting), reverse=True
        ):
            allowed = math.ceil(unused) if unused >= CORES_MIN else 0
            fitting = room // max(load.worker_bytes, 1)
            most = min(load.most, cores)  # a loop can't use more than one processor
            more = min(load.workers, most - load.workers, allowed, fitting)
            if more > 0:
                unused -= more
                room -= more * load.worker_bytes
                yield ScalingDecision(load.name, load.workers + more, _reason(load))

    def _scale_down(
        self, loads: Sequence[AppLoad], starved: Collection[str]
    ) -> Iterator[ScalingDecision]:
        enough = SCARCE_SAMPLES if starved else CALM_SAMPLES
        for load in loads:
            if load.workers > max(load.least, 1) and self._calm.get(load.name, 0) >= enough:
                yield ScalingDecision(load.name, load.workers - 1, _reason(load))


def _reason(load: AppLoad) -> str:
    text = f"the workers were busy {load.utilization:.0%} of the time"
    return f"{text}, and {load.waiting} requests waited" if load.waiting else text
