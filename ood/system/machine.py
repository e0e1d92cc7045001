"""Measures the free resources available to ood, and how many new workers fit in them.

Limits of control groups are read from cgroup v2 only.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import NamedTuple

from ood.common import cgroups

CGROUPS = Path("/sys/fs/cgroup")
OWN_CGROUP = Path("/proc/self/cgroup")
VMSTAT = Path("/proc/vmstat")

STARTS_PER_CORE = 1
"""Concurrent starts for each CPU: a start keeps one busy, so more would only slow down the
workers that serve.
"""
MEMORY_SHARE = 0.5
"""Share of the free memory for new workers: the rest is for requests, the file cache, and a release
that needs more than the previous one.
"""
WORKER_BYTES_MIN = 64 << 20
"""Minimum memory of a worker: Node alone, with the preload module, uses about 50 MB."""

_OOM_KILLS = re.compile(r"^oom_kill (\d+)$", re.MULTILINE)


@dataclass(frozen=True)
class FreeResources:
    """The CPU cores and free memory that are available to ood's processes."""

    cores: int
    free_bytes: int


@dataclass(frozen=True)
class Headroom:
    """Limits on the temporary extra workers that a rolling restart may run.

    :ivar starting: the maximum number of workers that are starting at once.
    :ivar extra: the maximum number of surplus workers, including old ones that are being stopped.
    """

    starting: int
    extra: int


ONE_MORE = Headroom(starting=1, extra=1)
"""One extra worker is always allowed; otherwise none could be replaced without downtime."""


def headroom(machine: FreeResources, worker_bytes: int) -> Headroom:
    """Return how many additional workers the machine can take.

    :param worker_bytes: current memory use of the app's largest worker.
    """
    each = max(worker_bytes, WORKER_BYTES_MIN)
    return Headroom(
        starting=max(machine.cores * STARTS_PER_CORE, ONE_MORE.starting),
        extra=max(int(machine.free_bytes * MEMORY_SHARE) // each, ONE_MORE.extra),
    )


def free_resources() -> FreeResources:
    """Measure the CPU cores and free memory that are available to ood's processes."""
    return FreeResources(cores(), free_bytes())


def cores() -> int:
    """Return how many CPUs ood's processes can use at once."""
    found = [len(os.sched_getaffinity(0))]
    for group in _groups():
        quota = cgroups.read_words(group / "cpu.max")
        if len(quota) == 2 and quota[0].isdigit():
            found.append(int(quota[0]) // int(quota[1]))
    return max(min(found), 1)


class CpuTicks(NamedTuple):
    """The busy and total time of all CPUs since boot; steal time counts as busy."""

    busy: int
    total: int


def processor_ticks() -> CpuTicks:
    """Read the CPU time since boot from ``/proc/stat``."""
    with open("/proc/stat", "rb") as file:
        user, nice, system, idle, waiting, *others = map(int, file.readline().split()[1:9])
    busy = user + nice + system + sum(others)
    return CpuTicks(busy, busy + idle + waiting)


@cache
def total_bytes() -> int:
    """Return the machine's memory, or the control group's limit if that is lower."""
    return min([_meminfo("MemTotal:"), *(limit for _, limit in _memory_limits())])


def free_bytes() -> int:
    """Return the memory that new processes can use without displacing others."""
    left = [limit - _in_use(group) for group, limit in _memory_limits()]
    return max(min([_meminfo("MemAvailable:"), *left]), 0)


def free_bytes_with_swap() -> int:
    """Return the memory and swap that processes can take before both are exhausted."""
    swap = _meminfo("SwapFree:")
    for group, limit in _memory_limits("memory.swap.max") if swap else ():
        swap = min(swap, limit - (cgroups.read_number(group / "memory.swap.current") or 0))
    return free_bytes() + max(swap, 0)


def _meminfo(name: str) -> int:
    with open("/proc/meminfo", encoding="ascii") as file:
        return next(int(line.split()[1]) << 10 for line in file if line.startswith(name))


def _memory_limits(file: str = "memory.max") -> list[tuple[Path, int]]:
    """Return the control groups that have a limit, and the limit."""
    found = ((group, cgroups.read_number(group / file)) for group in _groups())
    return [(group, limit) for group, limit in found if limit is not None]


def _in_use(group: Path) -> int:
    """Return a group's memory use without the caches, which are reclaimable."""
    stat = cgroups.read_counters(group / "memory.stat")
    cached = stat["inactive_file"] + stat["active_file"] + stat["slab_reclaimable"]
    return (cgroups.read_number(group / "memory.current") or 0) - cached


def _groups() -> list[Path]:
    """Return the directories of the control group of service and workers, and of its parents.

    Empty without cgroup v2.
    """
    with suppress(OSError):
        for line in OWN_CGROUP.read_text("utf-8", "replace").splitlines():
            if line.startswith("0::/"):
                own = CGROUPS / line[4:]
                own = own.parent if own == cgroups.UNIT / cgroups.SERVICE else own
                return [group for group in (own, *own.parents) if group.is_relative_to(CGROUPS)]
    return []


class KernelOomCounter:
    """The kernel's count of processes that it killed for lack of memory.

    :param file: contains the count; by default that of the control group of ood and its workers, or
        else that of the machine.
    """

    def __init__(self, file: Path | None = None) -> None:
        events = [group / "memory.events" for group in _groups()[:1]]
        counting = (path for path in events if _oom_kills(path) is not None)
        self._file = file or next(counting, VMSTAT)
        self._seen = self._before = self._count()

    def _count(self) -> int:
        return _oom_kills(self._file) or 0

    def poll(self) -> None:
        """Read the count; called regularly."""
        self._before, self._seen = self._seen, self._count()

    def has_risen(self) -> bool:
        """Whether a process was killed since the second-to-last check.

        The last check may have come between a worker's death and its detection.
        """
        return self._count() > self._before


def _oom_kills(file: Path) -> int | None:
    try:
        match = _OOM_KILLS.search(file.read_text("ascii", "replace"))
    except OSError:
        return None
    return int(match[1]) if match else None
