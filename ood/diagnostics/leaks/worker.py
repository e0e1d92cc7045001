"""Reads one worker's memory, and carries out what its detector decides."""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import suppress

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common.clock import to_rfc3339, wall_time
from ood.diagnostics.leaks.allocations import AllocationProfile, main_allocators
from ood.diagnostics.leaks.core.detector import GROWN_BYTES, PAUSE_MS_MAX, Action, LeakDetector
from ood.diagnostics.leaks.core.forecast import Limits
from ood.diagnostics.leaks.core.readings import Reading
from ood.diagnostics.locations import LocationResolver
from ood.diagnostics.workers import NodeProcess, NoReplyError, ask
from ood.model.monitoring.diagnostics import DiagnosisEvidence

ACTIVE_SECONDS = 30.0
"""Readings go on for this long after a request or growth, to see a requested collection."""
RETRY_SECONDS, RETRY_SECONDS_MAX = 5.0, 600.0
"""The pause after a missing reply doubles up to a limit: an older preload module never replies."""
PROFILE_LEAD_SECONDS = 180.0
"""A profile may precede the steady growth by this much; an older one shows something else."""


class _Measure(msgspec.Struct, tag="heap.measure"):
    pass


class _Collect(msgspec.Struct, tag="heap.collect"):
    pass


class _StartSampling(msgspec.Struct, tag="heap.startSampling"):
    pass


class _StopSampling(msgspec.Struct, tag="heap.stopSampling"):
    pass


class _Stop(msgspec.Struct, tag="heap.stop"):
    pass


class _Allocations(msgspec.Struct, tag="heap.allocations", rename="camel"):
    pause_ms: float


_REQUESTS = {
    Action.COLLECT: _Collect(),
    Action.START_SAMPLING: _StartSampling(),
    Action.STOP_SAMPLING: _StopSampling(),
}


class WorkerMemory:
    """The memory of a Node process, and of its successors in the same release.

    :ivar seen_at: when it last had a process.
    :ivar time: when a leak was last seen to grow, RFC 3339 in UTC.
    """

    def __init__(
        self, clock: IReactorTime, locations: LocationResolver, app: str, process: NodeProcess
    ) -> None:
        self._now, self._locations, self._app = clock.seconds, locations, app
        self._process = process
        self._requests, self._rss = 0, process.endpoint.stats.rss
        self._active_at = self._profiled_at = self._next_at = -math.inf
        self._retry_seconds = RETRY_SECONDS
        self._allocators: Sequence[DiagnosisEvidence] = ()
        self.detector = LeakDetector()
        self.limits = Limits()
        self.seen_at = self._now()
        self.time = ""

    @property
    def allocators(self) -> Sequence[DiagnosisEvidence]:
        """The functions that allocate what leaks in the heap."""
        return self._allocators if "heap" in self.detector.leaks else ()

    def follow(self, process: NodeProcess) -> bool:
        """Note the current process, and return whether a reading is due. An idle one gets none."""
        now = self.seen_at = self._now()
        stats, detector = process.endpoint.stats, self.detector
        if self._next_at == math.inf:
            return False
        if process.pid != self._process.pid:
            detector.change_process(was_full=self.limits.is_nearly_reached(detector.reading))
            self._next_at = now
        self._process = process
        self._rss = min(self._rss or stats.rss, stats.rss)
        if stats.requests != self._requests or stats.rss - self._rss >= GROWN_BYTES:
            self._requests, self._rss, self._active_at = stats.requests, stats.rss, now
        is_active = now - self._active_at <= ACTIVE_SECONDS
        is_watched = bool(detector.leaks) or detector.reading.sampling
        return now >= self._next_at and (is_active or is_watched)

    async def read(self, limits: Limits) -> None:
        self._next_at, pause = math.inf, self._retry_seconds
        self.limits = limits
        try:
            await self._read(self._process)
            pause = 0.0
        except NoReplyError:
            pass
        finally:
            self._next_at = self._now() + pause
            self._retry_seconds = min(2 * pause, RETRY_SECONDS_MAX) or RETRY_SECONDS

    async def stop(self) -> None:
        """End all measuring in the process."""
        with suppress(NoReplyError):
            await ask(self._process, _Stop(), type(None))

    async def _read(self, process: NodeProcess) -> None:
        reading = await ask(process, _Measure(), Reading)
        now, stats, before = self._now(), process.endpoint.stats, self.detector.leaks
        actions = self.detector.update(now, reading, stats.requests, stats.connections)
        leaks = self.detector.leaks
        if leaks != before:
            self.time = to_rfc3339(wall_time())
        found = None if "heap" in before else leaks.get("heap")
        if found and now - self._profiled_at > found.seconds + PROFILE_LEAD_SECONDS:
            self._allocators = ()
        for action in actions:
            if action is Action.READ_PROFILE:
                await self._read_profile(process)
            else:
                await ask(process, _REQUESTS[action], type(None))

    async def _read_profile(self, process: NodeProcess) -> None:
        profile = await ask(process, _Allocations(PAUSE_MS_MAX), AllocationProfile)
        stacks = [stack.frames for stack in profile.stacks]
        resolved = await self._locations.resolve(self._app, process.release, stacks)
        if allocators := main_allocators(profile, resolved):
            self._allocators, self._profiled_at = allocators, self._now()
