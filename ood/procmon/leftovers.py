"""Ends processes that a killed ood left running, before their app restarts."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from twisted.internet.defer import Deferred, DeferredList

from ood.common import cgroups
from ood.common.cgroups import worker_group
from ood.common.clock import Condition
from ood.model.document import App
from ood.procmon.context import MonitorContext
from ood.procmon.system import processes
from ood.procmon.system.heritage import SavedWorker
from ood.procmon.system.processtree import LOOK_AGAIN_SECONDS, ProcessTree

FLAG = "busy"
"""File in the run directory that exists while workers may be running."""
LINGER_SECONDS = 6.0
"""Slightly more than the time an orphan gets to finish its responses (``shutdown.cjs``)."""


@dataclass(frozen=True)
class Leftover:
    """A process that an earlier ood, or one of its workers, has started.

    :ivar note: file that the guard in it creates when it notices that its ood is gone, and sends
        the stop signal.
    """

    app: str
    process: processes.Process
    note: Path


class Leftovers:
    """Ends remaining processes of workers.

    :param ended: called when no process of an app is left.
    """

    def __init__(self, context: MonitorContext, ended: Callable[[], None]) -> None:
        self._context = context
        self._clock, self._run = context.clock, context.run
        self._ended = ended
        self._apps: set[str] = set()

    def __contains__(self, app: str) -> bool:
        return app in self._apps

    def begin(self, apps: Mapping[str, App], ours: Sequence[SavedWorker]) -> None:
        """Mark workers as running, and end any that were left when ood was killed.

        :param ours: workers that keep running.
        """
        flag = self._run / FLAG
        found = [*_left(self._run, ours)] if flag.exists() else []
        with suppress(OSError):  # on a full disk nothing is recorded, and nothing found next time
            flag.touch()
        self._apps = {one.app for one in found}
        for name in self._apps:
            left = [one for one in found if one.app == name]
            ending = self._end(name, apps.get(name, App()), left)
            self._context.background.run(f"stopping remaining processes of {name}", ending)

    def close(self) -> None:
        """Record that no worker is left."""
        with suppress(OSError):
            (self._run / FLAG).unlink()

    async def _end(self, name: str, app: App, left: list[Leftover]) -> None:
        pids = ", ".join(str(one.process.pid) for one in left)
        self._context.logs.remark(
            name, f"ood was killed; stopping the processes that are left first (process {pids})"
        )
        allowed, changes = app.kill_timeout / 1000, Condition(self._clock)
        own = [one.process for one in left if one.note.exists()]
        deadline = self._clock.seconds() + LINGER_SECONDS + allowed
        await changes.until(
            lambda: not any(map(processes.lives, own)), deadline, LOOK_AGAIN_SECONDS
        )
        roots = {_root(one.process, left) for one in left}
        ends = [Deferred.fromCoroutine(self._end_tree(root, app)) for root in roots]
        await DeferredList(ends, consumeErrors=True)
        for one in left:
            with suppress(OSError):
                one.note.unlink(missing_ok=True)
        self._apps.discard(name)
        self._ended()

    async def _end_tree(self, root: int, app: App) -> None:
        number, deadline = signal.Signals[app.stop_signal], app.kill_timeout / 1000
        tree = ProcessTree(self._clock, root)
        await tree.end(
            number, self._clock.seconds() + deadline, lambda: processes.read(root) is None
        )


def _root(process: processes.Process, left: list[Leftover]) -> int:
    """Return the id of a process's worker: its session leader, or else the process itself."""
    leader = processes.read(process.session)
    if leader is None or any(one.process.pid == leader.pid for one in left):
        return process.session
    return process.pid


def _left(run: Path, ours: Sequence[SavedWorker]) -> Iterator[Leftover]:
    """Yield all processes with the run directory in their environment, except our own.

    A worker's child may have left the session, but its environment or control group still names
    ood.
    """
    table = processes.table()
    own = {one.pid for one in processes.family(table, [worker.pid for worker in ours])}
    tokens = {worker.token for worker in ours}
    groups = [worker_group(worker.name, worker.token) for worker in ours]
    strays = {number: app for app, number in cgroups.strays([one for one in groups if one])}
    pid = os.getpid()
    while pid in table:  # an app may have started this ood
        own.add(pid)
        pid = table[pid].parent
    for process in table.values():
        if process.pid in own or process.zombie:
            continue
        env = processes.environment(process.pid)
        left = env.get("OOD_RUN") == str(run) and env.get("OOD_TOKEN") not in tokens
        if left or process.pid in strays:
            note = Path(env.get("OOD_JOIN", run)).parent / f"ending-{process.pid}"
            yield Leftover(env.get("OOD_APP") or strays.get(process.pid, ""), process, note)
