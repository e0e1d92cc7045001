"""Measures how long the server keeps an app's workers from running."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import psutil

from ood.common.cgroups import WorkerCgroup, read_counters, read_words
from ood.diagnostics.slowness.core.observation import Contention
from ood.system import processes

FAULT_SECONDS_MAX = 0.01
"""The longest that a major page fault is taken to last: a seek of a hard disk."""
FAULT_SECONDS = 0.0005
"""Its time on a cloud disk, for kernels without pressure stall information."""


class ContentionMeter:
    """Compares the kernel's counters with those at its creation."""

    def __init__(self, pids: Collection[int], groups: Collection[WorkerCgroup]) -> None:
        self._pids, self._groups = pids, groups
        self._before = self._counters()

    def read(self) -> Contention:
        now = self._counters()
        grown = now - self._before
        running, faults = grown["running_ns"] / 1e9, grown["faults"]
        stalled = grown["stalled_us"] / 1e6 if "stalled_us" in now else faults * FAULT_SECONDS
        return Contention(
            running=running,
            queued=grown["queued_ns"] / 1e9,
            throttled=grown["throttled_us"] / 1e6,
            stolen=running * grown["stolen_ms"] / max(grown["used_ms"], 1),
            paging=min(stalled, faults * FAULT_SECONDS_MAX),
            faults=faults,
        )

    def _counters(self) -> Counter[str]:
        cpu = psutil.cpu_times()
        used = cpu.user + cpu.nice + cpu.system
        found = Counter(stolen_ms=int(cpu.steal * 1000), used_ms=int(used * 1000))
        for pid in self._pids:
            with suppress(ValueError):  # it has ended, or the kernel doesn't tell
                running, queued, _ = map(int, read_words(Path(f"/proc/{pid}/schedstat")))
                found.update(running_ns=running, queued_ns=queued)
            if process := processes.read(pid):
                found["faults"] += process.major_faults
        for group in self._groups:
            found["throttled_us"] += read_counters(group.path / "cpu.stat")["throttled_usec"]
        if pressure := read_words(Path("/proc/pressure/memory")):
            found["stalled_us"] = int(pressure[4].removeprefix("total="))
        return found
