"""Creates, lists and removes the releases of every app.

``apps/APP/cache-UID/`` beside them is the cache of npm and other tools.

The modules that fetch, plan and build are imported on first use: an idle service needs none.
"""

from __future__ import annotations

import os
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
)
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Protocol, TypeVar

import msgspec
from msgspec import structs
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood import actions
from ood.common.background import InThread, TaskService, run_shielded
from ood.common.clock import PeriodicCall, wall_time
from ood.common.reporting import log_on_error
from ood.deploy.core import releases
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.planning.situation import Situation
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.deploykeys import KEYS_DIRECTORY, DeployKeys, TokenRefusedError
from ood.deploy.releases.failed_build_cache import FailedBuildCache
from ood.deploy.releases.files import ReleaseFiles, Rescue, make_owned_directory, remove_tree
from ood.deploy.releases.manager_links import repair_manager_links
from ood.deploy.releases.reuse import BuildReuse
from ood.deploy.releases.steps import BuildContext, Progress, StepRunner
from ood.deploy.releases.unsynced_caches import discard_unsynced
from ood.detect.analyzer.service import Analyzer
from ood.detect.core.plan import PackageManager
from ood.errors import OodError, ReleaseError, Remedy
from ood.interfaces import IReleaseDraft, IReleases
from ood.interfaces.data import IDatabases
from ood.model.app_mail import with_mail
from ood.model.deployment.adoption import in_adopted_releases
from ood.model.deployment.command_line import correcting_source
from ood.model.deployment.public_url import PublicUrl, public_url
from ood.model.deployment.release import DeployOrder, Release, cache_directory, resolve_app
from ood.model.document import App, Settings
from ood.model.http.private_files import Withheld
from ood.model.plan import Plan
from ood.model.values.kinds import DURATION_MS_MAX
from ood.model.values.revisions import ResolvedRef, Revision
from ood.system import environment
from ood.system.accounts import SystemUser, find_account
from ood.system.command import NodeRuntime
from ood.system.cputime import CpuMeter
from ood.system.oomkiller import OomKiller
from ood.system.readonly import can_make_read_only
from ood.system.runner import Runner
from ood.system.sandbox.sandboxer import Sandboxer
from ood.system.usertree import UserTree

T = TypeVar("T")

TIDY_SECONDS = 3600.0
"""Interval between cleanups of the remains of failed builds."""
ONCE_MORE = "the build failed with cached files: retrying without them"


class _ReuseFailedError(Exception):
    """A build has failed with files from an earlier one, and can be repeated."""


class PeerReleases(Protocol):
    """The releases on the other machines of a cluster."""

    def listed(self, name: str) -> Iterable[Release]:
        """Return the releases of an app that exist on any machine."""

    async def publish(self, name: str, app: App, release: Release, progress: Progress) -> None:
        """Copy a complete release to other machines."""

    async def withdraw(self, name: str, release: str | None) -> None:
        """Remove a release, or everything of an app, from the other machines."""


@implementer(IReleases)
class ReleaseStore(TaskService):
    """The service that builds, lists and removes the releases of all apps.

    :param reactor: starts processes.
    :param apps: the directory with all apps' files.
    :param rescue: called before a release is removed.
    :param runtime: finds Node.
    :param nodes: installs the Node that a release requires.
    :param inherited: the environment; commands inherit a part of it.
    :param in_thread: runs functions that block on the disk.
    :param run: ood's run directory, by which a later ood finds commands that still run.
    :param databases: databases of all apps; None disables them.
    :param configured: returns all apps' settings.
    :ivar others: releases on other machines; None without a cluster.
    :ivar on_resolved: called when a deployment or dry run has learned what its ref stands for.
    """

    others: PeerReleases | None = None

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        apps: Path,
        rescue: Rescue,
        *,
        runtime: NodeRuntime | None = None,
        nodes: NodeVersions | None = None,
        sandboxer: Sandboxer | None = None,
        analyzer: Analyzer | None = None,
        memory: OomKiller | None = None,
        cpu: CpuMeter | None = None,
        inherited: Mapping[str, str] | None = None,
        in_thread: InThread = maybeDeferred,
        run: str = "",
        databases: IDatabases | None = None,
        settings: Callable[[], Settings] = Settings,
        configured: Callable[[], Mapping[str, App]] = dict,
        url: PublicUrl = public_url,
    ) -> None:
        super().__init__()
        self.on_resolved: Callable[[str, DeployOrder, ResolvedRef], None] = lambda *_: None
        self._settings = settings
        self._runner = Runner(reactor, clock)
        self._memory = memory or OomKiller(clock)
        self._cpu = cpu or CpuMeter()
        self._apps = self.directory = apps
        self._rescue = rescue
        self._files = ReleaseFiles(apps)
        self._deps = BuildDependencies(
            files=self._files,
            analyzer=analyzer or Analyzer(self._runner, apps),
            runtime=runtime or NodeRuntime(),
            nodes=nodes,
            databases=databases,
            in_thread=in_thread,
            url=url,
            apps=configured,
            settings=settings,
        )
        self._inherited = os.environ if inherited is None else inherited
        self._sandboxer = sandboxer or Sandboxer(apps, inherited=self._inherited)
        self._in_thread = in_thread
        self._run = run
        self._unfinished = FailedBuildCache(apps, self._runner, in_thread)
        self._timer = PeriodicCall(clock, TIDY_SECONDS, self._tidy)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._timer.call_now()

    def stopService(self) -> Deferred[None]:
        self._timer.stop()
        return super().stopService()

    def _tidy(self) -> None:
        if self.running:  # else the next start does it
            self._tasks.run("removing unused files", self._unfinished.tidy())

    # -- IReleases

    def placed(self, name: str, app: App) -> App:
        """Return ``app`` with its real working directory as ``cwd``, and its mail server."""
        app = in_adopted_releases(str(self._apps), name, app, self._deps.apps())
        return resolve_app(str(self._apps), name, with_mail(app, self._settings()), self._deps.url)

    async def withheld(self, name: str, app: App) -> Withheld:
        return await self._deps.analyzer.withheld(name, app)

    def with_draft(
        self,
        name: str,
        app: App,
        order: DeployOrder,
        progress: Progress,
        stages: Callable[[IReleaseDraft], Awaitable[T]],
    ) -> Deferred[T]:
        async def work() -> T:
            with suppress(_ReuseFailedError):
                async with self._draft(name, app, order, progress) as draft:
                    return await stages(draft)
            progress(ONCE_MORE, "")
            fresh = structs.replace(order, fresh=True)
            async with self._draft(name, app, fresh, progress) as draft:
                return await stages(draft)

        return self.tracked(work)

    def build(self, name: str, app: App, order: DeployOrder, progress: Progress) -> Deferred[str]:
        async def stages(draft: IReleaseDraft) -> str:
            await draft.fetch()
            await draft.plan()
            await draft.provision()
            await draft.build()
            return (await draft.finish()).name

        return self.with_draft(name, app, order, progress, stages)

    def plan(self, name: str, app: App) -> Plan:
        return next((one.plan for one in self.listed(name, app.deployed) if one.current), Plan())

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

    def remove(self, name: str, release: str, *, later: bool = False) -> Deferred[None]:
        """Remove a release; anything that can't be removed now is removed with the next one."""
        return self.tracked(lambda: (self._discard if later else self._remove)(name, release))

    def prune(self, name: str, current: str | None, spared: Collection[str] = ()) -> Deferred[None]:
        """Remove the oldest releases, and remains of incomplete ones; their space is freed soon."""
        return self.tracked(lambda: self._prune(name, current, spared))

    def purge(self, name: str) -> Deferred[None]:
        return self.tracked(lambda: self._purge(name))

    def abandon(self, name: str) -> Deferred[None]:
        """Remove an app whose creation failed, keeping what the next attempt can reuse."""
        return self.tracked(lambda: self._abandon(name))

    def repair(self, name: str, app: App) -> Deferred[None]:
        return self.tracked(lambda: self._repair(name, app))

    async def _repair(self, name: str, app: App) -> None:
        if app.release is None or not app.is_program:
            return
        account = find_account(app.user, app.group)
        cache = Path(cache_directory(str(self._apps), name, account.uid))

        async def fetch(manager: PackageManager) -> str:
            from ood.deploy.releases.installation import use_node  # noqa: PLC0415
            from ood.deploy.releases.managers import fetch_manager  # noqa: PLC0415

            steps = await self._steps_in_cache(name, app, account)
            runtime = self._deps.runtime.for_app(app)
            use_node(steps, runtime)
            with self._sandboxer.ports.applied_to(self._sandboxer.firewall_subject(name, app)):
                return await fetch_manager(manager, steps, runtime)

        try:
            with UserTree(self._files.directory(name, app.release), account) as release:
                await repair_manager_links(release, app.directory, cache, fetch)
        except (OodError, OSError) as error:
            cause = error if isinstance(error, OodError) else OodError(str(error))
            raise ReleaseError(
                f"the release may lack its package manager: {cause.message}",
                Remedy("if the app needs it, run", actions.update(name, fresh=True)),
            ).with_advice_of(cause) from None

    async def _steps_in_cache(self, name: str, app: App, account: SystemUser) -> StepRunner:
        """Return a runner for commands that belong to no build, and that others wait for."""
        cache = Path(cache_directory(str(self._apps), name, account.uid))
        context = await self._build_context(name, app, account, cache)
        context = context.with_variables({"npm_config_fetch_retries": "0"})
        reuse = BuildReuse(cache, account, self._in_thread, read_only=False, fresh=True)
        return StepRunner(
            self._runner, context, lambda *_: None, reuse, self._memory, cpu=self._cpu
        )

    # -- versions

    def revision(self, name: str, release: str) -> Revision | None:
        """Return what a release was built from; None if it isn't on this machine."""
        from ood.deploy.releases.inherited_state import revision_of  # noqa: PLC0415

        record = self._files.read(name, release)
        return None if record is None else revision_of(self._files, name, record)

    async def resolve(self, name: str, app: App) -> ResolvedRef:
        """Ask an app's source what its ref stands for, with the permissions of a deployment.

        :raises OodError: there is no answer.
        """
        from ood.deploy.releases.fetch import SourceFetcher, resolve_source  # noqa: PLC0415
        from ood.deploy.releases.inherited_state import deployed_version  # noqa: PLC0415
        from ood.deploy.releases.npm import resolve_version  # noqa: PLC0415
        from ood.system.git import resolve_upstream  # noqa: PLC0415

        if app.stays_in_checkout:  # only its owner's keys may open the origin
            resolved: ResolvedRef = await self._in_thread(resolve_upstream, app.own_directory)
            return resolved
        account = find_account(app.user, app.group)
        source = resolve_source(app.source or "", app.ref, account)
        steps = await self._steps_in_cache(name, app, account)
        steps.begin("the check for a newer version")
        with (
            correcting_source(name, app, DeployOrder(source=app.source, ref=app.ref)),
            self._sandboxer.ports.applied_to(self._sandboxer.firewall_subject(name, app)),
        ):
            if isinstance(source, releases.NpmSource):
                runtime = self._deps.runtime.for_app(app)
                deployed = deployed_version(self._files, name, app, source)
                return await resolve_version(source, steps, runtime, app, deployed)
            if not isinstance(source, releases.GitSource):  # an https:// URL without .git
                source = releases.GitSource(source.path, None)
            with steps.fetching(*releases.local_paths(source)):
                directory = self._apps.parent / KEYS_DIRECTORY
                keys = DeployKeys(directory, name, app, self._deps.apps(), steps)
                return await SourceFetcher(steps, "", keys).check(source)

    # -- building a release

    @asynccontextmanager
    async def _draft(
        self, name: str, app: App, order: DeployOrder, progress: Progress
    ) -> AsyncIterator[IReleaseDraft]:
        from ood.deploy.draft import Draft  # noqa: PLC0415
        from ood.deploy.releases.inherited_state import InheritedState  # noqa: PLC0415

        with log_on_error(f"can't empty the caches of {name}", OSError):
            await self._in_thread(discard_unsynced, self._apps / name)
        account, records = find_account(app.user, app.group), self.listed(name, app.deployed)
        inherited = InheritedState(name, app, order, self._files, self._deps.url(name, app))
        source = inherited.source(account)
        names = {*self._local(name), *(record.name for record in records)}
        release = releases.release_id(wall_time(), names)
        target = self._files.make(name, release, account)
        context = await self._build_context(name, app, account, target)
        read_only = app.confine and can_make_read_only(account)
        reuse = BuildReuse(
            Path(context.target), account, self._in_thread, read_only=read_only, fresh=order.fresh
        )
        steps = StepRunner(self._runner, context, progress, reuse, self._memory, cpu=self._cpu)
        situation = Situation(name=name, app=app, order=inherited.order, records=records)
        draft = Draft(
            self._deps,
            situation,
            inherited,
            source,
            steps,
            on_resolved=partial(self.on_resolved, name, order),
        )
        # A directory is fetched too quickly for a process to get ready, and a package too slowly.
        is_git = isinstance(source, releases.GitSource)
        try:
            with self._sandboxer.ports.applied_to(self._sandboxer.firewall_subject(name, app)):
                async with self._deps.analyzer.prestart(context.target, account, at_once=is_git):
                    yield draft
            record = self._files.read(name, release)
            if record is not None and self.others is not None:
                await self.others.publish(name, app, record, progress)
        except BaseException as error:
            is_update = app.release and order.source == app.source
            if isinstance(error, TokenRefusedError) and is_update:
                error.offer_replacement(name, then_update=True)
            with suppress(OodError):  # the rest is incomplete, and removed with the next one
                await run_shielded(self._discard(name, release))
            if isinstance(error, ReleaseError):
                await _after_failure(steps, error)
            raise
        if record is None:
            await run_shielded(self._remove(name, release))
        else:
            self._discard_remains(name)

    def _discard_remains(self, name: str) -> None:
        """Free the space of an app's unused files, without keeping a command waiting."""
        if self.running:  # else the next start does it
            self._tasks.run(f"removing unused files of {name}", self._unfinished.discard(name))

    async def _build_context(
        self, name: str, app: App, account: SystemUser, target: Path
    ) -> BuildContext:
        """Prepare the download cache, environment and sandbox for a build's commands.

        :param target: the directory that commands run in, and may change.
        """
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
        if app.clone_of or app.confine:
            from ood.deploy.releases.outside_fetch import network_variables  # noqa: PLC0415

            original = self._deps.apps().get(app.clone_of, App()) if app.clone_of else app
            context = replace(context, outside_env=network_variables(self._inherited, original))
        if not app.confine:
            return context
        stages = self._sandboxer.for_build(name, app, account, target=str(target), cache=str(cache))
        names = frozenset(app.install_env)
        return replace(context.with_variables(stages.env), sandbox=stages, install_names=names)

    def _environment(self, name: str, app: App, account: SystemUser, cache: Path) -> dict[str, str]:
        env = environment.default_variables(
            self._inherited, account.name, account.home, instance=0, port=app.port
        )
        env |= self._deps.resolve_env(name, app, app.env)
        env.update(OOD_APP=name, OOD_RUN=self._run)
        return releases.build_environment(env, str(cache))

    # -- removing

    async def _remove(self, name: str, release: str, *, later: bool = False) -> None:
        await self._in_thread(self._rescue, self._apps, name, release)
        if self.others is not None:
            await self.others.withdraw(name, release)
        await self._files.remove(self._runner, name, release, later=later)

    async def _discard(self, name: str, release: str) -> None:
        """Remove a release, and free its space in the background."""
        await self._remove(name, release, later=True)
        self._discard_remains(name)

    async def _abandon(self, name: str) -> None:
        await self._unfinished.keep(name)
        self._unfinished.take_away(name)
        await self._remove_all(name)
        self._tidy()

    async def _purge(self, name: str) -> None:
        await self._unfinished.discard(name)
        await self._remove_all(name)

    async def _remove_all(self, name: str) -> None:
        if self.others is not None:
            await self.others.withdraw(name, None)
        await remove_tree(self._runner, self._apps / name)

    async def _prune(self, name: str, current: str | None, spared: Collection[str]) -> None:
        records = self.listed(name, current)
        complete = [record.name for record in records]
        spared = {*spared, *(record.replaced for record in records if record.current)}
        unfinished = {*self._local(name)} - {*complete, current}
        oldest = (old for old in releases.releases_to_prune(complete, current) if old not in spared)
        try:
            for release in (*oldest, *sorted(unfinished)):
                await self._remove(name, release, later=True)
        finally:
            self._discard_remains(name)


async def _after_failure(steps: StepRunner, error: ReleaseError) -> None:
    """Have a build repeated if reused files may be to blame.

    :raises _ReuseFailedError: it is to be repeated. A migration never is.
    """
    from ood.deploy.planning.migrationplan import UndecidedMigrationError  # noqa: PLC0415

    reuse = steps.reuse
    await reuse.forget_writes()
    if reuse.is_used and not steps.has_migrated and not isinstance(error, UndecidedMigrationError):
        raise _ReuseFailedError
