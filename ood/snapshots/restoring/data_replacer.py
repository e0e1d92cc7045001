"""The steps of a replacement that need only its journal, and so also run after a crash.

A paused app is marked as stopped in its settings, which the journal later restores. If this
service is killed, the next one therefore doesn't start the app with incomplete data.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import Any

from msgspec.structs import replace
from twisted.logger import Logger

from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.common.background import InThread
from ood.common.reporting import log_on_error
from ood.databases.clients import IEmptyingEngine, IRecreatingEngine
from ood.errors import InvalidError, OodError, WorkerError
from ood.interfaces import IAppData, IApps, IReleases, IRunningCommands, IStore
from ood.interfaces.data import IDatabases
from ood.model.apps.types import PROXY
from ood.model.document import App, Document, to_plain
from ood.model.http.rules import HOLD_MS_MAX, Maintenance
from ood.model.schema.checks import parse_document
from ood.model.settings.key import keys_where, names_by_key
from ood.snapshots.replaceable_directory import ReplaceableDirectory, discard_staging
from ood.snapshots.restore_journal import (
    ABANDONED,
    CLEANING,
    COMMITTED,
    PREPARING,
    REPLACING,
    JournalStore,
    RestoreJournal,
)
from ood.snapshots.restoring.database_loads import DatabaseLoads
from ood.snapshots.restoring.undo_snapshots import UndoSnapshots
from ood.snapshots.saved_app import SavedAppDirectory

HELD = Maintenance(hold=HOLD_MS_MAX)
"""Maintenance mode that holds visitors' requests."""
RESTRICTING_KEYS = keys_where(App, lambda key: key.restricts_visitors)
"""Keys for which a user's change during a replacement wins over the restored release."""


def parse_app_settings(name: str, plain: Mapping[str, Any]) -> App:
    """Parse and validate one app's settings from plain JSON values."""
    return parse_document({"apps": {name: plain}}).app(name)


def _with_changes(name: str, wanted: App, before: App, present: App) -> App:
    """Add the settings that were changed since ``before``, unless the replacement changes them."""
    if wanted.type != present.type:
        return wanted
    changes = {
        key: getattr(present, key)
        for key in App.__struct_fields__
        if key not in {"running", "maintenance"} and getattr(wanted, key) == getattr(before, key)
    }
    for app in (replace(wanted, **changes), wanted):
        with suppress(InvalidError):  # they don't suit the restored release
            return parse_app_settings(name, to_plain(_with_access_rules(app, before, present)))
    return wanted


def _with_access_rules(app: App, before: App, present: App) -> App:
    """Add the access rules that were changed since ``before``, with their origins."""
    changes: dict[str, Any] = {}
    changed: list[str] = []
    for key in RESTRICTING_KEYS:
        field = names_by_key(App)[key]
        old, new = getattr(before, field), getattr(present, field)
        if isinstance(new, Mapping):
            entries = [entry for entry in {**old, **new} if old.get(entry) != new.get(entry)]
            changes[field] = _with_entries(getattr(app, field), new, entries)
            changed += (f"{key}.{entry}" for entry in entries)
        elif old != new:
            changes[field] = new
            changed.append(key)
    return replace(app, origins=_with_entries(app.origins, present.origins, changed), **changes)


def _with_entries(
    values: Mapping[str, Any], source: Mapping[str, Any], entries: Collection[str]
) -> dict[str, Any]:
    """Return ``values`` with ``entries`` as they are in ``source``, which may lack them."""
    kept = {entry: value for entry, value in values.items() if entry not in entries}
    return kept | {entry: source[entry] for entry in entries if entry in source}


@dataclass(frozen=True)
class DataReplacer:
    """Pauses an app, swaps in its restored data and restarts it, or undoes the attempt.

    :ivar undos: turns the replaced data into snapshots.
    :ivar in_thread: runs functions that block on the disk.
    :ivar interrupt: set when ood stops.
    :ivar commands: the commands running in apps, which are ended when an app is paused.
    """

    store: IStore
    apps: IApps
    data: IAppData
    releases: IReleases
    databases: IDatabases
    journals: JournalStore
    undos: UndoSnapshots
    in_thread: InThread
    interrupt: Event
    commands: IRunningCommands

    log = Logger()

    def with_present_state(self, name: str, work: RestoreJournal) -> RestoreJournal:
        """Record whether commands have started or stopped an app, which pausing it would hide."""
        present = self.store.document.apps.get(name)
        if work.before is None or present is None:
            return work
        state: dict[str, Any] = {"running": present.running, "maintenance": present.maintenance}
        before, after = parse_app_settings(name, work.before), parse_app_settings(name, work.after)
        if before.type != PROXY or after.type == PROXY:  # else it only stood in for the app
            after = replace(after, **state)
        return replace(work, before=to_plain(replace(before, **state)), after=to_plain(after))

    async def pause(self, name: str, maintenance: Maintenance | None = HELD) -> None:
        """Stop an app, and hold its requests."""

        def change(document: Document) -> Document:
            app = replace(document.app(name), running=False, maintenance=maintenance)
            return document.with_app(name, app)

        await self.store.update(change)
        await self.wait_until_stopped(name)

    async def wait_until_stopped(self, name: str) -> None:
        # What commands write from now on would be lost.
        await self.commands.end(name, f"the data of {name} is being replaced or moved")
        for app in (name, *self.store.document.companions(name)):
            await self.apps.find(app).settled()

    async def resume(self, name: str, work: RestoreJournal) -> list[str]:
        """Finish or undo a replacement; return what the user has to know."""
        if work.state == COMMITTED:
            await self.switch(name, work, loads := DatabaseLoads(self.databases, name))
            return [*loads.notes, *await self.restart(name, work)]
        if work.state in {PREPARING, REPLACING}:
            await self._undo(name, work)
        elif work.state == CLEANING:
            await self._clean(name, work)
        return []

    async def switch(self, name: str, work: RestoreJournal, loads: DatabaseLoads) -> None:
        """Move the new content into place."""
        present = self.store.document.apps.get(name)
        if work.replaces_data and present is not None and present.running:
            await self.pause(name)  # it was started meanwhile
        try:
            await self.in_thread(self._exchange, work)
        except FileNotFoundError:
            if not self._is_deleted(name, work):
                raise
        await loads.switch(work)

    async def restart(self, name: str, work: RestoreJournal) -> list[str]:
        """Run the app on its new content; return why it doesn't start, if so."""
        notes: list[str] = []
        try:  # the app may have been sandboxed when it was saved and not now, or the reverse
            await self.data.seal(name, parse_app_settings(name, work.after))
            if work.directories:
                await self.data.link_shared(name, parse_app_settings(name, work.after))
                await self.releases.repair(name, parse_app_settings(name, work.after))
        except OodError as error:
            notes += (error.message, *error.details, *map(str, error.remedies))
        notes += await self._resume_app(name, work, work.after)
        if work.trees is None:
            await self._clean(name, replace(work, staged=(), made=()))
        else:
            self.journals.move(name, self.undos.pending)
        return notes

    def _exchange(self, work: RestoreJournal) -> None:
        for move in work.carried:
            with ReplaceableDirectory(move.target[0]) as directory:
                directory.preserve(move)
        for path in work.directories:
            with ReplaceableDirectory(path) as directory:
                directory.replace(work.spared)
        for path, content in work.records.items():
            Path(path).parent.mkdir(exist_ok=True, mode=0o700)
            replace_file(Path(path), content.encode())

    async def _undo(self, name: str, work: RestoreJournal) -> None:
        if work.state == REPLACING:
            if work.copy:
                await self._load_back(name, work)
            await self.empty_again(name, work)
            work = replace(work, state=PREPARING)
            self.journals.write(name, work)
        await self.drop_recreated(name, work)
        for engine in work.created:
            with log_on_error(f"can't remove the empty {engine} database of {name}"):
                await self.databases.remove(name, engine)
        if work.before is None:
            await self.set_app(name, None)
        else:
            await self._resume_app(name, work, work.before)
        await self._cancel_snapshot(name, work)
        await self._clean(name, work)

    async def _cancel_snapshot(self, name: str, work: RestoreJournal) -> None:
        with log_on_error(f"can't discard the unfinished snapshot of {name}", OSError):
            await self.undos.cancel(name, work)

    async def _load_back(self, name: str, work: RestoreJournal) -> None:
        saved, loads = SavedAppDirectory(Path(work.copy)), DatabaseLoads(self.databases, name)
        for number, database in enumerate(saved.read_info().databases):
            login = loads.login(database.engine)
            if login and (work.overwritten is None or login.engine in work.overwritten):
                await loads.overwrite(login, saved.dump(number))

    async def empty_again(self, name: str, work: RestoreJournal) -> None:
        """Undo the loads into external databases that had no tables, and so have no snapshot.

        The next attempt would take the tables for the app's data, and keep them. A database
        without any may be untouched, and keeps its other objects.
        """
        for login in self.databases.of(name):
            if login.engine in work.created and login.engine in (work.overwritten or ()):
                engine = self.databases.engine_of(login)
                if IEmptyingEngine.providedBy(engine) and await engine.counts(login):
                    await IEmptyingEngine(engine).empty(login)

    async def drop_recreated(self, name: str, work: RestoreJournal) -> None:
        for login in self.databases.of(name):
            if login.engine in work.recreated:
                await IRecreatingEngine(self.databases.engine_of(login)).drop_recreated(login)

    async def abandon(self, name: str, work: RestoreJournal) -> None:
        """Give up undoing a load in place; visitors needn't wait any more."""
        self.journals.write(name, replace(work, state=ABANDONED))
        if work.before is not None and name in self.store.document.apps:
            await self.pause(name, parse_app_settings(name, work.before).maintenance)
        await self._cancel_snapshot(name, work)
        await self.in_thread(self._discard, work)

    async def _clean(self, name: str, work: RestoreJournal) -> None:
        """Remove unused content. If that is interrupted, the next run of ood goes on with it."""
        try:
            self.journals.write(name, replace(work, state=CLEANING))
        except OSError:  # the disk is full, and an earlier state must not be resumed
            self.journals.remove(name)
        is_clean = await self.in_thread(self._discard, work)
        await DatabaseLoads(self.databases, name).unstage(work.staged)
        if is_clean:
            self.journals.remove(name)

    def _discard(self, work: RestoreJournal) -> bool:
        """Remove temporary files; return False if ood stops first."""
        if not discard_staging(work.directories, self.interrupt):
            return False
        remove_empty_directories(work.made)
        return True

    async def _resume_app(
        self, name: str, work: RestoreJournal, wanted: Mapping[str, Any]
    ) -> list[str]:
        """Start an app if it should run, then admit its visitors; return why it doesn't start.

        :param wanted: its settings, apart from changes that commands have made meanwhile.
        """
        if self._is_deleted(name, work):
            return []
        app, present = parse_app_settings(name, wanted), self.store.document.apps.get(name)
        if work.before is not None and present is not None:
            app = _with_changes(name, app, parse_app_settings(name, work.before), present)
        if app == present:  # it wasn't paused yet
            return []
        if not app.running:
            await self.set_app(name, app)
            return []
        await self.set_app(name, replace(app, maintenance=HELD))
        notes = []
        try:
            await self.apps.find(name).settled()
        except WorkerError as error:  # its state shows the error, too
            self.log.warn("{name} failed to start: {error}", name=name, error=str(error))
            notes.append(f"the app failed to start: {error}")

        def admit(document: Document) -> Document:
            if name not in document.apps:
                return document
            return document.with_app(name, replace(document.app(name), maintenance=app.maintenance))

        await self.store.update(admit)
        return notes

    def _is_deleted(self, name: str, work: RestoreJournal) -> bool:
        return work.before is not None and name not in self.store.document.apps

    async def set_app(self, name: str, app: App | None) -> None:
        def change(document: Document) -> Document:
            return document.without_app(name) if app is None else document.with_app(name, app)

        await self.store.update(change)


def remove_empty_directories(directories: Iterable[str]) -> None:
    """Remove directories that have no content, the last one first."""
    for path in reversed([*directories]):
        with suppress(OSError), userfiles.open_parent(path, follow=False) as (parent, name):
            os.rmdir(name, dir_fd=parent)
