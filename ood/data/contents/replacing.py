"""Replaces a site's data while its visitors wait.

The site is marked as stopped in its settings, which the journal later restores. If this service is
killed, the next one therefore doesn't start the site with incomplete data.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import Any

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file, sync_directory
from ood.common.background import InThread, to_the_end
from ood.data.clients import NotLoadableError
from ood.data.contents.directories import ReplaceableDirectory
from ood.data.contents.plan import Planned
from ood.data.contents.saved import Owners, SavedDirectory, SavedSite
from ood.errors import InvalidError, OodError, WorkerError
from ood.interfaces import IApps, IStore
from ood.interfaces.data import IDatabases
from ood.model.apptypes import PROXY
from ood.model.document import App, Document, to_plain
from ood.model.logins import Login
from ood.model.rules import HOLD_MS_MAX, Maintenance
from ood.model.schema.checks import parse_document
from ood.procmon.system.accounts import find

PREPARING, REPLACING, COMMITTED, CLEANING = "preparing", "replacing", "committed", "cleaning"
"""Progress of a replacement. Before :data:`REPLACING` the databases are unchanged. From
:data:`COMMITTED` on it is finished instead of undone. While :data:`CLEANING`, only the previous
files remain to be removed.
"""
HELD = Maintenance(hold=HOLD_MS_MAX)
"""Maintenance mode that holds visitors' requests."""


class Replacement(msgspec.Struct, frozen=True, kw_only=True):
    """:ivar before: the site's previous settings; None if it didn't exist.
    :ivar after: its new settings.
    :ivar directories: directories that are replaced.
    :ivar copy: path of a copy of the previous content, once it is complete.
    :ivar databases: number of databases that are replaced.
    :ivar records: ood's own files to write, by path.
    """

    state: str
    before: Mapping[str, Any] | None
    after: Mapping[str, Any]
    directories: tuple[str, ...] = msgspec.field(default=(), name="places")
    copy: str = ""
    databases: int = 0
    records: Mapping[str, str] = {}


def _settings(name: str, plain: Mapping[str, Any]) -> App:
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
    try:
        return _settings(name, to_plain(msgspec.structs.replace(wanted, **changes)))
    except InvalidError:  # they don't suit the restored release
        return wanted


class Journals:
    """One file for each site whose data is being replaced.

    :param directory: directory of the files.
    """

    log = Logger()

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def read(self) -> dict[str, Replacement]:
        """Return interrupted replacements by the site's name."""
        found = {}
        for path in self._directory.glob("[!.]*.json"):
            name = path.name.removesuffix(".json")
            try:
                found[name] = msgspec.json.decode(path.read_bytes(), type=Replacement)  # noqa: TID251 - ood's own record
            except (OSError, msgspec.DecodeError) as error:
                self.log.error("{path} can't be read: {error}", path=path, error=error)
        return found

    def write(self, name: str, replacement: Replacement) -> None:
        """Store the progress of a replacement durably."""
        for directory in (self._directory.parent, self._directory):
            directory.mkdir(exist_ok=True, mode=0o700)
        replace_file(self._directory / f"{name}.json", msgspec.json.encode(replacement))

    def remove(self, name: str) -> None:
        with suppress(FileNotFoundError):
            (self._directory / f"{name}.json").unlink()
            sync_directory(self._directory)


@dataclass(frozen=True)
class Replacer:
    """:ivar in_thread: runs functions that block on the disk.
    :ivar interrupt: set when ood stops.
    """

    store: IStore
    apps: IApps
    databases: IDatabases
    journals: Journals
    in_thread: InThread
    interrupt: Event

    log = Logger()

    async def replace(
        self,
        name: str,
        saved: SavedDirectory,
        plan: Planned,
        keep: Callable[[App | None], Awaitable[Path | None]] | None,
        *,
        spent: bool,
    ) -> None:
        """Replace a site's data with a saved copy.

        :param spent: whether the saved data isn't needed afterwards.
        :param keep: saves the present data with the given settings, and returns the path, if
            there is any data; None for a new site.
        :raises OodError: it failed; the previous state is restored, or will be by :meth:`resume`.
        """
        site = saved.site()
        before = self.store.document.apps.get(name)
        work = Replacement(
            state=PREPARING,
            before=None if before is None else to_plain(before),
            after=to_plain(plan.app),
            directories=tuple(plan.trees.values()),
            records=plan.records,
        )
        replaced: list[str] = []
        paused = False
        try:
            self.journals.write(name, work)
            await self.in_thread(self._prepare, saved, site, plan, spent)
            if before is not None and keep is not None:
                await keep(before)  # visitors then wait only for an incremental copy
                work = self._with_present_state(name, work)
                self.journals.write(name, work)
                paused = True
                await self._pause(name)
            copy = None if keep is None else await keep(before)
            work = msgspec.structs.replace(work, copy=str(copy or ""), state=REPLACING)
            self.journals.write(name, work)
            await self._load(name, site, saved, replaced)
            work = msgspec.structs.replace(work, state=COMMITTED)
            self.journals.write(name, work)
        except BaseException:
            if not paused:
                work = self._with_present_state(name, work)
            if not replaced:  # then the databases needn't respond
                work = msgspec.structs.replace(work, state=PREPARING)
            await to_the_end(self.undo(name, work))
            raise
        await self.finish(name, work)

    def _with_present_state(self, name: str, work: Replacement) -> Replacement:
        """Record whether commands have started or stopped a site, which pausing it would hide."""
        present = self.store.document.apps.get(name)
        if work.before is None or present is None:
            return work
        state: dict[str, Any] = {"running": present.running, "maintenance": present.maintenance}
        before, after = _settings(name, work.before), _settings(name, work.after)
        if before.type != PROXY or after.type == PROXY:  # else it only stood in for the site
            after = msgspec.structs.replace(after, **state)
        before = msgspec.structs.replace(before, **state)
        return msgspec.structs.replace(work, before=to_plain(before), after=to_plain(after))

    def _prepare(self, saved: SavedDirectory, site: SavedSite, plan: Planned, spent: bool) -> None:
        account = find(plan.app.user, plan.app.group)
        owners = Owners(site, (account.uid, account.gid))
        for name, path in plan.trees.items():
            with ReplaceableDirectory(path) as directory:
                directory.prepare(saved.tree(name), owners, self.interrupt, spent=spent)

    async def hold(self, name: str) -> None:
        """Stop a site, and hold its requests until :meth:`release`."""
        before = to_plain(self.store.document.app(name))
        self.journals.write(name, Replacement(state=PREPARING, before=before, after=before))
        await self._pause(name)

    async def release(self, name: str, after: App | None) -> None:
        """Resume a site after :meth:`hold`.

        :param after: its new settings; None keeps the previous ones.
        """
        work = self.journals.read()[name]
        if after is not None:
            work = msgspec.structs.replace(work, state=COMMITTED, after=to_plain(after))
            self.journals.write(name, work)
        await self.resume(name, work)

    async def _pause(self, name: str) -> None:
        """Stop a site, and hold its requests."""

        def change(document: Document) -> Document:
            app = msgspec.structs.replace(document.app(name), running=False, maintenance=HELD)
            return document.with_app(name, app)

        await self.store.update(change)
        await self.apps.find(name).settled()

    async def _resume_site(self, name: str, work: Replacement, wanted: Mapping[str, Any]) -> None:
        """Start a site if it should run, then admit its visitors.

        :param wanted: its settings, apart from changes that commands have made meanwhile.
        """
        if self._is_deleted(name, work):
            return
        app, present = _settings(name, wanted), self.store.document.apps.get(name)
        if work.before is not None and present is not None:
            app = _with_changes(name, app, _settings(name, work.before), present)
        if not app.running:
            await self._store(name, app)
            return
        await self._store(name, msgspec.structs.replace(app, maintenance=HELD))
        try:
            await self.apps.find(name).settled()
        except WorkerError as error:  # its state shows the error, too
            self.log.warn("{name} doesn't start: {error}", name=name, error=str(error))

        def admit(document: Document) -> Document:
            if name not in document.apps:
                return document
            started = msgspec.structs.replace(document.app(name), maintenance=app.maintenance)
            return document.with_app(name, started)

        await self.store.update(admit)

    def _is_deleted(self, name: str, work: Replacement) -> bool:
        return work.before is not None and name not in self.store.document.apps

    # -- databases

    async def _load(
        self, name: str, site: SavedSite, saved: SavedDirectory, replaced: list[str]
    ) -> None:
        """Load the dumps into the site's databases, which are created if necessary.

        :param replaced: collects the name of each loaded database.
        """
        free = list(self.databases.of(name))
        for number, database in enumerate(site.databases):
            engine = self.databases.engine(database.engine)
            login = _matching_login(free, database.engine, database.name)
            if login is not None:
                free.remove(login)
            elif database.external is not None:
                login = database.external
                await self.databases.keep(name, login)
                if await engine.counts(login):
                    continue  # it is external, and still exists
            else:
                login = await self.databases.provide(name, database.engine)
            try:
                await engine.load(login, saved.dump(number))
            except NotLoadableError as error:
                self.log.warn("a database of {name} stays: {error}", name=name, error=str(error))
            else:
                replaced.append(login.database)

    # -- steps that also run after an interruption

    async def resume(self, name: str, work: Replacement) -> None:
        """Finish or undo an interrupted replacement."""
        if work.state in {COMMITTED, CLEANING}:
            await self.finish(name, work)
        else:
            await self.undo(name, work)

    async def finish(self, name: str, work: Replacement) -> None:
        """Move the new content into place, and restart the site."""
        if work.state == COMMITTED:
            present = self.store.document.apps.get(name)
            if work.directories and present is not None and present.running:
                await self._pause(name)  # a command has started it meanwhile
            try:
                await self.in_thread(self._exchange, work)
            except FileNotFoundError:
                if not self._is_deleted(name, work):
                    raise
            await self._resume_site(name, work, work.after)
            self.journals.write(name, msgspec.structs.replace(work, state=CLEANING))
        if await self.in_thread(self._discard, work):
            self.journals.remove(name)

    def _exchange(self, work: Replacement) -> None:
        for path in work.directories:
            with ReplaceableDirectory(path) as directory:
                directory.replace()
        for path, content in work.records.items():
            Path(path).parent.mkdir(exist_ok=True, mode=0o700)
            replace_file(Path(path), content.encode())

    def _discard(self, work: Replacement) -> bool:
        """Remove temporary files; return False if the next run has to finish the job."""
        for path in work.directories:
            try:
                with ReplaceableDirectory(path) as directory:
                    directory.discard(self.interrupt)
            except FileNotFoundError:
                continue  # it didn't exist before
            except (OSError, OodError) as error:
                if self.interrupt.is_set():
                    return False
                self.log.warn("{path} has previous files: {error}", path=path, error=error)
        return True

    async def undo(self, name: str, work: Replacement) -> None:
        if work.state == REPLACING and work.copy:
            saved = SavedDirectory(Path(work.copy))
            await self._load(name, saved.site(), saved, [])
        if not await self.in_thread(self._discard, work):
            return
        if work.before is None:
            await self._store(name, None)
        else:
            await self._resume_site(name, work, work.before)
        self.journals.remove(name)

    async def _store(self, name: str, app: App | None) -> None:
        def change(document: Document) -> Document:
            return document.without_app(name) if app is None else document.with_app(name, app)

        await self.store.update(change)


def _matching_login(logins: Sequence[Login], engine: str, name: str) -> Login | None:
    """Return the login for a saved database; on another machine it may have another name."""
    candidates = [login for login in logins if login.engine == engine]
    return next(
        (login for login in candidates if login.database == name), next(iter(candidates), None)
    )
