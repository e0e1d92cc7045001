"""Resources shared by all operations on backups."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from threading import Event
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.backups.core.plan import BackupRecord, Snapshot
from ood.backups.repositories import Repositories
from ood.backups.restic import Restic
from ood.common.background import InThread, to_the_end
from ood.common.paths import default_backup_location
from ood.common.recordfile import RecordFile
from ood.common.userfiles import remove_tree
from ood.interfaces import IStore
from ood.interfaces.data import ISiteData
from ood.model.document import App
from ood.model.release import OnStep, Step

Configure = Callable[[str | None, Mapping[str, Any]], Awaitable[object]]
"""Applies changes to the settings or to an app's configuration."""

SiteLock = Callable[[str], AbstractAsyncContextManager[object]]
"""Excludes deployments of a site; raises ConflictError if one is in progress."""

SETTINGS_FILE = "config.json"
"""The document without its apps, in the snapshot of the settings."""


class Progress:
    """Reports progress.

    :ivar step: the current step.
    """

    def __init__(self, clock: IReactorTime, report: OnStep) -> None:
        self._clock = clock
        self._report = report
        self._began = clock.seconds()
        self.step = ""

    def __call__(self, step: str, line: str = "") -> None:
        self.step = step
        elapsed = round((self._clock.seconds() - self._began) * 1000)
        self._report(Step(step=step, elapsed_ms=elapsed, line=line))


@dataclass(frozen=True)
class BackupContext:
    """:ivar machine: this machine's name.
    :ivar runs_here: returns whether an app runs on this machine of a cluster.
    :ivar stopping: set when ood stops.
    :ivar users_changed: called after the web page's users were restored.
    """

    home: Path
    machine: str
    repositories: Repositories
    store: IStore
    data: ISiteData
    record: RecordFile[BackupRecord]
    configure: Configure
    in_thread: InThread
    stopping: Event
    users_changed: Callable[[], None]
    runs_here: Callable[[App], bool]
    wall: Callable[[], datetime]
    locked: SiteLock

    @property
    def place(self) -> str:
        """The location of this machine's backups."""
        return self.store.document.settings.backup_to or str(default_backup_location(self.home))

    @asynccontextmanager
    async def temporary(self, name: str) -> AsyncIterator[Path]:
        """Create a private directory, which is removed at the end of the block."""
        directory = self.repositories.scratch / name
        await self.remove(directory)
        directory.mkdir(mode=0o700, parents=True)
        try:
            yield directory
        finally:
            await to_the_end(self.remove(directory))

    async def remove(self, directory: Path) -> None:
        """Remove a temporary directory if it exists; give up when ood stops."""
        with suppress(OSError):
            await self.in_thread(remove_tree, directory, self.stopping)

    async def fetch(self, restic: Restic, snapshot: Snapshot, directory: Path) -> None:
        """Restore a snapshot into an empty directory, if there is enough space."""
        space = self.repositories.disk_space()
        space.check(snapshot.bytes)
        await space.watch(restic.restore(snapshot.id, directory))
