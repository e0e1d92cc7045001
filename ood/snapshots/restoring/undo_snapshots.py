"""Completes the snapshot that undoes a replacement, once the app runs again.

The switch has only set the previous files and databases aside. They are removed when the snapshot
is complete, or has been deleted, and never before. Until then it is *pending*: on disk it is
partial, with a gap, and keeps the journal of its replacement. Every step can be repeated.
"""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from ood.common.progress import track_progress
from ood.errors import OodError
from ood.interfaces.data import IRetainingEngine
from ood.model.data.dumps import DumpOptions
from ood.model.data.snapshots import DataGap, Snapshot
from ood.model.logins import Login
from ood.persistent_files.release_tree import note_restore
from ood.snapshots.copying import tree_jobs
from ood.snapshots.interruption import Interruption
from ood.snapshots.inventory import RELEASE, Inventory
from ood.snapshots.replaceable_directory import ReplaceableDirectory, discard_staging
from ood.snapshots.restore_journal import JournalStore, RestoreJournal
from ood.snapshots.restoring.database_loads import DatabaseLoads, undumped_note
from ood.snapshots.saved_app import SavedAppDirectory, SavedAppInfo
from ood.snapshots.saving.app_saver import AppSaver
from ood.snapshots.store import SnapshotStore

PENDING = "the replaced data, which is set aside until this snapshot is complete"
"""The gap of a pending snapshot. This text is stored and compared, so it must not change."""
DUMP_OPTIONS = DumpOptions(compressed=True)
DUMP_ATTEMPTS = 2
"""A dump that fails once may have lost its connection; twice, and the database is damaged."""


def failed_dump_gap(name: str, login: Login, error: OodError) -> DataGap:
    """Return the warning that a snapshot lacks a database, because its dump failed."""
    return DataGap(
        app=name, text=f"the database {login.database} couldn't be dumped: {error.message}"
    )


def describe_pending(snapshot: Snapshot, work: RestoreJournal | None) -> Snapshot:
    """Mark an unfinished undo snapshot as in progress; return any other unchanged.

    The result describes the data that the snapshot will have, since a rollback completes it first.

    :param work: the journal of the app's unfinished restore, if any.
    """
    gaps = tuple(gap for gap in snapshot.gaps if gap.text != PENDING)
    if work is None or Path(work.copy).name != snapshot.name or gaps == snapshot.gaps:
        return snapshot
    return replace(
        snapshot, in_progress=True, partial=snapshot.files_only or not work.trees, gaps=gaps
    )


@dataclass(frozen=True)
class UndoSnapshots:
    """Turns the data that a restore has replaced into a snapshot that can undo it.

    :ivar pending: the journals of the restores whose replaced data isn't in a snapshot yet.
    """

    saver: AppSaver
    snapshots: SnapshotStore
    pending: JournalStore
    interrupt: Interruption

    async def complete(self, name: str, work: RestoreJournal) -> list[str]:
        """Complete a snapshot, and remove what was set aside; return what the user has to know."""
        snapshot, notes = SavedAppDirectory(Path(work.copy)), []
        saved_app = None if _is_deleted(snapshot) else snapshot.read_info()
        if saved_app is not None and saved_app != _settled(saved_app):
            with self.snapshots.using(snapshot.path), track_progress("saving the old data"):
                saved_app = await self.snapshots.with_room(lambda: self._fill(name, work, snapshot))
        if (left := (work.trees or {}).get(RELEASE)) and left not in work.directories:
            await self.saver.in_thread(note_restore, Path(left))
        with track_progress("removing the old data"):
            for login in self._logins(name, work):
                notes += await self._drop(login, work.retained[login.engine], saved_app)
            if await self.saver.in_thread(discard_staging, work.directories, self.interrupt):
                self.pending.remove(name)
        return notes

    async def cancel(self, name: str, work: RestoreJournal) -> None:
        """Reduce the snapshot of a failed replacement to the databases that it has overwritten."""
        if not work.copy or work.trees is None:
            return
        snapshot = SavedAppDirectory(Path(work.copy))
        if not work.overwritten or _is_deleted(snapshot):
            await self.saver.in_thread(self.snapshots.remove, snapshot.path)
            return
        for tree in filter(Path.exists, map(snapshot.tree, work.trees)):
            await self.saver.in_thread(tree_jobs.remove, tree, self.interrupt)
        snapshot.write(_settled(snapshot.read_info()), snapshot.read_settings(name))

    def releases(self, name: str) -> list[str]:
        """Return the release that an app's pending snapshot still needs, if any."""
        work = self.pending.read(name)
        path = None if work is None else (work.trees or {}).get(RELEASE)
        return [os.path.basename(path)] if path else []

    def _logins(self, name: str, work: RestoreJournal) -> list[Login]:
        logins = map(DatabaseLoads(self.saver.databases, name).login, work.retained)
        return [login for login in logins if login is not None and not login.external]

    def _engine(self, login: Login) -> IRetainingEngine:
        return IRetainingEngine(self.saver.databases.engine_of(login))

    async def _fill(
        self, name: str, work: RestoreJournal, snapshot: SavedAppDirectory
    ) -> SavedAppInfo:
        saved_app, logins = _settled(snapshot.read_info()), self._logins(name, work)
        await self.saver.in_thread(_remove_unrecorded_dumps, snapshot, len(work.retained))
        saved_app = await self._with_trees(saved_app, work, snapshot)
        for login in logins:
            saved_app = await self._with_dump(
                saved_app, login, work.retained[login.engine], snapshot
            )
        for engine in work.retained.keys() - {login.engine for login in logins}:
            saved_app = saved_app.with_failure(
                DataGap(app=name, text=f"its {engine} database was removed")
            )
        await self.saver.complete(snapshot, saved_app, snapshot.read_settings(name))
        return saved_app

    async def _with_trees(
        self, saved_app: SavedAppInfo, work: RestoreJournal, snapshot: SavedAppDirectory
    ) -> SavedAppInfo:
        name, app, trees = (
            saved_app.name,
            snapshot.read_settings(saved_app.name),
            dict(work.trees or {}),
        )
        if not trees:
            return saved_app
        whole = Inventory(trees={**trees}, databases=())
        if RELEASE in trees and not os.path.lexists(trees[RELEASE]):
            del trees[RELEASE]  # the files that were copied ahead remain
            text = f"the last changes in its release {saved_app.release}, which was removed"
            saved_app = saved_app.with_failure(DataGap(app=name, text=text))
        with ExitStack() as stack:
            aside = {
                tree: stack.enter_context(
                    stack.enter_context(ReplaceableDirectory(path)).open_previous()
                )
                for tree, path in trees.items()
                if path in work.directories
            }
            await self.saver.write_trees(
                name,
                app,
                Inventory(trees=trees, databases=()),
                snapshot,
                earlier=self.snapshots.newest_files(name),
                interrupt=self.interrupt,
                aside=aside,
            )
        described = await self.saver.describe(name, app, whole, snapshot, saved_app.gaps)
        return replace(
            described,
            time=saved_app.time,
            databases=saved_app.databases,
            files_only=saved_app.files_only,
            borrowed=saved_app.borrowed,
            lenders=saved_app.lenders,
            gaps=tuple(dict.fromkeys(described.gaps)),
            failures=saved_app.failures,
            excluded=saved_app.excluded,
            exclusions=saved_app.exclusions,
            format=saved_app.format,
        )

    async def _with_dump(
        self, saved_app: SavedAppInfo, login: Login, kept: str, snapshot: SavedAppDirectory
    ) -> SavedAppInfo:
        """Add the dump of a retained database under the live one's name, or a gap."""
        old, dumped = await self._engine(login).retained(login, kept), saved_app
        for _ in range(DUMP_ATTEMPTS):
            dumped = await self.saver.with_dump(
                saved_app,
                old,
                snapshot,
                interrupt=self.interrupt,
                undumped=lambda _, error: failed_dump_gap(saved_app.name, login, error),
                options=DUMP_OPTIONS,
            )
            if dumped.failures == saved_app.failures:
                return _renamed(dumped, kept, login.database)
            await self._engine(login).retained(login, kept)  # a server that is down is no damage
        return dumped

    async def _drop(self, login: Login, kept: str, saved_app: SavedAppInfo | None) -> list[str]:
        """Drop a retained database unless the snapshot lacks it; return notes."""
        engine = self._engine(login)
        dumps = [
            dump
            for dump in (saved_app.databases if saved_app else ())
            if dump.engine == login.engine
        ]
        if saved_app is not None and not dumps:
            return [undumped_note(login, kept)]
        notes = [note for dump in dumps for note in dump.remarks()]
        try:
            await engine.drop_retained(login, kept)
        except OodError as error:
            await engine.retained(login, kept)  # if the server is down, try again later
            notes.append(f"the unused database {kept} can't be dropped: {error.message}")
        return notes


def _is_deleted(snapshot: SavedAppDirectory) -> bool:
    try:
        (snapshot.path / "site.json").lstat()
    except FileNotFoundError:  # any other error must not cost the data
        return True
    return False


def _settled(saved_app: SavedAppInfo) -> SavedAppInfo:
    return replace(saved_app, gaps=tuple(gap for gap in saved_app.gaps if gap.text != PENDING))


def _remove_unrecorded_dumps(snapshot: SavedAppDirectory, count: int) -> None:
    first = len(snapshot.read_info().databases)
    for number in range(first, first + count):
        with suppress(FileNotFoundError):
            shutil.rmtree(snapshot.dump(number))


def _renamed(saved_app: SavedAppInfo, old: str, new: str) -> SavedAppInfo:
    """Give the last database of a saved app another name, also in messages."""
    *others, last = saved_app.databases
    last = replace(last, name=new, omitted=tuple(text.replace(old, new) for text in last.omitted))
    gaps = tuple(replace(gap, text=gap.text.replace(old, new)) for gap in saved_app.gaps)
    return replace(saved_app, databases=(*others, last), gaps=gaps)
