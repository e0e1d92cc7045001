"""Creates, lists and removes the releases of every app.

``apps/APP/cache-UID/`` beside them is the cache of npm and other tools.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import msgspec
from msgspec import structs
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood.common import userfiles
from ood.common.background import InThread, TaskService, completed, to_the_end
from ood.common.clock import Periodic, stamp, wall_time
from ood.deploy.core import releases
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.releases.archive import digest_of
from ood.deploy.releases.build import SourceFetch
from ood.deploy.releases.files import ReleaseFiles, Rescue, make_owned_directory, remove_tree
from ood.deploy.releases.fixes import Fixing
from ood.deploy.releases.npm import LOCK, add_packages, is_open, lock, unpack_project
from ood.deploy.releases.project import (
    ProjectBuild,
    copy_example_modules,
    copy_package_file,
    correct_imports,
    site_directories,
)
from ood.deploy.releases.provision import Provision
from ood.deploy.releases.releasecommands import ReleaseCommands
from ood.deploy.releases.reuse import Reuse
from ood.deploy.releases.steps import BuildContext, Progress, Steps
from ood.deploy.releases.successor import NothingNewError, Successor
from ood.deploy.releases.tables import MissingColumnsError, SiteTables, with_outcome
from ood.deploy.releases.unfinished import UnfinishedBuilds
from ood.detect.building.planning import STAYS
from ood.detect.core.plugins import plugin_settings
from ood.detect.core.project import Project, texts
from ood.detect.directory import Directory
from ood.errors import OodError, ReleaseError, without_logins
from ood.interfaces import IReleases
from ood.interfaces.data import IDatabases
from ood.model.apptypes import STATIC
from ood.model.builtin import built_in_digest
from ood.model.document import App, Settings
from ood.model.nodeversions import NodeChoice
from ood.model.release import (
    HELD_BACK,
    OWN_DIRECTORY,
    BeforeMigration,
    Order,
    Release,
    cache_directory,
    placed,
)
from ood.model.sitefile import OWN_FILE, SiteFile, read_site_file
from ood.model.valuetypes import DURATION_MS_MAX
from ood.system import environment
from ood.system.accounts import SystemUser, find
from ood.system.command import NodeRuntime
from ood.system.confinement.confiner import Confiner
from ood.system.runner import Runner
from ood.system.sealing import can_seal

KEYS_DIRECTORY = "keys"
"""Directory of the keys for private repositories, beside the apps."""
TIDY_SECONDS = 3600.0
"""Interval between cleanups of the remains of failed builds."""
RESUMED = "the installed packages are kept: the next attempt resumes from there"
ONCE_MORE = "that failed with parts of an earlier build: trying again without them"


class _ReuseFailedError(Exception):
    """A build has failed with parts of an earlier one, and can be repeated."""


class OtherCopies(Protocol):
    """The releases on the other machines of a cluster."""

    def listed(self, name: str) -> Iterable[Release]:
        """Return the releases of an app that exist on any machine."""

    async def publish(self, name: str, app: App, release: Release, progress: Progress) -> None:
        """Copy a complete release to other machines."""

    async def withdraw(self, name: str, release: str | None) -> None:
        """Remove a release, or everything of an app, from the other machines."""


@implementer(IReleases)
class ReleaseStore(TaskService):
    """Keeps every app's releases.

    :param reactor: starts processes.
    :param apps: the directory with all apps' files.
    :param rescue: called before a release is removed.
    :param runtime: finds Node.
    :param nodes: installs the Node that a release requires.
    :param inherited: the environment; commands inherit a part of it.
    :param chance: for releases' names.
    :param in_thread: runs functions that block on the disk.
    :param run: ood's run directory, by which a later ood finds commands that still run.
    :param databases: databases of all sites; None disables them.
    :ivar others: releases on other machines; None without a cluster.
    """

    others: OtherCopies | None = None

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        apps: Path,
        rescue: Rescue,
        *,
        runtime: NodeRuntime | None = None,
        nodes: NodeVersions | None = None,
        confiner: Confiner | None = None,
        inherited: Mapping[str, str] | None = None,
        in_thread: InThread = maybeDeferred,
        run: str = "",
        databases: IDatabases | None = None,
        settings: Callable[[], Settings] = Settings,
    ) -> None:
        super().__init__()
        self._databases = databases
        self._settings = settings
        self._runner = Runner(reactor, clock)
        self._apps = apps
        self._rescue = rescue
        self._files = ReleaseFiles(apps)
        self._runtime = runtime or NodeRuntime()
        self._nodes = nodes
        self._inherited = os.environ if inherited is None else inherited
        self._confiner = confiner or Confiner(apps, inherited=self._inherited)
        self._in_thread = in_thread
        self._run = run
        self._unfinished = UnfinishedBuilds(apps, self._runner, in_thread)
        self._timer = Periodic(clock, TIDY_SECONDS, self._tidy)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._timer.start()

    def stopService(self) -> Deferred[None]:
        self._timer.stop()
        return super().stopService()

    def _tidy(self) -> None:
        _ = self.tracked(self._unfinished.tidy)

    # -- IReleases

    def placed(self, name: str, app: App) -> App:
        """Return ``app`` with its real working directory as ``cwd``."""
        return placed(str(self._apps), name, app)

    def build(
        self,
        name: str,
        app: App,
        order: Order,
        progress: Progress,
        before_migration: BeforeMigration | None = None,
        *,
        migrate: bool = True,
    ) -> Deferred[str]:
        """Build a release; fire with its name."""

        def attempt(order: Order) -> Coroutine[Any, Any, str]:
            return self._build(name, app, order, progress, before_migration, migrate=migrate)

        async def work() -> str:
            with suppress(_ReuseFailedError):
                return await attempt(order)
            progress(ONCE_MORE, "")
            return await attempt(structs.replace(order, fresh=True))

        return self.tracked(work)

    def listed(self, name: str, current: str | None) -> list[Release]:
        """Return the complete releases of an app, newest first."""
        found = (
            {}
            if self.others is None
            else {record.name: record for record in self.others.listed(name)}
        )
        local = (self._files.read(name, release) for release in self._local(name))
        found.update({record.name: record for record in local if record is not None})
        return [
            msgspec.structs.replace(found[release], current=release == current)
            for release in releases.newest_first(found)
        ]

    def _local(self, name: str) -> list[str]:
        """Return all releases with any file on this machine, newest first."""
        return releases.newest_first(self._files.entries(name))

    def remove(self, name: str, release: str) -> Deferred[None]:
        """Remove a release; anything that can't be removed now is removed with the next one."""
        return self.tracked(lambda: self._remove(name, release))

    def prune(self, name: str, current: str | None, spared: Collection[str] = ()) -> Deferred[None]:
        """Remove the oldest releases, and remains of incomplete ones."""
        return self.tracked(lambda: self._prune(name, current, spared))

    def purge(self, name: str) -> Deferred[None]:
        return self.tracked(lambda: self._purge(name))

    def abandon(self, name: str) -> Deferred[None]:
        """Remove an app whose creation failed, keeping what the next attempt can reuse."""
        return self.tracked(lambda: self._abandon(name))

    # -- building a release

    async def _build(
        self,
        name: str,
        app: App,
        order: Order,
        progress: Progress,
        before_migration: BeforeMigration | None,
        *,
        migrate: bool,
    ) -> str:
        account = find(app.user, app.group)
        successor = Successor(name, app, order, self._files)
        source = successor.source(account)
        names = {*self._local(name), *(record.name for record in self.listed(name, None))}
        release = releases.release_id(wall_time(), names)
        context = await self._build_context(name, app, account, release)
        seals = app.confine and can_seal(account)
        reuse = Reuse(
            Path(context.target), account, self._in_thread, seals=seals, fresh=order.fresh
        )
        steps = Steps(self._runner, context, progress, reuse, before_migration)
        try:
            with self._confiner.ports.occupied(self._confiner.occupant(name, app)):
                record = await self._make(name, app, successor, source, steps, migrate=migrate)
            record = msgspec.structs.replace(successor.recorded(record), name=release)
            self._files.write(name, record)
            if self.others is not None:
                await self.others.publish(name, app, record, progress)
        except BaseException as error:
            with suppress(OodError):  # the rest is incomplete, and removed with the next one
                await to_the_end(self._remove(name, release))
            if isinstance(error, NothingNewError):
                return app.release or OWN_DIRECTORY
            if isinstance(error, ReleaseError):
                await _after_failure(steps, error)
            raise
        _ = self.tracked(lambda: self._unfinished.discard(name))
        return release

    async def _make(
        self,
        name: str,
        app: App,
        successor: Successor,
        source: releases.Source,
        steps: Steps,
        *,
        migrate: bool,
    ) -> Release:
        """Fill the directory of a release; return its record, which has no name yet."""
        sources = SourceFetch(steps, app.directory, self._apps.parent / KEYS_DIRECTORY)
        target = Path(steps.context.target)
        with steps.fetching():
            await sources.fetch(source)
            commit = await sources.commit()
        if successor.undoes_rollback(commit, self.listed(name, app.release)):
            steps.begin(HELD_BACK)
            raise NothingNewError
        site = SiteFile()
        own_lock = isinstance(source, releases.NpmSource) and not await unpack_project(
            source, steps, await self._first_runtime(app, steps)
        )
        if own_lock:
            await lock(steps, await self._first_runtime(app, steps))
        else:
            site = _site_file(name, Directory(target, confined=True))
        digest: str = await self._in_thread(digest_of, target)
        if self._databases is not None and successor.current is not None and app.running:
            successor.current = await with_outcome(self._databases, name, successor.current)
        successor.check_sources(source, digest, self._engines(name, app))
        app, order = _with_site_file(app, _in_same_package(successor), site)
        copy_package_file(Directory(target, confined=True), steps)
        base, directory = site_directories(Directory(target, confined=True), app, order)
        steps.use_settings_in(base)
        await add_packages(steps, directory, app.extra_packages)
        if self._nodes is not None and app.node is None and is_open(target / base):
            own_lock = True
            with suppress(ReleaseError):  # installing reports the error
                await lock(steps, await self._first_runtime(app, steps, directory), base)
        node = await self._choose_node(app, steps, directory)
        if node is not None:
            steps.progress(f"using {node}", "")
        runtime = self._runtime.for_app(structs.replace(app, node_choice=node))
        fixed = await successor.fix(
            Fixing(steps, runtime, base, self._in_thread, own_lock=own_lock)
        )
        hidden = {*fixed.own_files, *([os.path.join(base, LOCK)] if own_lock else ())}
        files = Directory(target, confined=True, hidden=hidden)
        steps.reuse.sources = f"{digest} {app.release}"
        copied = copy_example_modules(Project(files, directory), steps)
        copied += await correct_imports(Project(files), steps, self._in_thread)
        own = {
            key: text for key, text in texts(site.config.get("env")).items() if key not in app.env
        }
        provision, current = self._provision(name, app), self._current_files(name, app)
        provided = await provision.provide(
            order,
            Project(files, directory),
            steps,
            configured=own,
            records=self.listed(name, app.release),
            current=current,
        )
        paths = self._detected(name, app).get("shared", ())
        wanted = None if provided.is_bypassed else provided.env
        tables = SiteTables(
            name,
            {**own, **app.env},
            wanted,
            self._databases,
            successor.current,
            is_added=order.repeat,
        )
        own.pop("PATH", None)  # the commands need the release's programs
        commands = ReleaseCommands(steps, provided, tables, provision.resolved(own), current)
        found = await ProjectBuild(
            steps,
            runtime,
            structs.replace(app, shared=(*app.shared, *paths)),
            order,
            files,
            config=site.config,
            commands=commands if migrate else None,
        ).make_ready()
        await self._conclude(name, steps, static=found.settings.get("type") == STATIC)
        await sources.settle()
        plugins = plugin_settings(Project(files, directory))
        return Release(
            name="",
            time=stamp(wall_time()),
            source=_shown(source),
            script=order.script or app.script,
            found=_with_variables({**plugins, **found.settings}, provided.env),
            config=site.config,
            config_file=site.name,
            notes=(*found.notes, *copied, *provided.notes, *tables.notes, *site.notes),
            digest=digest,
            built_in=built_in_digest(app.env),
            node=node,
            commit=commit,
            tables=tables.record if migrate else None,
            missing_databases=provided.missing,
            unused_databases=provided.unused,
        )

    def _engines(self, name: str, app: App) -> Sequence[str]:
        return self._databases.engines(name) if self._databases and app.is_program else ()

    async def _conclude(self, name: str, steps: Steps, *, static: bool) -> None:
        """Seal a release whose last command has ended, if its site is confined."""
        reuse, release = steps.reuse, Path(steps.context.target).name
        await reuse.conclude()
        if reuse.seals:
            steps.begin("protecting its code")
            seal = partial(self._files.seal, static=static, packages=reuse.package_trees)
            await completed(self._in_thread(seal, name, release, steps.context.account))

    def _detected(self, name: str, app: App) -> Mapping[str, Any]:
        """Return the settings detected for the current release; ``app`` has only the user's."""
        return next(
            (record.found for record in self.listed(name, app.release) if record.current), {}
        )

    def _provision(self, name: str, app: App) -> Provision:
        return Provision(self._apps, name, app, self._databases, self._in_thread)

    def _current_files(self, name: str, app: App) -> Directory | None:
        if app.release is None:
            return None
        return Directory(self._files.directory(name, app.release), confined=True)

    async def _first_runtime(self, app: App, steps: Steps, directory: str = "") -> NodeRuntime:
        """Return the Node to use until the site's requirement is known."""
        node = await self._choose_node(app, steps, directory)
        return self._runtime.for_app(structs.replace(app, node_choice=node))

    async def _choose_node(self, app: App, steps: Steps, directory: str = "") -> NodeChoice | None:
        """Return the Node that installs, builds and runs a release, as far as that is known.

        :param directory: the site's directory in the release.
        """
        path = Path(steps.context.target, directory)
        if self._nodes is None or not userfiles.is_file(path / "package.json"):
            return None
        app = structs.replace(app, cwd=str(path))
        choice: NodeChoice | None = await self._nodes.choose(
            app, lambda step: steps.progress(step, ""), installs=True
        )
        return choice

    async def _build_context(
        self, name: str, app: App, account: SystemUser, release: str
    ) -> BuildContext:
        """Create the directory of a new release."""
        target = self._files.make(name, release, account)
        cache = Path(cache_directory(str(self._apps), name, account.uid))
        await self._unfinished.give_back(name, cache, account)
        try:
            make_owned_directory(cache, 0o700, account)
        except OSError as error:
            reason = f"can't create {cache}: {error.strerror}"
            raise ReleaseError(reason, "is the disk full or read-only?") from None
        env = self._environment(name, app, account, cache)
        timeout_ms = self._settings().build_timeout or DURATION_MS_MAX
        context = BuildContext(
            str(target),
            account,
            env,
            str(cache),
            timeout_ms / 1000,
            env["HOME"],
            is_first=app.release is None and not app.cwd,
        )
        if not app.confine:
            return context
        stages = self._confiner.for_build(name, app, account, target=str(target), cache=str(cache))
        names = frozenset(app.install_env)
        return replace(context.with_variables(stages.env), confinement=stages, install_names=names)

    def _environment(self, name: str, app: App, account: SystemUser, cache: Path) -> dict[str, str]:
        env = environment.defaults(
            self._inherited, account.name, account.home, instance=0, port=app.port
        )
        env |= self._provision(name, app).resolved(app.env)
        env.update(OOD_APP=name, OOD_RUN=self._run)
        return releases.build_environment(env, str(cache))

    # -- removing

    async def _remove(self, name: str, release: str) -> None:
        await self._in_thread(self._rescue, self._apps, name, release)
        if self.others is not None:
            await self.others.withdraw(name, release)
        await self._files.remove(self._runner, name, release)

    async def _abandon(self, name: str) -> None:
        await self._unfinished.keep(name)
        await self._remove_all(name)

    async def _purge(self, name: str) -> None:
        await self._unfinished.discard(name)
        await self._remove_all(name)

    async def _remove_all(self, name: str) -> None:
        if self.others is not None:
            await self.others.withdraw(name, None)
        await remove_tree(self._runner, self._apps / name)

    async def _prune(self, name: str, current: str | None, spared: Collection[str]) -> None:
        complete = [record.name for record in self.listed(name, current)]
        unfinished = {*self._local(name)} - {*complete, current}
        oldest = (old for old in releases.superfluous(complete, current) if old not in spared)
        for release in (*oldest, *sorted(unfinished)):
            await self._remove(name, release)


async def _after_failure(steps: Steps, error: ReleaseError) -> None:
    """Have a build repeated if reused parts may be to blame; otherwise say what is kept.

    :raises _ReuseFailedError: it is to be repeated. A migration never is.
    """
    reuse = steps.reuse
    await reuse.forget_writes()
    if reuse.is_used and not steps.has_migrated and not isinstance(error, MissingColumnsError):
        raise _ReuseFailedError
    if reuse.package_trees:
        error.hint = "; ".join(filter(None, (RESUMED, error.hint)))


def _with_variables(found: Mapping[str, Any], env: Mapping[str, str]) -> Mapping[str, Any]:
    """Add variables to a release's settings, unless it is a static site."""
    if not env or found.get("type") == STATIC:
        return found
    return {**found, "env": {**env, **found.get("env", {})}}


def _site_file(name: str, files: Directory) -> SiteFile:
    """Read the site's own file. It may hold guards, so an unreadable one doesn't count as none."""
    if files.text(OWN_FILE) is None and OWN_FILE in files.names(""):
        raise ReleaseError(
            f"{OWN_FILE} is not a readable file of the project",
            "if it is a symbolic link, replace it with the file itself",
        )
    return read_site_file(name, files.text)


def _with_site_file(app: App, order: Order, site: SiteFile) -> tuple[App, Order]:
    """Return app and order with the build settings of the site's own file."""
    answers = {key: site.config[key] for key in ("directory", "script") if key in site.config}
    if site.config.get("type") == STATIC:
        app = structs.replace(app, type=STATIC)
    return app, structs.replace(order, answers={**answers, **order.answers})


def _in_same_package(successor: Successor) -> Order:
    """Keep a site that is made from the top of its sources from turning into a server below."""
    order, current = successor.order, successor.current
    if current is None or current.found.get("directory"):
        return order
    return structs.replace(order, answers={**order.answers, STAYS: "yes"})


def _shown(source: releases.Source) -> str:
    if isinstance(source, releases.GitSource):
        url = without_logins(source.url)
        return f"{url} {source.ref}" if source.ref else url
    if isinstance(source, releases.NpmSource):
        return f"npm:{source.name}" + (f"@{source.version}" if source.version else "")
    return without_logins(source.path)
