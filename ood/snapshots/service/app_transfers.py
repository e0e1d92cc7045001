"""Exports and imports an app's data for a move inside a cluster.

The members share the app's settings, so unlike a restore this never changes them.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace as changed
from pathlib import Path

from ood.common.atomic import replace_file
from ood.errors import ConflictError
from ood.model.data.snapshots import Snapshot
from ood.model.deployment.release import data_directory
from ood.model.document import App
from ood.snapshots import referenced_files
from ood.snapshots.inventory import CWD, Inventory, app_trees
from ood.snapshots.replaceable_directory import ReplaceableDirectory, has_private_parent
from ood.snapshots.restoring.directory_ownership import has_content
from ood.snapshots.restoring.planner import missing_source_remarks
from ood.snapshots.restoring.restore_checks import check_saved_files
from ood.snapshots.restoring.transaction import ASIDE
from ood.snapshots.saved_app import RECORDS, OwnerMap, SavedAppDirectory, release_record_paths
from ood.snapshots.service.app_archives import AppArchives
from ood.snapshots.service.base import shielded
from ood.system.accounts import find_account

EXPORT = "the move to another member"
"""The reason of the snapshots that a move takes."""


class AppTransfers(AppArchives):
    """The layer of the snapshot service that moves data between the members of a cluster."""

    async def wait_until_stopped(self, name: str) -> None:
        await self._replacer.wait_until_stopped(name)

    def snapshot_path(self, name: str, snapshot: str) -> Path:
        return self._snapshots.find(name, snapshot)

    @shielded
    async def export(self, name: str, *, with_files: bool) -> Snapshot:
        """Take a snapshot of the databases that ood runs here for an app, and of its files."""
        self._interrupt_backup(name)
        async with self.exclusive_access(name):
            app, inventory = self._store.document.app(name), Inventory(trees={}, databases=())
            if with_files:
                for point in self.mounts(name):
                    reason = f"the files of {name} include the mount point {point}"
                    raise ConflictError(reason, "unmount it first")
                if not app.running:  # an earlier release may have late writes
                    _ = await self._planner.data.gather(name, app)
                inventory = await self._saver.inventory(name, app)
            own = [login for login in self._databases.of(name) if not login.external]
            inventory = changed(inventory, databases=own)
            return await self._take(name, app, inventory, self.occasion(EXPORT, apps=(name,)))

    @shielded
    async def forget_exports(self, name: str, *, keep_last: bool) -> None:
        await self.settled(name)
        exports = [snapshot for snapshot in self.list_snapshots(name) if snapshot.reason == EXPORT]
        for snapshot in exports[1:] if keep_last else exports:
            await self.forget(name, snapshot.name)

    def check_directory_is_free(self, name: str) -> None:
        """Check that the directory of an app without releases can be filled on this machine."""
        path = app_trees(self._files, name, self._store.document.app(name)).get(CWD)
        if path and (self._deps.ownership.risks(name, path, ()) or has_content(path)):
            raise ConflictError(
                f"{path}, the directory of {name}, is already in use on the destination server",
                "move it out of the way there",
            )

    @shielded
    async def import_files(self, name: str, directory: Path) -> list[str]:
        """Replace a stopped app's files with those of an export; return notes for the user.

        This isn't atomic: after a failure, the app must not run here.
        """
        saved, app = SavedAppDirectory(directory), self._store.document.app(name)
        async with self.exclusive_access(name):
            self.check_directory_is_free(name)
            await self._planner.data.prepare(name, app)
            notes: list[str] = await self._in_thread(self._import_files, name, app, saved)
            await self._planner.data.seal(name, app)
            await self._releases.repair(name, app)
        return notes

    def _import_files(self, name: str, app: App, saved: SavedAppDirectory) -> list[str]:
        check_saved_files(saved, self._snapshots.directory, self._interrupt)
        account, info = find_account(app.user, app.group), saved.read_info()
        owners = OwnerMap(info, (account.uid, account.gid))
        for tree, path in app_trees(self._files, name, app).items():
            if not saved.tree(tree).is_dir():
                continue
            if tree == CWD:
                self._deps.ownership.create(path)
            closed = tree == CWD and info.closed and not has_private_parent(path)
            with ReplaceableDirectory(path) as live:
                live.prepare(saved.tree(tree), owners, self._interrupt, spent=True, closed=closed)
                live.replace()
                live.discard(self._interrupt)
        records = release_record_paths(self._files, name, app.release) if app.release else {}
        records.pop("release.json", None)  # this machine's own names its Node
        for record, file in records.items():
            file.parent.mkdir(exist_ok=True, mode=0o700)
            if os.path.exists(source := saved.path / RECORDS / record):
                replace_file(file, source.read_bytes())
            else:
                file.unlink(missing_ok=True)
        aside = self._snapshots.directory.with_name(ASIDE)
        return [
            *referenced_files.restore(saved.path, aside, owners),
            *self._saver.secrets.restore(name, app, saved.path),
            *missing_source_remarks(name, app),
        ]

    @shielded
    async def empty_data_directory(self, name: str) -> None:
        def empty() -> None:
            path = data_directory(str(self._files), name)
            with suppress(FileNotFoundError), ReplaceableDirectory(path) as directory:
                directory.empty(self._interrupt)

        await self._in_thread(empty)
