"""What exports and imports work with: subsystems, a private directory, and child processes."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import Any, TypeVar

from twisted.internet.defer import Deferred

from ood.common.background import InThread, wait_shielded
from ood.common.home import StateDirectory
from ood.common.paths import SNAPSHOTS_DIRECTORY
from ood.common.progress import track_progress
from ood.control.apps.configuration import ConfigCommands
from ood.control.dependencies import Dependencies
from ood.control.locks import AppLocks
from ood.control.machines import Machines
from ood.databases.service import Databases
from ood.interfaces.data import IAppArchives
from ood.snapshots.copying import tree_jobs
from ood.snapshots.restoring.restore_checks import TEMPORARY
from ood.system.programs.child import Work, run_in_child

T = TypeVar("T")

RunChild = Callable[[Work[Any], Collection[int]], Any]
"""``run(work, fds)`` blocks until a child process has done the work."""


@dataclass(frozen=True)
class ExportContext:
    """The subsystems that exports and imports use."""

    deps: Dependencies
    home: StateDirectory
    archives: IAppArchives
    databases: Databases
    machines: Machines
    locks: AppLocks
    configuration: ConfigCommands

    @asynccontextmanager
    async def directory(self) -> AsyncIterator[Path]:
        """Yield an empty directory, which is removed afterwards, or else at the next start."""
        parent = self.home.path / SNAPSHOTS_DIRECTORY
        parent.mkdir(exist_ok=True, mode=0o700)
        path = Path(tempfile.mkdtemp(prefix=TEMPORARY, dir=parent)).resolve()
        try:
            yield path
        finally:
            await wait_shielded(self.deps.in_thread(tree_jobs.remove, path, Event()))


async def with_children(in_thread: InThread, task: str, block: Callable[[RunChild], T]) -> T:
    """Call ``block`` in a thread. A cancellation ends its child process, and waits for it."""
    interrupt = Event()
    with track_progress(task) as meter:
        running = in_thread(block, lambda work, fds: run_in_child(work, interrupt, meter, fds))
        result, ended = Deferred[T](), Deferred[None]()
        _ = running.chainDeferred(result).chainDeferred(ended)
        try:
            return await result
        finally:
            interrupt.set()
            await wait_shielded(ended)


async def run_child(in_thread: InThread, task: str, work: Work[T]) -> T:
    result: T = await with_children(in_thread, task, lambda run: run(work, ()))
    return result
