"""Saves apps for backups.

1. The backup reads an app's ordinary files in place. That may take hours, and locks nothing.
2. The app is saved as for a snapshot, except for those of these files that are still the same.

So a backup shows the app as it was during the second step, and is incomplete without it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from shlex import quote
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from ood.common import userfiles
from ood.common.background import wait_shielded
from ood.common.checksums import directory_checksum
from ood.common.progress import track_progress
from ood.deploy.releases.tarball import platform
from ood.errors import ConflictError, LossyRemedy, OodError, PartlySavedError
from ood.interfaces.backups import IPieceUploader
from ood.interfaces.data import IFingerprintingEngine
from ood.model.data.backups import BackupInterruptedError
from ood.model.data.dumps import DumpOptions
from ood.model.data.snapshots import DataGap
from ood.model.document import App, to_plain
from ood.model.logins import Login
from ood.snapshots.copying import tree_jobs
from ood.snapshots.interruption import Interruption
from ood.snapshots.inventory import CWD, Inventory
from ood.snapshots.replaceable_directory import open_app_directory
from ood.snapshots.saved_app import FORMAT, SavedAppDirectory, SavedAppInfo
from ood.snapshots.saving import in_place
from ood.snapshots.saving.fingerprint import fingerprint_trees
from ood.snapshots.saving.in_place import InPlaceFiles, SourceTree
from ood.snapshots.service.app_snapshots import AppSnapshots
from ood.snapshots.service.base import shielded
from ood.snapshots.store import is_disk_full
from ood.system.accounts import find_account
from ood.system.programs.child import Work, run_in_child

COPIED_FILES_MAX, COPIED_BYTES_MAX = 1000, 16 << 20
"""Up to this size, copying an app takes less time than another start of restic."""
SETTLED_SECONDS = 120.0
"""Age from which a file's ctime is reliable. Writes through a memory map don't update it again
until the kernel has flushed the page, which takes about 35 s.
"""

T = TypeVar("T")


class BackupSaver(AppSnapshots):
    """The layer of the snapshot service that saves an app's data for a backup."""

    async def save(
        self,
        name: str,
        directory: Path,
        pieces: IPieceUploader | None = None,
        *,
        whole: bool = False,
    ) -> Sequence[DataGap]:
        version, listing = self._version(name), None
        if pieces is not None:
            listing = await self._snapshots.with_room(partial(self._store_files, name, pieces))
        return await self._save(
            name, SavedAppDirectory(directory), version, pieces, listing, whole=whole
        )

    def interrupt_save(self, name: str) -> None:
        self._interrupt_backup(name)

    async def fingerprint(self, name: str, scratch: Path) -> str:
        app = self._store.document.app(name)
        inventory = await self._saver.inventory(
            name, app, excluding=app.backup_exclude, for_backup=True
        )
        parts = [await self._database_fingerprint(login) for login in inventory.databases]
        if not all(parts) or not (files := await self._files_fingerprint(app, inventory)):
            return ""
        await self._saver.write_extras(name, app, inventory, SavedAppDirectory(scratch))
        rest = (to_plain(app), inventory.databases, parts, files)
        (scratch / "fingerprints").write_bytes(msgspec.json.encode(rest))
        checksum: str = await self._in_thread(directory_checksum, scratch)
        return checksum

    async def _database_fingerprint(self, login: Login) -> str:
        engine = self._databases.engine_of(login)
        if IFingerprintingEngine.providedBy(engine):
            with suppress(OodError):  # the dump may still work
                return await IFingerprintingEngine(engine).fingerprint(login)
        return ""

    async def _files_fingerprint(self, app: App, inventory: Inventory) -> str:
        with ExitStack() as stack:
            sources = await self._in_thread(_open_trees, stack, app, inventory)
            if any(
                os.path.lexists(path)
                for tree, path in inventory.all_trees.items()
                if tree not in sources
            ):
                return ""
            work = partial(fingerprint_trees, sources, SETTLED_SECONDS)
            fds = [source.directory for source in sources.values()]
            return await self._in_child("looking for changes", work, fds)

    def _version(self, name: str) -> object:
        """Return a value that changes when a command moves or replaces an app's files."""
        work = self._deps.loaded.read(name)
        return self._store.document.app(name).release, work and work.occasion

    async def _store_files(self, name: str, pieces: IPieceUploader) -> InPlaceFiles | None:
        """Have ordinary files read in place, unless there are few; leave lists of them."""
        lists, report = pieces.directory, pieces.directory / "report"
        _empty(lists)
        listing = await self._list_files(name, lists)
        if listing.files <= COPIED_FILES_MAX and listing.size <= COPIED_BYTES_MAX:
            _empty(lists)
            return None
        if not pieces.reuse_files(listing.digest):
            targets = list(listing.targets.values())
            await pieces.store_files(targets, listing.skipped, report, listing.files, listing.size)
            work = partial(in_place.drop_unsaved_files, listing, lists, report)
            if await self._in_child("comparing files", work) == listing.files:
                pieces.identify_files(listing.digest)
        return listing

    async def _list_files(self, name: str, lists: Path) -> InPlaceFiles:
        app = self._store.document.app(name)
        files = await self._saver.files(name, app, excluding=app.backup_exclude, for_backup=True)
        with ExitStack() as stack:
            sources = await self._in_thread(_open_trees, stack, app, files)
            if not sources:
                return InPlaceFiles()
            work = partial(in_place.list_files, sources, lists)
            fds = [source.directory for source in sources.values()]
            return await self._in_child("listing files", work, fds)

    async def _in_child(self, task: str, work: Work[T], fds: Collection[int] = ()) -> T:
        with track_progress(task) as meter:
            running = self._in_thread(run_in_child, work, self._interrupt, meter, fds)
            result: T = await wait_shielded(running)
        return result

    @shielded
    async def _save(
        self,
        name: str,
        target: SavedAppDirectory,
        version: object,
        pieces: IPieceUploader | None,
        listing: InPlaceFiles | None,
        *,
        whole: bool,
    ) -> Sequence[DataGap]:
        async with self._locked(name):
            for fault in self.trouble(name) if self._recovery.is_pending(name) else ():
                raise ConflictError(fault.cause, fault.remedies)
            if listing is not None and self._version(name) != version:
                raise BackupInterruptedError  # or all of its files might have to be copied
            app = self._store.document.app(name)
            interrupt = self._saving[name] = Interruption()
            try:
                inventory = await self._saver.inventory(
                    name, app, excluding=() if whole else app.backup_exclude, for_backup=not whole
                )
                write = partial(self._write, name, app, inventory, target, pieces)
                saved_app = await self._snapshots.with_room(write)
            except OodError:
                if interrupt.is_set() and not self._interrupt.is_set():
                    raise BackupInterruptedError from None
                raise
            finally:
                del self._saving[name]
            if self._store.document.app(name).release != app.release:
                raise BackupInterruptedError
            if pieces is not None:
                copied = (tree for tree in inventory.trees if target.tree(tree).is_dir())
                pieces.has_paused = any(target.tree_summary(tree).has_paused for tree in copied)
            if listing is not None:
                saved_app = _with_stored(saved_app, listing)
            target.write(
                replace(saved_app, format=FORMAT) if pieces and pieces.is_used else saved_app, app
            )
        if CWD in inventory.trees and not saved_app.directory:
            raise PartlySavedError(
                f"its directory {app.cwd} is missing or can't be read, so only its databases "
                "and its data directory are saved",
                (
                    "put the directory back",
                    LossyRemedy(
                        "or restore the app, without the changes since its backup",
                        f"ood restore {quote(name)}",
                    ),
                ),
            )
        return saved_app.gaps

    async def _write(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        target: SavedAppDirectory,
        pieces: IPieceUploader | None,
    ) -> SavedAppInfo:
        try:
            return await self._saver.write(
                name,
                app,
                inventory,
                target,
                earlier=self._snapshots.newest_files(name),
                interrupt=self._saving[name],
                stored=pieces.directory if pieces else None,
                options=DumpOptions(sink=pieces.store_dump if pieces else None),
            )
        except (OodError, OSError) as error:
            if is_disk_full(error):
                await self._in_thread(tree_jobs.remove, target.path, self._interrupt)
            raise

    @shielded
    async def add_stored(self, directory: Path, fetched: Path, only: Sequence[str] = ()) -> None:
        work = partial(in_place.merge_fetched_files, directory, fetched, only)
        await self._in_child("arranging files", work)


def _open_trees(stack: ExitStack, app: App, files: Inventory) -> dict[str, SourceTree]:
    sources, uid = {}, find_account(app.user, app.group).uid
    for tree, path in files.all_trees.items():
        with suppress(OSError):  # the second step reports that
            owners, excluded = {uid, userfiles.owner_of(path)}, files.excluded.get(tree, ())
            sources[tree] = SourceTree(
                stack.enter_context(open_app_directory(path)), owners, frozenset(excluded)
            )
    return sources


def _empty(lists: Path) -> None:
    for name in os.listdir(lists):
        (lists / name).unlink()


def _with_stored(saved_app: SavedAppInfo, listing: InPlaceFiles) -> SavedAppInfo:
    return replace(
        saved_app,
        files=saved_app.files + listing.files,
        size=saved_app.size + listing.size,
        platform=platform() if listing.has_programs else saved_app.platform,
    )
