"""Decides from a worker's readings whether it leaks, and when to collect garbage and to sample.

V8 collects ever more rarely as a heap grows, so a growing worker is asked to. Reading an allocation
profile blocks for a time that grows with the heap, so sampling begins at the first suspicion.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto

from ood.diagnostics.leaks.core.readings import AREAS, Area, Reading
from ood.diagnostics.leaks.core.trend import MB, Leak, Point, Trend

STEP_BYTES = 2 * MB
"""Growth that justifies a collection. It doubles after each one that finds only garbage."""
STEP_BYTES_MAX = 32 * MB
"""Limit of that doubling, which delays the discovery of a leak that begins later."""
GROWN_BYTES = MB
"""Smaller differences between two collections are noise."""
PEAK_SECONDS = 600.0
"""Time for which growth is measured against the highest result, so that ups and downs aren't."""
NATIVE_BYTES_MIN = 256 * MB
"""Less growth of native memory is no leak: malloc keeps much of what has been freed."""
CONNECTION_BYTES = 64 * 1024
"""Memory that an open connection explains, as when WebSocket clients return after a restart."""
COLLECTED_BYTES_PER_SECOND = 10 * MB
"""Spaces requested collections by the heap's size, which keeps them below 4 % of a CPU."""
COLLECTED_BYTES_MAX = 512 * MB
"""A larger heap is left to V8, since even an incremental collection ends with a pause."""
PAUSE_MS_MAX = 180.0
"""Longest expected pause for reading a profile; leaves a margin to 200 ms."""
REPEAT_PAUSE_MS_MAX = 120.0
"""The same at the start of a further run, which is worth less risk."""
HOPELESS_PAUSE_MS = 2 * PAUSE_MS_MAX
"""Sampling ends at this estimate; below it, a collection may still show that it was too high."""
LAST_CHANCE_SHARE = 0.85
"""At this share of that pause, the profile of a mere suspect is read while it still can be."""
PROFILE_BYTES_MIN = 4 * MB
"""Growth that gives enough samples."""
SUSPECT_SECONDS = 45.0
"""Sampling ends after this time without growth, unless there is a leak."""
SAMPLING_SECONDS_MAX = 1800.0
"""Longest run of the sampler."""
PROFILES_MAX, PROFILES_SECONDS = 4, 3600.0
"""Profiles of one process in this time: each pauses it."""


class Action(Enum):
    COLLECT = auto()
    START_SAMPLING = auto()
    STOP_SAMPLING = auto()
    READ_PROFILE = auto()


@dataclass(frozen=True)
class _Sampling:
    """The start of a run of the sampler, and whether the leak was known by then."""

    since: float
    heap: float
    is_confirmed: bool


@dataclass
class _Process:
    """The state that ends with a process.

    :ivar connections: the most that were open at once.
    :ivar peaks: each area's highest recent result, and its time.
    :ivar is_profiled: whether it has had a run of the sampler since its leak was found.
    :ivar profiles: when the latest profiles were read.
    """

    reading: Reading = field(default_factory=Reading)
    connections: int = 0
    step: float = STEP_BYTES
    collected_at: float = -math.inf
    suspected_at: float = -math.inf
    peaks: dict[Area, tuple[float, float]] = field(default_factory=dict)
    sampling: _Sampling | None = None
    is_profiled: bool = False
    profiles: list[float] = field(default_factory=list)


class LeakDetector:
    """Follows the memory of one worker, and of those that replace it."""

    def __init__(self) -> None:
        self._trends = {area: Trend(NATIVE_BYTES_MIN if area == "native" else 0) for area in AREAS}
        self._process = _Process()

    @property
    def reading(self) -> Reading:
        return self._process.reading

    @property
    def leaks(self) -> dict[Area, Leak]:
        return {area: trend.leak for area, trend in self._trends.items() if trend.leak}

    def change_process(self, *, was_full: bool) -> None:
        """Follow a new process.

        :param was_full: whether the last one ended near a limit. Only then does their growth add
            up; otherwise repeated warm-ups would be a leak.
        """
        self._process = _Process(Reading(heap_limit=self.reading.heap_limit))
        for trend in self._trends.values():
            trend.change_process(continues=was_full)

    def update(self, now: float, reading: Reading, requests: int, connections: int) -> list[Action]:
        """Take a reading, and return what the process should do."""
        process = self._process
        before, process.reading = process.reading, reading
        is_new = reading.collections != before.collections
        process.connections = max(process.connections, connections)
        explained = process.connections * CONNECTION_BYTES
        for area, trend in self._trends.items():
            if is_new:
                trend.add(Point(now, requests, reading.live[area] - explained))
            bound = reading.live if is_new else reading.used
            trend.withdraw_if_stopped(Point(now, requests, bound[area] - explained))
        if is_new:
            self._collected(now)
        actions = [Action.COLLECT] if self._needs_collection(now) else []
        if actions and reading.used.heap - reading.live.heap >= process.step:
            process.suspected_at = now
        return [*actions, *self._sample(now, before)]

    def _collected(self, now: float) -> None:
        process, grown = self._process, set[Area]()
        for area in AREAS:
            size = process.reading.live[area]
            peak, time = process.peaks.get(area, (0.0, now))
            if size >= peak + GROWN_BYTES:
                grown.add(area)
            if area in grown or now - time > PEAK_SECONDS:
                process.peaks[area] = (size, now)
        if "heap" in grown and process.collected_at > -math.inf:
            process.suspected_at = now
        process.collected_at = now
        process.step = STEP_BYTES if grown or self.leaks else min(2 * process.step, STEP_BYTES_MAX)

    def _needs_collection(self, now: float) -> bool:
        process, used, live = self._process, self.reading.used, self.reading.live
        return (
            any(used[area] - live[area] >= process.step for area in AREAS)
            and now - process.collected_at >= live.heap / COLLECTED_BYTES_PER_SECOND
            and used.heap <= COLLECTED_BYTES_MAX
        )

    def _sample(self, now: float, before: Reading) -> Iterator[Action]:
        process, reading, leaks = self._process, self.reading, "heap" in self.leaks
        process.is_profiled &= leaks
        process.profiles = [time for time in process.profiles if now - time < PROFILES_SECONDS]
        is_suspect = now - process.suspected_at < SUSPECT_SECONDS
        is_wanted = not process.is_profiled if leaks else is_suspect
        is_affordable = reading.pause_ms <= PAUSE_MS_MAX
        run = process.sampling if reading.sampling else None
        if run is None:
            has_room = reading.pause_ms <= (
                REPEAT_PAUSE_MS_MAX if process.profiles else PAUSE_MS_MAX
            )
            if is_wanted and has_room and len(process.profiles) < PROFILES_MAX:
                process.sampling = _Sampling(now, reading.used.heap, leaks)
                yield Action.START_SAMPLING
            elif reading.sampling:  # from before an upgrade
                yield Action.STOP_SAMPLING
            return
        # Traffic is uneven, so the next reading may rise twice as much as this one.
        next_pause = reading.pause_ms + 2 * (reading.pause_ms - before.pause_ms)
        is_last_chance = next_pause > LAST_CHANCE_SHARE * PAUSE_MS_MAX
        heap = reading.used.heap if is_last_chance else reading.live.heap
        is_late = now - run.since > SAMPLING_SECONDS_MAX
        is_ready = heap - run.heap >= PROFILE_BYTES_MIN or (leaks and is_late)
        if is_affordable and is_ready and (leaks or is_last_chance):
            process.profiles.append(now)
            process.is_profiled = run.is_confirmed
            yield Action.READ_PROFILE
        elif is_late or not is_wanted or reading.pause_ms > HOPELESS_PAUSE_MS:
            process.is_profiled = run.is_confirmed
            yield Action.STOP_SAMPLING
