"""Begins the undo snapshot of data about to be replaced; see :mod:`.undo_snapshots`."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from dataclasses import replace as changed
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from ood.databases.logins import includes_database
from ood.errors import DataLossRiskError, OodError
from ood.model.data.persistent_files import ASIDE as SET_ASIDE
from ood.model.data.snapshots import DataGap, SnapshotOccasion
from ood.model.document import App
from ood.model.logins import Login
from ood.persistent_files.release_tree import ensure_manifest, path_below
from ood.snapshots.inventory import CWD, DATA, RELEASE, Inventory
from ood.snapshots.restore_journal import RestoreJournal
from ood.snapshots.restoring.directory_ownership import has_content
from ood.snapshots.restoring.excluded_files import TreeLayout, paths_to_preserve
from ood.snapshots.restoring.planner import is_new_here
from ood.snapshots.restoring.targets import RestoreDependencies, RestoreTarget
from ood.snapshots.restoring.undo_snapshots import DUMP_OPTIONS, PENDING, failed_dump_gap
from ood.snapshots.saved_app import SavedAppDirectory
from ood.snapshots.store import is_disk_full


def former_settings(deps: RestoreDependencies, target: RestoreTarget) -> App:
    """Return an app's settings from before a restore, even if it was deleted or moved."""
    assert target.plan is not None, "it is prepared first"
    name, app = target.name, target.before
    if app is None or is_new_here(app):
        return deps.planner.leftover_settings(
            name, deps.snapshots.former_settings(name), target.plan.app
        )
    return app


class PreviousData:
    """Saves the data that a restore is about to replace, so that it can be undone.

    :param occasion: the name and reason for the undo snapshot.
    """

    def __init__(
        self, deps: RestoreDependencies, target: RestoreTarget, occasion: SnapshotOccasion
    ) -> None:
        assert target.plan is not None, "it is prepared first"
        self._deps, self._saver, self._occasion = deps, deps.saver, occasion
        self._target, self._name, self._plan = target, target.name, target.plan
        self._app = former_settings(deps, target)
        self._inventory = Inventory(trees={}, databases=())
        self._files_only = target.saved is not None and target.saved.read_info().files_only

    @property
    def _work(self) -> RestoreJournal:
        assert self._target.work is not None, "it is prepared first"
        return self._target.work

    async def copy_ahead(self, restored: Collection[Login]) -> None:
        """Copy most files while the app runs, so that one that can't be kept stops the command.

        :param restored: databases whose previous content is in the snapshot of another app.
        """
        deps, name, app = self._deps, self._name, self._app
        inventory = self._inventory = await self._replaced(restored)
        is_new = is_new_here(self._target.before)
        if not inventory.databases and not _has_data(inventory.trees, is_new):
            return
        snapshot = deps.snapshots.new(name, self._occasion)
        self._target.record(deps.replacer.journals, copy=str(snapshot.path), trees=inventory.trees)
        if not inventory.trees:
            return
        await self._find_excluded()
        try:
            await self._saver.write_trees(
                name,
                app,
                self._inventory,
                snapshot,
                earlier=deps.snapshots.newest_files(name),
                interrupt=deps.interrupt,
                ahead=True,
            )
        except (OodError, OSError) as error:
            if not is_disk_full(error):  # old snapshots give way after the switch
                raise
        if app.release is not None:
            await self._saver.in_thread(ensure_manifest, self._saver.apps / name, app.release)

    async def _replaced(self, restored: Collection[Login]) -> Inventory:
        """Return the part of the app's inventory that is replaced."""
        target, plan, work = self._target, self._plan, self._work
        inventory = await self._saver.inventory(self._name, self._app)
        old = [
            login
            for login in inventory.databases
            if login.engine not in work.created and not self._files_only
            # Undoing a move must not take back what is written there meanwhile.
            if login.engine in work.staged or not target.loads.stays_after_move(login)
            if not any(includes_database(other, login) for other in restored)
        ]
        becomes_proxy = is_new_here(plan.app) and not is_new_here(target.before)
        if not plan.trees and not becomes_proxy:  # only a full snapshot restores its type
            loaded = [login for login in old if login.engine in work.staged]
            return Inventory(trees={}, databases=loaded)
        trees = {tree: path for tree, path in inventory.trees.items() if tree != CWD}
        if target.directory and not work.filled:
            trees = {CWD: target.directory, **trees}
        return changed(inventory, trees=trees, databases=old)

    async def _find_excluded(self) -> None:
        """Find the files that the switch leaves to the app. The undo has to leave them, too."""
        saved, trees = self._target.saved, self._inventory.trees
        if saved is None or not self._plan.trees:
            return
        live = TreeLayout(trees, self._app.directory)
        restored = TreeLayout(self._plan.trees, self._plan.app.directory)
        moves = await self._saver.in_thread(paths_to_preserve, saved, live, restored)
        self._target.work = replace(self._work, carried=tuple(move for move in moves if move.inode))
        excluded = {}
        for tree, top in trees.items():
            paths = [move.source[1] for move in moves if move.source[0] == top]
            spared = self._work.spared if top in self._work.directories else ()
            paths += filter(None, (path_below(path, os.path.realpath(top)) for path in spared))
            if paths:
                excluded[tree] = tuple(sorted({*paths}))
        exclusions = saved.read_info().exclusions
        self._inventory = changed(self._inventory, excluded=excluded, exclusions=exclusions)

    async def begin_snapshot(self, *, overwrite: bool) -> None:
        """Save what the switch can't set aside, while the app is paused.

        :param overwrite: whether the user accepts the loss of a database that can't be dumped.
        """
        await self._find_excluded()
        if not self._work.copy:
            return
        saver, target, name, inventory = self._saver, self._target, self._name, self._inventory
        snapshot = SavedAppDirectory(Path(self._work.copy))
        retained = await target.loads.retained_names(inventory.databases)
        target.work = replace(self._work, retained=retained)
        gaps = await saver.write_extras(name, self._app, inventory, snapshot)
        # Links are judged from the files that were copied ahead: set aside, they lead elsewhere.
        ahead = {
            t: path for t, path in inventory.trees.items() if (snapshot.path / f"{t}.json").exists()
        }
        saved_app = await saver.describe(
            name, self._app, changed(inventory, trees=ahead), snapshot, gaps
        )
        dump = partial(
            saver.with_dump,
            interrupt=self._deps.interrupt,
            undumped=partial(self._undumped, overwrite),
            options=DUMP_OPTIONS,
        )
        for login in inventory.databases:
            if login.engine not in retained:
                saved_app = await self._deps.snapshots.with_room(
                    partial(dump, saved_app, login, snapshot)
                )
        self._deps.snapshots.label(snapshot.path, self._occasion)
        pending = replace(
            saved_app,
            partial=True,
            files_only=self._files_only,
            gaps=(*saved_app.gaps, DataGap(app=name, text=PENDING)),
        )
        await saver.complete(snapshot, pending, self._app)
        for database in saved_app.databases:
            target.notes += database.remarks() if database.engine in self._work.staged else ()
        if DATA in inventory.trees:  # what was set aside there will only be in the snapshot
            live, kept = (
                f"{top}/{SET_ASIDE}" for top in (inventory.trees[DATA], snapshot.tree(DATA))
            )
            target.notes = [note.replace(live, kept) for note in target.notes]

    def _undumped(self, overwrite: bool, login: Login, error: OodError) -> DataGap:
        """Go on without a dump of a damaged database, if its content can stay in the server."""
        target, gap = self._target, failed_dump_gap(self._name, login, error)
        if login.engine in self._work.staged and not target.loads.is_staged(login):
            if not overwrite:
                raise DataLossRiskError(f"{gap.text}; its current contents would be lost") from None
            target.notes.append(f"{gap.text}; an undo won't restore its contents")
        target.work = replace(self._work, undumped=(*self._work.undumped, login.engine))
        return gap


def _has_data(trees: Mapping[str, str], is_new: bool) -> bool:
    """Whether there are files to keep; a new app's directories were just created."""
    if not is_new:
        return bool(trees)
    return any(has_content(trees[tree]) for tree in (RELEASE, CWD, DATA) if tree in trees)
