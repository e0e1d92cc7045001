"""Stops processes that a killed ood left running, before their app restarts."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from twisted.internet.defer import Deferred, DeferredList

from ood.common import cgroups
from ood.common.cgroups import worker_cgroup
from ood.common.clock import Condition
from ood.model.document import App
from ood.procmon.context import MonitorContext
from ood.procmon.upgrade import SavedWorker
from ood.system import processes
from ood.system.processtree import POLL_SECONDS, ProcessTree

FLAG = "busy"
"""File in the run directory that exists while workers may be running."""
LINGER_SECONDS = 6.0
"""Slightly more than the time an orphan gets to finish its responses (``shutdown.cjs``)."""
OLD_PROCESSES = "its old processes to exit"
"""What an app with leftovers waits for."""


@dataclass(frozen=True)
class LeftoverProcess:
    """A process that an earlier ood, or one of its workers, has started.

    :ivar marker: file that its preload module creates when it notices that ood is gone, and begins
        to stop the process itself.
    """

    app: str
    process: processes.Process
    marker: Path


class LeftoverReaper:
    """Stops the processes that a killed ood left running, before their apps start again.

    :param ended: called when no process of an app is left.
    """

    def __init__(self, context: MonitorContext, ended: Callable[[], None]) -> None:
        self._context = context
        self._clock, self._run = context.clock, context.run
        self._ended = ended
        self._apps: set[str] = set()

    def __contains__(self, app: str) -> bool:
        return app in self._apps

    def begin(self, apps: Mapping[str, App], inherited: Sequence[SavedWorker]) -> None:
        """Mark workers as running, and end any that were left when ood was killed.

        :param inherited: workers that keep running.
        """
        flag = self._run / FLAG
        found = [*_find_leftovers(self._run, inherited)] if flag.exists() else []
        with suppress(OSError):  # on a full disk nothing is recorded, and nothing found next time
            flag.touch()
        self._apps = {leftover.app for leftover in found}
        for name in self._apps:
            leftovers = [leftover for leftover in found if leftover.app == name]
            ending = self._end(name, apps.get(name, App()), leftovers)
            self._context.background.run(f"stopping remaining processes of {name}", ending)

    def close(self) -> None:
        """Record that no worker is left."""
        with suppress(OSError):
            (self._run / FLAG).unlink()

    async def _end(self, name: str, app: App, leftovers: list[LeftoverProcess]) -> None:
        pids = ", ".join(str(leftover.process.pid) for leftover in leftovers)
        self._context.logs.notice(
            name, f"ood was killed; stopping leftover processes first (process {pids})"
        )
        timeout, changes = app.kill_timeout / 1000, Condition(self._clock)
        stopping = [leftover.process for leftover in leftovers if leftover.marker.exists()]
        deadline = self._clock.seconds() + LINGER_SECONDS + timeout
        await changes.until(
            lambda: not any(map(processes.is_alive, stopping)), deadline, POLL_SECONDS
        )
        roots = {_root(leftover.process, leftovers) for leftover in leftovers}
        ends = [Deferred.fromCoroutine(self._end_tree(root, app)) for root in roots]
        await DeferredList(ends, consumeErrors=True)
        for leftover in leftovers:
            with suppress(OSError):
                leftover.marker.unlink(missing_ok=True)
        self._apps.discard(name)
        self._ended()

    async def _end_tree(self, root: int, app: App) -> None:
        signum, deadline = signal.Signals[app.stop_signal], app.kill_timeout / 1000
        tree = ProcessTree(self._clock, root)
        await tree.end(
            signum, self._clock.seconds() + deadline, lambda: processes.read(root) is None
        )


def _root(process: processes.Process, leftovers: list[LeftoverProcess]) -> int:
    """Return the id of a process's worker: its session leader, or else the process itself."""
    leader = processes.read(process.session)
    if leader is None or any(leftover.process.pid == leader.pid for leftover in leftovers):
        return process.session
    return process.pid


def _find_leftovers(run: Path, inherited: Sequence[SavedWorker]) -> Iterator[LeftoverProcess]:
    """Yield all processes with the run directory in their environment, except our own.

    A worker's child may have left the session, but its environment or control group still names
    ood.
    """
    table = processes.read_table()
    own_pids = {
        process.pid for process in processes.family(table, [worker.pid for worker in inherited])
    }
    tokens = {worker.token for worker in inherited}
    groups = [worker_cgroup(worker.name, worker.token) for worker in inherited]
    strays = {
        member: app for app, member in cgroups.stray_processes([group for group in groups if group])
    }
    pid = os.getpid()
    while pid in table:  # an app may have started this ood
        own_pids.add(pid)
        pid = table[pid].parent
    for process in table.values():
        if process.pid in own_pids or process.zombie:
            continue
        env = processes.environment(process.pid)
        is_leftover = env.get("OOD_RUN") == str(run) and env.get("OOD_TOKEN") not in tokens
        if is_leftover or process.pid in strays:
            marker = Path(env.get("OOD_JOIN", run)).parent / f"ending-{process.pid}"
            yield LeftoverProcess(
                env.get("OOD_APP") or strays.get(process.pid, ""), process, marker
            )
