"""Control groups: each worker has one, which sets its limits and confines its children.

systemd delegates the group of ood's own unit. Anywhere else, and with cgroup v1, there are none.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

UNIT = Path("/sys/fs/cgroup/system.slice/ood.service")
"""The group of ood's unit."""
SERVICE = "service"
"""Name of ood's own control group: a group with processes can't limit its subgroups."""
CONTROLLERS = ("cpu", "memory")
"""Controllers that limit processes; only enabled once an app has a limit, or is sandboxed."""
APP_WEIGHT = 100
"""An app's share of busy processors, which its workers divide; the kernel's default for a group."""
BUILDS = "builds"
"""Name of the group of all builds."""
BUILDS_WEIGHT = 10
"""Their share: a tenth of an app's, as their niceness gives them without groups."""
PERIOD_MICROSECONDS = 100_000
"""Accounting period for processor time; the kernel's default."""

_PROC_CGROUP = Path("/proc/self/cgroup")


@dataclass(frozen=True)
class WorkerCgroup:
    """The control group of one worker, which may not exist."""

    path: Path

    def members(self) -> list[int]:
        return _members(self.path)

    def make(self, memory_bytes: int | None = None, processors: float | None = None) -> None:
        """Create the group, with limits that apply to all its processes together.

        :raises OSError: that failed.
        """
        self.path.mkdir(exist_ok=True)
        if memory_bytes is None and processors is None:
            return
        _enable_controllers()
        (self.path / "memory.max").write_text(str(memory_bytes or "max"), "ascii")
        with suppress(OSError):  # the kernel doesn't account for swap
            (self.path / "memory.swap.max").write_text(str(memory_bytes or "max"), "ascii")
        quota = "max" if processors is None else round(processors * PERIOD_MICROSECONDS)
        (self.path / "cpu.max").write_text(f"{quota} {PERIOD_MICROSECONDS}", "ascii")

    def held_bytes(self) -> int:
        """Return the group's use of memory and swap, without the page cache."""
        stat = read_counters(self.path / "memory.stat")
        swapped = read_number(self.path / "memory.swap.current") or 0
        return stat["anon"] + stat["shmem"] + swapped - stat["swapcached"]

    def had_oom_kill(self) -> bool:
        """Whether the group's own limit has ever invoked the OOM killer."""
        return read_counters(self.path / "memory.events")["oom"] > 0

    def set_cpu_weight(self, weight: int) -> None:
        """Set the group's share of the processors, for times when they are all busy."""
        with suppress(OSError):  # the unit doesn't have the controller
            _enable_controllers()
            (self.path / "cpu.weight").write_text(str(max(weight, 1)), "ascii")

    def add_process(self, pid: int) -> None:
        """Move a process, and thereby its future children, into the group."""
        with suppress(OSError):  # the process has exited, or there is no group
            _move(pid, self.path)

    def remove(self) -> None:
        """Remove the group, unless it still has processes."""
        with suppress(OSError):
            self.path.rmdir()


def enter_service_cgroup() -> None:
    """Move the service, and any processes left by an earlier one, into its own subgroup.

    Call this before starting processes.
    """
    if not _delegated():
        return
    with suppress(OSError):  # the unit's groups are read-only, as in older versions
        (UNIT / SERVICE).mkdir(exist_ok=True)
        for pid in _members(UNIT):
            with suppress(ProcessLookupError):
                _move(pid, UNIT / SERVICE)


def worker_cgroup(app: str, token: str) -> WorkerCgroup | None:
    """Return the cgroup of a worker; None if ood can't use cgroups here.

    :param token: the worker's secret, which the group's name doesn't reveal.
    """
    if not (UNIT / SERVICE).exists() or not _delegated():
        return None
    return WorkerCgroup(UNIT / f"{app}-{hashlib.sha256(token.encode()).hexdigest()[:12]}")


def builds_cgroup() -> WorkerCgroup | None:
    """Return the cgroup of all builds; None if ood can't use cgroups here."""
    if not (UNIT / SERVICE).exists() or not _delegated():
        return None
    group = WorkerCgroup(UNIT / BUILDS)
    with suppress(OSError):
        group.make()
        if has_cpu_controller():
            group.set_cpu_weight(BUILDS_WEIGHT)
    return group


def has_cpu_controller() -> bool:
    """Whether the cgroup CPU controller is enabled for the groups below ood's systemd unit."""
    with suppress(OSError):
        return (
            _delegated() and "cpu" in (UNIT / "cgroup.subtree_control").read_text("ascii").split()
        )
    return False


def stray_processes(known: Collection[WorkerCgroup]) -> Iterator[tuple[str, int]]:
    """Yield the app and pid of each process in a worker cgroup that isn't in ``known``."""
    if not _delegated():
        return
    for path in UNIT.glob("*-*/"):
        if WorkerCgroup(path) not in known:
            for pid in _members(path):
                yield path.name.rpartition("-")[0], pid


def read_words(file: Path) -> list[str]:
    """Return the words in a cgroup file; none if it doesn't exist."""
    try:
        return file.read_text("ascii", "replace").split()
    except OSError:
        return []


def read_number(file: Path) -> int | None:
    """Return the number in a cgroup file; None for ``max``, or if it doesn't exist."""
    return next((int(word) for word in read_words(file) if word.isdigit()), None)


def read_counters(file: Path) -> Counter[str]:
    """Return the values in a cgroup file with a name and a number on each line."""
    found = read_words(file)
    return Counter(dict(zip(found[::2], map(int, found[1::2]), strict=False)))


def _enable_controllers() -> None:
    wanted = " ".join(f"+{name}" for name in CONTROLLERS)
    (UNIT / "cgroup.subtree_control").write_text(wanted, "ascii")


def _delegated() -> bool:
    """Whether this process belongs to ood's unit."""
    with suppress(OSError):
        for line in _PROC_CGROUP.read_text("utf-8", "replace").splitlines():
            path = Path("/sys/fs/cgroup", line.removeprefix("0::/"))
            if line.startswith("0::/") and UNIT in (path, path.parent):
                return True
    return False


def _members(group: Path) -> list[int]:
    return [int(pid) for pid in read_words(group / "cgroup.procs")]


def _move(pid: int, group: Path) -> None:
    (group / "cgroup.procs").write_text(str(pid), "ascii")
