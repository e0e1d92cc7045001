"""Fetches a snapshot and its pieces into a directory, as a saved app."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from ood import actions
from ood.backups.context import SETTINGS_FILE, BackupContext
from ood.backups.core.restic_snapshots import ResticSnapshot
from ood.backups.disks import DiskReserve
from ood.backups.errors import BackupError
from ood.backups.restic import Restic, escape_pattern
from ood.common.progress import track_progress
from ood.errors import Remedy
from ood.model.deployment.renames import with_renamed_references
from ood.model.document import Document
from ood.model.schema.checks import parse_document
from ood.store.config_file import encode
from ood.text.jsontext import parse_json

FETCHED = ".fetched"
"""Temporary directory for the files that were read in place."""


@dataclass(frozen=True)
class BackupFetcher:
    """Downloads one app's backup, or that of the settings, into a local directory.

    :ivar directory: the destination, which must be empty and private.
    :raises BackupError: a restic snapshot with the app's files or dumps is missing.
    """

    context: BackupContext
    restic: Restic
    snapshot: ResticSnapshot
    directory: Path

    def __post_init__(self) -> None:
        if not self.snapshot.has_all_pieces:
            raise BackupError(
                f"a restic snapshot with data of {self.snapshot.app} was removed from this backup",
                Remedy("choose another one (--at); to list them", actions.show_server("backups")),
            )

    @property
    def space(self) -> DiskReserve:
        return self.context.repositories.disk_space(target=self.directory)

    async def fetch_all(self) -> None:
        """Fetch the whole backup; delete old snapshots of apps if space is short."""
        if self.context.is_on_home_disk(self.directory):
            await self.context.data.make_room(max(self.snapshot.bytes, 1))
        await self.space.check(self.snapshot.bytes)
        await self.fetch_copied_files()
        await self.fetch_in_place_files()
        if self.snapshot.app and self.snapshot.later_renames:
            self._apply_renames()

    def _apply_renames(self) -> None:
        """Make the saved settings refer to apps by their present names."""
        file = self.directory / SETTINGS_FILE
        ((saved_as, app),) = parse_document(parse_json(file.read_bytes())).apps.items()
        name = saved_as
        for rename in self.snapshot.later_renames:
            name, app = rename.apply_to_backup(name), with_renamed_references(name, app, rename)
        file.write_bytes(encode(Document(apps={saved_as: app})))

    async def fetch_dumps(self) -> None:
        """Fetch only the app's records and database dumps."""
        await self.fetch_copied_files(("/*.json", "/databases"))

    async def fetch_copied_files(self, patterns: Sequence[str] = ()) -> None:
        """Fetch all but the files that were read in place.

        :param patterns: the only paths to fetch besides streamed dumps; empty for all.
        """
        dumps = [piece for piece in self.snapshot.pieces if piece.path]
        with self._metered(self.snapshot.copied_bytes):
            await self._restore(self.snapshot.id, self.directory, patterns)
            for dump in dumps:
                await self._restore(dump.id, (self.directory / dump.path).parent)

    async def fetch_in_place_files(self, only: Sequence[str] = ()) -> None:
        """Add the files that were read in place."""
        if (piece := self.snapshot.files) is not None:
            fetched = self.directory / FETCHED
            fetched.mkdir(mode=0o700)
            # Below each tree's name is the name that its directory had.
            patterns = ["/" + escape_pattern(path).replace("/", "/*/", 1) for path in only]
            with self._metered(0 if only else piece.bytes):
                await self._restore(piece.id, fetched, patterns)
            await self.context.data.add_stored(self.directory, fetched, only)

    async def fetch_paths(self, paths: Sequence[str]) -> None:
        """Fetch only the app's records, and some paths in its trees."""
        patterns = ["/*.json", "/*.stored", *(f"/{escape_pattern(path)}" for path in paths)]
        with self._metered(0):
            await self._restore(self.snapshot.id, self.directory, patterns)
        await self.fetch_in_place_files(paths)

    async def _restore(self, snapshot: str, target: Path, patterns: Sequence[str] = ()) -> None:
        await self.space.watch(lambda: self.restic.restore(snapshot, target, patterns))

    def _metered(self, size: int) -> AbstractContextManager[object]:
        """Estimate the progress from the disk: restic reports it only since version 0.16."""

        def free() -> int:
            disk = os.statvfs(self.directory)
            return disk.f_bfree * disk.f_frsize

        before = free()
        return track_progress(
            "fetching files", total_bytes=size, poll=lambda: max(before - free(), 0)
        )
