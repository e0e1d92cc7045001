"""Saves all that a site's inventory lists into a directory."""

from __future__ import annotations

import grp
import os
import pwd
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from threading import Event

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common import userfiles
from ood.common.atomic import room_bytes
from ood.common.background import InThread
from ood.common.clock import Periodic, stamp, wall_time
from ood.data import namedfiles
from ood.data.appdata.release import keep_manifest
from ood.data.clients import server_of
from ood.data.contents.copying import EarlierCopy, NoRoomError, Reader, SkippedError, TreeCopy
from ood.data.contents.directories import has_closed_parent, opened
from ood.data.contents.interruption import Interruption, check_interrupted
from ood.data.contents.saved import (
    DATABASES,
    RECORDS,
    SavedDatabase,
    SavedDirectory,
    SavedSite,
    known,
    records,
)
from ood.data.core.gaps import uses
from ood.data.inventory import CWD, RELEASE, Inventory, path_gap, take_inventory, variables
from ood.data.secrets import SiteSecrets
from ood.deploy.releases.archive import has_programs, platform
from ood.detect.facts import Facts
from ood.errors import ConflictError, NotFoundError, OodError
from ood.interfaces import ICertificateCopies, IStore
from ood.interfaces.data import IDatabaseEngine, IDatabases, IStagingEngine
from ood.model.copies import Gap
from ood.model.document import App
from ood.model.logins import Login
from ood.model.release import cache_directory, data_directory
from ood.model.written import STAGING
from ood.system.accounts import SystemUser, find
from ood.system.cloning import sync_disk

SPACE_CHECK_SECONDS = 0.25
"""Interval between checks of free space during a dump, which writes a few hundred MB/s."""

Undumped = Callable[[Login, OodError], Gap]
"""Decides about a database that can't be dumped: returns the gap, or raises."""
Skipped = Callable[[OodError], Gap]
"""Decides likewise about files that can't be copied."""


def _refuse(_login: Login, error: OodError) -> Gap:
    raise error


def _refuse_files(error: OodError) -> Gap:
    raise error


def _login_in(placeholders: Mapping[str, str], engine: str) -> Login:
    """Return where a site reaches a database on another machine."""
    host, port, database = (
        placeholders.get(f"{{{engine}.{key}}}", "") for key in ("host", "port", "database")
    )
    return Login(
        engine=engine, host=host, port=int(port or 0), database=database, user="", password=""
    )


@dataclass(frozen=True)
class Saver:
    """:ivar apps: directory with all apps' files.
    :ivar workers: returns the processes of a site, which may be suspended.
    """

    apps: Path
    store: IStore
    databases: IDatabases
    certificates: ICertificateCopies
    secrets: SiteSecrets
    workers: Callable[[str], tuple[int, ...]]
    clock: IReactorTime
    in_thread: InThread
    facts: Callable[[str, App], Awaitable[Facts]]

    async def inventory(self, name: str, app: App) -> Inventory:
        databases, apps = self.databases, self.store.document.apps
        own, site = databases.of(name), app.part_of or name
        others = [
            (other, login) for other in apps if other != name for login in databases.of(other)
        ]
        saved = [*own, *(login for other, login in others if site in {other, apps[other].part_of})]
        elsewhere = {*databases.engines(name)} - {login.engine for login in own}
        saved += [_login_in(databases.placeholders(name), engine) for engine in elsewhere]
        facts = await self.facts(name, app) if app.is_program else Facts()
        found: Inventory = await self.in_thread(
            partial(take_inventory, facts=facts.databases, others=others),
            self.apps,
            name,
            app,
            own,
            saved,
        )
        return found

    async def sharing(self, app: str, login: Login) -> list[str]:
        """Return the other apps that have a database by its URL, in variables or in ``.env``."""
        apps = self.store.document.apps

        def by_variables() -> set[str]:
            programs = (name for name in apps if name != app and apps[name].is_program)
            return {
                name for name in programs if uses(variables(self.apps, name, apps[name]), login)
            }

        found: set[str] = await self.in_thread(by_variables)
        return sorted({*self.databases.sharing(app, login), *found})

    async def write_trees(
        self,
        name: str,
        app: App,
        trees: Mapping[str, str],
        target: SavedDirectory,
        *,
        earlier: SavedDirectory | None,
        interrupt: Event,
        skipped: Skipped = _refuse_files,
    ) -> list[Gap]:
        """Copy a site's directory trees; return what the copy lacks.

        :param earlier: a previous copy on this machine, whose unchanged files are shared.
        """
        account, workers = find(app.user, app.group), self.workers(name)
        cache = cache_directory(str(self.apps), name, account.uid)
        copy = _TreesCopy(name, account, trees, cache, workers, earlier, interrupt, skipped)
        gaps: list[Gap] = await self.in_thread(copy.write, target)
        return gaps

    async def write(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        target: SavedDirectory,
        *,
        earlier: SavedDirectory | None,
        interrupt: Interruption,
        undumped: Undumped = _refuse,
        skipped: Skipped = _refuse_files,
    ) -> SavedSite:
        """Save a site, and return its description, which :meth:`complete` writes.

        :raises OodError: something can't be saved.
        """
        trees = inventory.trees
        gaps = list(inventory.gaps)
        gaps += await self.write_trees(
            name, app, trees, target, earlier=earlier, interrupt=interrupt, skipped=skipped
        )
        target.write_certificates(self.certificates.copies(app.hosts(name) if trees else ()))
        if trees:
            gaps += await self.in_thread(self._write_extras, name, app, inventory, target)
        databases: list[SavedDatabase] = []
        for login in inventory.databases:
            directory = target.dump(len(databases))
            try:
                databases.append(await self._dump(login, directory, interrupt))
                gaps += [Gap(app=name, text=text) for text in databases[-1].omitted]
            except NoRoomError:
                raise
            except OodError as error:
                check_interrupted(interrupt)
                gaps.append(undumped(login, error))
                await self.in_thread(shutil.rmtree, directory)
        site: SavedSite = await self.in_thread(self._described, name, app, trees, target)
        data = data_directory(str(self.apps), name)
        gaps += [path_gap(name, "a link leads to", path, data) for path in site.outside]
        return msgspec.structs.replace(
            site,
            databases=tuple(databases),
            gaps=tuple(gaps),
            borrowed=inventory.borrowed,
            lenders=inventory.lenders,
            sharers=inventory.sharers,
        )

    async def complete(self, target: SavedDirectory, site: SavedSite, app: App) -> None:
        """Mark a copy as complete, once all of it is on disk."""

        def work() -> None:
            with opened(str(target.path)) as directory:
                sync_disk(directory)
            target.write(site, app)

        await self.in_thread(work)

    def _write_extras(
        self, name: str, app: App, inventory: Inventory, target: SavedDirectory
    ) -> list[Gap]:
        self.secrets.save(name, app, target.path)
        if app.release is not None:
            keep_manifest(self.apps / name, app.release)
            (target.path / RECORDS).mkdir()
            for kept, file in records(self.apps, name, app.release).items():
                with suppress(FileNotFoundError):
                    shutil.copyfile(file, target.path / RECORDS / kept)
        return list(namedfiles.save(name, inventory.files, target.path))

    async def _dump(self, login: Login, directory: Path, interrupt: Interruption) -> SavedDatabase:
        engine = self.databases.engine(login.engine)
        directory.mkdir(parents=True, mode=0o700)
        counted = not IStagingEngine.providedBy(engine)  # others compare the content
        before = await interrupt.run(engine.counts, login) if counted else {}
        omitted = await interrupt.run(write_dump, engine, login, directory, self.clock)
        after = await interrupt.run(engine.counts, login) if counted else {}
        return SavedDatabase(
            engine=login.engine,
            name=login.database,
            rows={table: (count, after.get(table, 0)) for table, count in before.items()},
            external=login.stored() if login.external else None,
            server=await interrupt.run(server_of, engine, login) if login.external else "",
            omitted=tuple(omitted),
        )

    @staticmethod
    def _described(
        name: str, app: App, trees: Mapping[str, str], target: SavedDirectory
    ) -> SavedSite:
        present = [tree for tree in trees if target.tree(tree).is_dir()]
        copies = [target.copied(tree) for tree in present]
        account = find(app.user, app.group)
        programs = any(has_programs(target.tree(tree)) for tree in present)
        users = {uid for copy in copies for uid in copy.users}
        groups = {gid for copy in copies for gid in copy.groups}
        dumps = sum(path.lstat().st_size for path in (target.path / DATABASES).rglob("*"))
        return SavedSite(
            name=name,
            time=stamp(wall_time()),
            release=app.release or "",
            platform=platform() if programs else "",
            owner=(account.uid, account.gid),
            users=known(users, lambda uid: pwd.getpwuid(uid).pw_name),
            groups=known(groups, lambda gid: grp.getgrgid(gid).gr_name),
            files=sum(copy.files for copy in copies),
            size=sum(copy.size for copy in copies) + dumps,
            outside=tuple(sorted({path for copy in copies for path in copy.outside})),
            directory=trees[CWD] if CWD in present else "",
            real_directory=_elsewhere(trees[CWD]) if CWD in present else "",
            closed=CWD in present and has_closed_parent(trees[CWD]),
            partial=not trees,
        )


@dataclass(frozen=True)
class _TreesCopy:
    """Copies the directory trees of one site; blocks on the disk.

    :ivar cache: its downloads. A link there, such as ood's own to Yarn, leads to no data.
    """

    name: str
    account: SystemUser
    trees: Mapping[str, str]
    cache: str
    workers: tuple[int, ...]
    earlier: SavedDirectory | None
    interrupt: Event
    skipped: Skipped

    def write(self, target: SavedDirectory) -> list[Gap]:
        target.path.mkdir(parents=True, exist_ok=True, mode=0o700)
        target.path.chmod(0o700)
        if os.listdir(target.path):
            raise ConflictError(f"{target.path} is not empty", "specify a new or empty directory")
        inside = [os.path.realpath(path) for path in (*self.trees.values(), self.cache)]
        gaps: list[Gap] = []
        for tree, path in self.trees.items():
            if userfiles.is_directory(path):
                gaps += self._copy(tree, path, target, inside)
            elif tree == RELEASE:
                raise NotFoundError(f"the files of {self.name} are not on this machine")
        return gaps

    def _copy(
        self, tree: str, path: str, target: SavedDirectory, inside: Sequence[str]
    ) -> list[Gap]:
        owners = frozenset({self.account.uid, userfiles.owner_of(path)})
        work = TreeCopy(
            Reader(self.account.identity, owners, tuple(inside), self.workers),
            earlier=self._earlier_copy(tree),
            interrupt=self.interrupt,
            left_out=(STAGING,),
            everywhere=True,  # another site's directory may be inside this one
        )
        copy = target.tree(tree)
        copy.mkdir(mode=0o700)
        gaps = []
        try:
            with opened(path) as source:
                work.copy(source, str(copy), path)
        except SkippedError as error:
            gaps.append(self.skipped(error))
        target.write_copied(tree, work.copied)
        return gaps

    def _earlier_copy(self, tree: str) -> EarlierCopy | None:
        if self.earlier is None:
            return None
        try:
            copied = self.earlier.copied(tree)
        except OodError:
            return None
        return EarlierCopy(str(self.earlier.tree(tree)), copied)


async def write_dump(
    engine: IDatabaseEngine, login: Login, directory: Path, clock: IReactorTime
) -> Sequence[str]:
    """Dump a database, but leave enough space on the disk for sites; return what it lacks.

    :raises NoRoomError: the dump doesn't fit.
    """
    full = Interruption()
    omitted: Sequence[str] | None = None

    def check() -> None:
        if room_bytes(os.statvfs(directory)) < 0:
            full.set()

    checks = Periodic(clock, SPACE_CHECK_SECONDS, check)
    try:
        checks.now()
        omitted = await full.run(engine.dump, login, directory)
    except OodError:
        check()  # the disk may have filled up between two checks
        if not full.is_set():
            raise
    finally:
        checks.stop()
    check()
    if full.is_set():
        reason = f"there isn't enough disk space for a dump of the database {login.database}"
        raise NoRoomError(reason, "free some space, then try again", 0)
    return omitted or ()


def _elsewhere(path: str) -> str:
    """Return where a path leads through symlinks; empty if it has none."""
    real = os.path.realpath(path)
    return "" if real == os.path.normpath(path) else real
