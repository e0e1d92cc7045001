"""Adds up the CPU time of apps' processes, including those that have ended.

The kernel adds the time of a child to the parent that waits for it. So it is enough to read the
living processes now and then, and each of ood's own children just before it is reaped.
"""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from twisted.internet.process import reapProcessHandlers

from ood.system import processes
from ood.system.processes import Process, ProcessGraph

UNCLAIMED_MAX = 4096
"""Names whose time is kept until they take it. An app whose first build fails never does."""


@dataclass
class _Family:
    """A child of ood, with its descendants.

    :ivar members: as they were last read.
    :ivar used: their CPU time. It falls briefly when a child has ended, but isn't waited for yet.
    :ivar counted: the part that has been added to the app's.
    """

    app: str
    root: Process
    members: Mapping[int, Process] = field(default_factory=dict)
    used: float = 0.0
    counted: float = 0.0

    def update(self, graph: ProcessGraph) -> None:
        table, before = graph.table, self.members
        known = (self.root, *before.values())
        alive = [one.pid for one in known if _is_same(one, table.get(one.pid))]
        found = {one.pid: one for one in graph.family(alive)}
        if self.root.pid in alive:
            found[self.root.pid] = table[self.root.pid]  # even as a zombie
        self.used += sum(map(_seconds, found.values()))
        for old in before.values():
            if _is_same(old, found.get(old.pid)) or _is_inherited(old, before, found):
                self.used -= _seconds(old)
        self.members = found


def _seconds(process: Process) -> float:
    return process.cpu_seconds + process.reaped_cpu_seconds


def _is_same(old: Process, new: Process | None) -> bool:
    return new is not None and new.started == old.started


def _is_inherited(
    ended: Process, before: Mapping[int, Process], now: Mapping[int, Process]
) -> bool:
    """Whether the time of a process that has ended passes to one that is still there."""
    for _ in range(processes.DEPTH_MAX):
        if (parent := before.get(ended.parent)) is None:
            break
        if _is_same(parent, now.get(parent.pid)):
            return True
        ended = parent
    return False


class CpuMeter:
    """Measures the CPU time and memory of each app's workers, jobs, builds and commands.

    :param recorded: the previous service's :meth:`recorded`.
    """

    def __init__(self, recorded: Mapping[int, float] | None = None) -> None:
        self._recorded = dict(recorded or {})
        self._families: dict[int, _Family] = {}
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def watch(self, app: str, pid: int, *, adopted: bool = False) -> None:
        """Count a child and its descendants for an app.

        :param adopted: whether an earlier service has counted them until it ended.
        """
        if (root := processes.read(pid)) is None:
            return
        family = self._families[pid] = _Family(app, root)
        if adopted:
            family.update(ProcessGraph(processes.read_table()))
            family.counted = self._recorded.pop(pid, family.used)
        transport: Any = reapProcessHandlers.get(pid)
        if transport is not None:
            reap = transport.reapProcess

            def read_and_reap() -> None:
                if _has_exited(pid):
                    transport.reapProcess = reap
                    self.read(pid)
                    reap()

            transport.reapProcess = read_and_reap

    def read(self, pid: int) -> None:
        """Read one family, before a signal ends parents that would have waited for children."""
        if pid in self._families:
            self._update(pid, ProcessGraph(processes.read_table()))

    def read_all(self) -> Counter[str]:
        """Read all processes; return each app's resident memory."""
        graph = ProcessGraph(processes.read_table() if self._families else {})
        for pid in [*self._families]:
            self._update(pid, graph)
        memory = Counter[str]()
        for family in self._families.values():
            memory[family.app] += sum(member.memory_bytes for member in family.members.values())
        return memory

    def take(self, app: str) -> float:
        """Return the CPU time that was read since the last call."""
        return self._seconds.pop(app, 0.0)

    def recorded(self) -> dict[int, float]:
        """Return how much of their processes' time has been counted, by the ID of each child."""
        return {
            pid: sum(map(_seconds, family.members.values()))
            for pid, family in self._families.items()
        }

    def _update(self, pid: int, graph: ProcessGraph) -> None:
        family = self._families[pid]
        family.update(graph)
        if family.used > family.counted:
            self._seconds[family.app] += family.used - family.counted
            family.counted = family.used
        if not family.members:
            del self._families[pid]
        if len(self._seconds) > UNCLAIMED_MAX:
            del self._seconds[next(iter(self._seconds))]


def _has_exited(pid: int) -> bool:
    try:
        return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:
        return True
