"""Saves all that an app's inventory lists into a directory."""

from __future__ import annotations

import grp
import os
import pwd
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from dataclasses import replace as changed
from functools import partial
from pathlib import Path
from shlex import quote
from threading import Event

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common import userfiles
from ood.common.background import InThread
from ood.common.clock import to_rfc3339, wall_time
from ood.common.progress import track_progress
from ood.deploy.releases.tarball import platform
from ood.detect.facts import Facts
from ood.detect.variables.running import read_app_variables
from ood.errors import ConflictError, NotFoundError, OodError, Remedy
from ood.interfaces import ICertificateExports, IStore
from ood.interfaces.data import IDatabases
from ood.model.data.dumps import COMPRESSED, DumpOptions
from ood.model.data.env_references import uses_database
from ood.model.data.snapshots import DataGap
from ood.model.deployment.release import cache_directory, data_directory
from ood.model.document import App
from ood.model.logins import Login
from ood.persistent_files import parking
from ood.persistent_files.release_tree import ensure_manifest
from ood.snapshots import referenced_files
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.copying.file_index import INDEX
from ood.snapshots.copying.tree_copier import NoRoomError, ReadAccess, SkippedFilesError
from ood.snapshots.copying.tree_jobs import LiveTree, SaveTreesJob
from ood.snapshots.interruption import Interruption
from ood.snapshots.inventory import (
    CWD,
    RELEASE,
    TREES,
    Inventory,
    app_trees,
    excluded_paths,
    outside_path_gap,
    take_inventory,
)
from ood.snapshots.replaceable_directory import has_private_parent, open_app_directory
from ood.snapshots.saved_app import (
    FORMAT,
    PLAIN_FORMAT,
    RECORDS,
    SavedAppDirectory,
    SavedAppInfo,
    look_up_existing,
    release_record_paths,
)
from ood.snapshots.saving.database_dumper import DatabaseDumper
from ood.system.accounts import find_account
from ood.system.filecopy import SyncBatch
from ood.system.programs.child import check_interrupted

OnDumpError = Callable[[Login, OodError], DataGap]
"""Decides about a database that can't be dumped: returns the gap, or raises."""
OnCopyError = Callable[[OodError], DataGap]
"""Decides likewise about files that can't be copied."""


def _refuse(_login: Login, error: OodError) -> DataGap:
    raise error


def _refuse_files(error: OodError) -> DataGap:
    raise error


def _login_in(placeholders: Mapping[str, str], engine: str) -> Login:
    """Return where an app reaches a database on another machine."""
    host, port, database = (
        placeholders.get(f"{{{engine}.{key}}}", "") for key in ("host", "port", "database")
    )
    return Login(
        engine=engine, host=host, port=int(port or 0), database=database, user="", password=""
    )


@dataclass(frozen=True)
class AppSaver:
    """Saves an app's files, databases and settings for a snapshot, a backup or a move.

    :ivar apps: directory with all apps' files.
    :ivar workers: returns an app's process IDs, so that it can be suspended for a consistent copy.
    :ivar facts: returns the analysis of an app's source code.
    """

    apps: Path
    store: IStore
    databases: IDatabases
    certificates: ICertificateExports
    secrets: AppSecrets
    workers: Callable[[str], tuple[int, ...]]
    clock: IReactorTime
    in_thread: InThread
    facts: Callable[[str, App], Awaitable[Facts]]

    async def files(
        self, name: str, app: App, *, excluding: Sequence[str] = (), for_backup: bool = False
    ) -> Inventory:
        """Return just the part of the inventory that is about directories and surroundings."""
        find_paths = partial(excluded_paths, self.apps, name, app, excluding)
        document = self.store.document
        from ood.snapshots.saving.surroundings import Survey, Surveyor  # noqa: PLC0415 - large

        survey: Survey = await self.in_thread(
            lambda: Surveyor(self.apps, document, name, app, for_backup=for_backup).survey()
        )
        return Inventory(
            trees=app_trees(self.apps, name, app),
            databases=(),
            gaps=survey.gaps,
            excluded=survey.excluded | (await self.in_thread(find_paths) if excluding else {}),
            exclusions=tuple(excluding),
            served=survey.served,
            save_surroundings=partial(survey.save, name),
        )

    async def inventory(
        self, name: str, app: App, *, excluding: Sequence[str] = (), for_backup: bool = False
    ) -> Inventory:
        """List the directories, databases and files to save for an app.

        :param excluding: entries of ``backupExclude``.
        :param for_backup: whether to include nginx's files, and the directories that it serves.
        """
        databases, apps = self.databases, self.store.document.apps
        own, parent = databases.of(name), app.part_of or name
        others = [
            (other, login) for other in apps if other != name for login in databases.of(other)
        ]
        saved = [
            *own,
            *(login for other, login in others if parent in {other, apps[other].part_of}),
        ]
        elsewhere = {*databases.engines(name)} - {login.engine for login in own}
        saved += [_login_in(databases.placeholders(name), engine) for engine in elsewhere]
        facts = await self.facts(name, app) if app.is_program else Facts()
        files = await self.files(name, app, excluding=excluding, for_backup=for_backup)
        take = partial(
            take_inventory, self.apps, name, app, own, saved, facts=facts.databases, others=others
        )
        served = [*files.served.values()]
        found: Inventory = await self.in_thread(partial(take, served=served))
        if for_backup and found.gaps and (neighbours := self._saved_beside(name, app)):
            for other in neighbours:  # their backups may have what this one lacks
                served += (await self.files(other, apps[other], for_backup=True)).served.values()
            found = await self.in_thread(partial(take, served=served))
        return changed(
            found,
            gaps=tuple(dict.fromkeys((*found.gaps, *files.gaps))),
            excluded=files.excluded,
            exclusions=files.exclusions,
            served=files.served,
            save_surroundings=files.save_surroundings,
        )

    def _saved_beside(self, name: str, app: App) -> list[str]:
        """Return the other apps in an app's own directory that are backed up."""
        others = self.store.document.without_app(name).apps if app.cwd and not app.release else {}
        return [
            other
            for other, beside in others.items()
            if beside.backups and beside.own_directory == app.own_directory
        ]

    async def apps_using(self, app: str, login: Login) -> list[str]:
        """Return the other apps that have a database by its URL, in variables or in ``.env``."""
        apps = self.store.document.apps

        def by_variables() -> set[str]:
            programs = (name for name in apps if name != app and apps[name].is_program)
            return {
                name
                for name in programs
                if uses_database(read_app_variables(self.apps, name, apps[name]), login)
            }

        found: set[str] = await self.in_thread(by_variables)
        return sorted({*self.databases.sharing(app, login), *found})

    async def write_trees(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        target: SavedAppDirectory,
        *,
        earlier: SavedAppDirectory | None,
        interrupt: Event,
        ahead: bool = False,
        aside: Mapping[str, int] | None = None,
        stored: Path | None = None,
        skipped: OnCopyError = _refuse_files,
    ) -> list[DataGap]:
        """Bring the copies of an app's directory trees up to date; return what they lack.

        :param earlier: a snapshot whose unchanged files are shared.
        :param aside: open directories with the former content of trees, which the app no longer
            uses. They are read instead.
        :param stored: see :class:`SaveTreesJob`, as for ``ahead``.
        """
        account = find_account(app.user, app.group)
        workers = self.workers(name) if aside is None else ()
        # Older releases link to their package manager, which a restore downloads again.
        managers = f"{cache_directory(str(self.apps), name, account.uid)}/managers"
        # After a restore, a replaced release's links lead through the new data to the new release.
        roots = (managers, str(self.apps / name / "releases")) if aside else (managers,)
        shared = [str(earlier.tree(tree)) for tree in TREES] if earlier else []

        def work(paths: Mapping[str, str]) -> list[SkippedFilesError]:
            for directory in reversed((target.path, *target.path.parents[:2])):
                directory.mkdir(parents=True, exist_ok=True, mode=0o700)
            target.path.chmod(0o700)
            reader = ReadAccess(account.identity, frozenset({account.uid}), roots, workers)
            with parking.lock_parked_files(self.apps / name), ExitStack() as stack:
                trees = _open_trees(stack, name, inventory, paths, reader, aside=aside or {})
                job = SaveTreesJob(
                    trees=trees, target=target.path, earlier=shared, ahead=ahead, stored=stored
                )
                return job.run(interrupt, meter) if trees else []

        with track_progress("copying files") as meter:
            gaps = [skipped(error) for error in await self.in_thread(work, inventory.trees)]
            # Other users' files among the served ones must not keep the app's own from being saved.
            errors = await self.in_thread(work, inventory.served) if inventory.served else ()
            return gaps + [DataGap(app=name, text=one.message, hint=one.hint) for one in errors]

    async def write(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        target: SavedAppDirectory,
        *,
        earlier: SavedAppDirectory | None,
        interrupt: Interruption,
        undumped: OnDumpError = _refuse,
        skipped: OnCopyError = _refuse_files,
        stored: Path | None = None,
        options: DumpOptions | None = None,
    ) -> SavedAppInfo:
        """Save an app, and return its description, which :meth:`complete` writes.

        :param target: empty, except for trees that were copied ahead.
        :raises OodError: something can't be saved.
        """
        drafted = {path.stem for path in target.path.glob(f"*{INDEX}")}
        if any(path.stem not in drafted for path in target.path.glob("*")):
            raise ConflictError(f"{target.path} is not empty", "specify a new or empty directory")
        failures = await self.write_trees(
            name,
            app,
            inventory,
            target,
            earlier=earlier,
            interrupt=interrupt,
            skipped=skipped,
            stored=stored,
        )
        gaps = await self.write_extras(name, app, inventory, target)
        saved_app = await self.describe(name, app, inventory, target, [*failures, *gaps])
        saved_app = msgspec.structs.replace(saved_app, failures=tuple(failures))
        for login in inventory.databases:
            saved_app = await self.with_dump(
                saved_app, login, target, interrupt=interrupt, undumped=undumped, options=options
            )
        return saved_app

    async def with_dump(
        self,
        saved_app: SavedAppInfo,
        login: Login,
        target: SavedAppDirectory,
        *,
        interrupt: Interruption,
        undumped: OnDumpError = _refuse,
        options: DumpOptions | None = None,
    ) -> SavedAppInfo:
        """Add a dump to a saved app; return its new description."""
        directory, before = target.dump(len(saved_app.databases)), target.dump_bytes()
        try:
            dumper = DatabaseDumper(self.databases, self.clock)
            database = await dumper.dump(login, directory, interrupt, options)
        except (OodError, OSError) as error:
            await self.in_thread(partial(shutil.rmtree, directory, ignore_errors=True))
            if isinstance(error, NoRoomError | OSError):
                raise
            check_interrupted(interrupt)
            if login.external:
                command = f"ood database add {quote(saved_app.name)} --url-file FILE"
                error.add_remedies(Remedy("if its password has changed", command))
            return saved_app.with_failure(undumped(login, error))
        return msgspec.structs.replace(
            saved_app,
            databases=(*saved_app.databases, database),
            gaps=(
                *saved_app.gaps,
                *(DataGap(app=saved_app.name, text=text) for text in database.omitted),
            ),
            size=saved_app.size + target.dump_bytes() - before,
            format=FORMAT if any(directory.glob(f"*{COMPRESSED}")) else saved_app.format,
        )

    async def complete(self, target: SavedAppDirectory, saved_app: SavedAppInfo, app: App) -> None:
        """Mark a snapshot as complete, once all of it is on disk. Its trees are already."""

        def work() -> None:
            unsynced = SyncBatch(target.path)
            for top in target.path.iterdir():
                if top.name not in TREES and top.suffix != INDEX:
                    for path in (top, *top.rglob("*")):
                        unsynced.add(path)
            for parent in target.path.parents[:3]:
                unsynced.add(parent)
            unsynced.sync()
            target.write(saved_app, app)

        await self.in_thread(work)

    async def write_extras(
        self, name: str, app: App, inventory: Inventory, target: SavedAppDirectory
    ) -> list[DataGap]:
        """Save certificates, secrets, records and named files; return those that can't be."""
        hosts = app.hosts(name) if inventory.trees else ()
        target.write_certificates(self.certificates.export(hosts))
        if not inventory.trees:
            return []
        return list(await self.in_thread(self._write_extras, name, app, inventory, target))

    def _write_extras(
        self, name: str, app: App, inventory: Inventory, target: SavedAppDirectory
    ) -> list[DataGap]:
        self.secrets.save(name, app, target.path)
        if app.release is not None:
            ensure_manifest(self.apps / name, app.release)
            (target.path / RECORDS).mkdir()
            for kept, file in release_record_paths(self.apps, name, app.release).items():
                with suppress(FileNotFoundError):
                    shutil.copyfile(file, target.path / RECORDS / kept)
        gaps = [*referenced_files.save(name, inventory.files, target.path)]
        if inventory.save_surroundings is not None:
            gaps += inventory.save_surroundings(target.path)
        return gaps

    async def describe(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        target: SavedAppDirectory,
        gaps: Sequence[DataGap] = (),
    ) -> SavedAppInfo:
        """Describe a saved app, without its databases.

        :param gaps: what it lacks besides the inventory's gaps and the targets of its links.
        """
        saved_app: SavedAppInfo = await self.in_thread(self._describe, name, app, inventory, target)
        data = data_directory(str(self.apps), name)
        links = (
            outside_path_gap(name, "a symlink points to", path, data) for path in saved_app.outside
        )
        return msgspec.structs.replace(saved_app, gaps=(*inventory.gaps, *gaps, *links))

    @staticmethod
    def _describe(
        name: str, app: App, inventory: Inventory, target: SavedAppDirectory
    ) -> SavedAppInfo:
        trees = inventory.all_trees
        present = [tree for tree in trees if target.tree(tree).is_dir()]
        summaries = [target.tree_summary(tree) for tree in present]
        account = find_account(app.user, app.group)
        programs = any(summary.has_programs for summary in summaries)
        users = {uid for summary in summaries for uid in summary.users}
        groups = {gid for summary in summaries for gid in summary.groups}
        return SavedAppInfo(
            name=name,
            time=to_rfc3339(wall_time()),
            release=app.release or "",
            platform=platform() if programs else "",
            owner=(account.uid, account.gid),
            users=look_up_existing(users, lambda uid: pwd.getpwuid(uid).pw_name),
            groups=look_up_existing(groups, lambda gid: grp.getgrgid(gid).gr_name),
            files=sum(summary.files for summary in summaries),
            size=sum(summary.size for summary in summaries) + target.dump_bytes(),
            outside=tuple(sorted({path for summary in summaries for path in summary.outside})),
            directory=trees[CWD] if CWD in present else "",
            real_directory=_elsewhere(trees[CWD]) if CWD in present else "",
            closed=CWD in present and has_private_parent(trees[CWD]),
            partial=not trees,
            borrowed=inventory.borrowed,
            lenders=inventory.lenders,
            sharers=inventory.sharers,
            excluded=inventory.excluded,
            exclusions=inventory.exclusions,
            format=FORMAT if inventory.excluded else PLAIN_FORMAT,
        )


def _open_trees(
    stack: ExitStack,
    name: str,
    inventory: Inventory,
    paths: Mapping[str, str],
    reader: ReadAccess,
    *,
    aside: Mapping[str, int],
) -> list[LiveTree]:
    """Open those of the inventory's trees that are in ``paths``, and exist."""
    former = (f"/proc/self/fd/{directory}" for directory in aside.values())
    roots = tuple(map(os.path.realpath, (*inventory.all_trees.values(), *former, *reader.roots)))
    trees = []
    for tree, path in paths.items():
        if userfiles.is_directory(path):
            owners = reader.owners | {userfiles.owner_of(path)}
            found = LiveTree(
                name=tree,
                source=aside[tree]
                if tree in aside
                else stack.enter_context(open_app_directory(path)),
                shown=path,
                reader=changed(reader, owners=owners, roots=roots, is_live=tree not in aside),
                excluded=frozenset(inventory.excluded.get(tree, ())),
            )
            trees.append(found)
        elif tree == RELEASE or tree in aside:
            raise NotFoundError(f"the files of {name} are not on this server")
    return trees


def _elsewhere(path: str) -> str:
    """Return where a path leads through symlinks; empty if it has none."""
    real = os.path.realpath(path)
    return "" if real == os.path.normpath(path) else real
