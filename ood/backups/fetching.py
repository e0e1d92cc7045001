"""Fetches a snapshot and its pieces into a directory, as a saved app."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from ood.backups.context import SETTINGS_FILE, BackupContext
from ood.backups.core.snapshots import Snapshot
from ood.backups.disks import DiskSpace
from ood.backups.errors import BackupError
from ood.backups.restic import Restic, literal
from ood.common.progress import metered
from ood.model.deployment.renames import with_references
from ood.model.document import Document
from ood.model.schema.checks import parse_document
from ood.store.file import encode
from ood.text.jsontext import parse_json

FETCHED = ".fetched"
"""Temporary directory for the files that were read in place."""


@dataclass(frozen=True)
class Fetch:
    """:ivar directory: empty, and private.
    :raises BackupError: a piece is missing.
    """

    context: BackupContext
    restic: Restic
    snapshot: Snapshot
    directory: Path

    def __post_init__(self) -> None:
        if not self.snapshot.has_all_pieces:
            raise BackupError(
                f"a restic snapshot with data of {self.snapshot.site} was removed from this backup",
                "choose another one with --at; to list them: ood backup list",
            )

    @property
    def space(self) -> DiskSpace:
        return self.context.repositories.disk_space(target=self.directory)

    async def everything(self) -> None:
        """Fetch all of it; old snapshots of apps give way if space is short."""
        if self.context.is_on_home_disk(self.directory):
            await self.context.data.make_room(max(self.snapshot.bytes, 1))
        await self.space.check(self.snapshot.bytes)
        await self.copied()
        await self.stored()
        if self.snapshot.site and self.snapshot.later_renames:
            self._apply_renames()

    def _apply_renames(self) -> None:
        """Make the saved settings refer to apps by their present names."""
        file = self.directory / SETTINGS_FILE
        ((saved_as, app),) = parse_document(parse_json(file.read_bytes())).apps.items()
        name = saved_as
        for rename in self.snapshot.later_renames:
            name, app = rename.of_saved(name), with_references(name, app, rename)
        file.write_bytes(encode(Document(apps={saved_as: app})))

    async def copied(self) -> None:
        """Fetch all but the files that were read in place."""
        dumps = [piece for piece in self.snapshot.pieces if piece.path]
        with self._metered(self.snapshot.copied_bytes):
            await self._restore(self.snapshot.id, self.directory)
            for dump in dumps:
                await self._restore(dump.id, (self.directory / dump.path).parent)

    async def stored(self, only: Sequence[str] = ()) -> None:
        """Add the files that were read in place."""
        if (piece := self.snapshot.files) is not None:
            fetched = self.directory / FETCHED
            fetched.mkdir(mode=0o700)
            # Below each tree's name is the name that its directory had.
            patterns = ["/" + literal(path).replace("/", "/*/", 1) for path in only]
            with self._metered(0 if only else piece.bytes):
                await self._restore(piece.id, fetched, patterns)
            await self.context.data.add_stored(self.directory, fetched, only)

    async def paths(self, paths: Sequence[str]) -> None:
        """Fetch only the app's records, and some paths in its trees."""
        patterns = ["/*.json", "/*.stored", *(f"/{literal(path)}" for path in paths)]
        with self._metered(0):
            await self._restore(self.snapshot.id, self.directory, patterns)
        await self.stored(paths)

    async def _restore(self, snapshot: str, target: Path, patterns: Sequence[str] = ()) -> None:
        await self.space.watch(lambda: self.restic.restore(snapshot, target, patterns))

    def _metered(self, size: int) -> AbstractContextManager[object]:
        """Estimate the progress from the disk: restic reports it only since version 0.16."""

        def free() -> int:
            disk = os.statvfs(self.directory)
            return disk.f_bfree * disk.f_frsize

        before = free()
        return metered("fetching files", total_bytes=size, poll=lambda: max(before - free(), 0))
