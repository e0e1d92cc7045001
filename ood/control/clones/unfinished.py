"""Records the clones that are incomplete or temporary, so that none outlives its command.

=====================  ==========================================================
``clones/apps/NAME``   an empty file: this clone has to be removed
``clones/saved/NAME``  its original's saved data, until that is loaded
=====================  ==========================================================
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from threading import Event

from ood.common.atomic import replace_file, sync_directory
from ood.common.background import InThread, wait_shielded
from ood.snapshots.copying import tree_jobs

DIRECTORY = "clones"


class UnfinishedClones:
    """An on-disk set of incomplete or temporary clones, to be removed even after a crash.

    :param home: the state directory.
    :ivar names: the names of these clones, which raise no alerts.
    """

    def __init__(self, home: Path, in_thread: InThread) -> None:
        self._marks, self._saved = home / DIRECTORY / "apps", home / DIRECTORY / "saved"
        self._in_thread = in_thread
        self.names = {path.name for path in self._marks.glob("[!.]*")}

    def __contains__(self, name: object) -> bool:
        return name in self.names

    def add(self, name: str) -> None:
        for directory in (self._marks.parent, self._marks):
            directory.mkdir(mode=0o700, exist_ok=True)
        replace_file(self._marks / name, b"")
        self.names.add(name)

    def discard(self, name: str) -> None:
        if name in self.names:
            (self._marks / name).unlink(missing_ok=True)
            sync_directory(self._marks)  # or a power failure would remove a finished clone
            self.names.remove(name)

    def with_saved_data(self) -> set[str]:
        return {path.name for path in self._saved.glob("*")}

    @asynccontextmanager
    async def scratch(self, name: str) -> AsyncIterator[Path]:
        """Yield an unused path for a saved app. The caller holds the clone's lock."""
        await self.remove_saved_data(name)
        try:
            yield self._saved / name
        finally:
            await self.remove_saved_data(name)

    async def remove_saved_data(self, name: str) -> None:
        with suppress(FileNotFoundError):
            await wait_shielded(self._in_thread(tree_jobs.remove, self._saved / name, Event()))
