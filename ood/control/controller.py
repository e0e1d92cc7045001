"""The controller: one method for each command, and the only way to change apps and settings.

A command commits a new document to the store; the store notifies the process monitor and the proxy,
which apply it. Then the command waits until it has taken effect.
"""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial
from shlex import quote
from typing import Any

from msgspec import structs
from twisted.internet.defer import Deferred, fail, succeed
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import InThread, deferred
from ood.common.home import Home
from ood.control.apps.configuration import Configuration
from ood.control.apps.creation import Creation
from ood.control.apps.statuses import AppStatuses
from ood.control.clones.copying import Copier
from ood.control.databases.checks import missing_databases
from ood.control.databases.health import Verdicts
from ood.control.dependencies import Parts, changed
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.snapshots import DataCopies
from ood.control.housekeeping.disk_cleanup import Freeing
from ood.control.housekeeping.nodejs_versions import NodejsVersions
from ood.control.housekeeping.security_updates import SecurityUpdates
from ood.control.housekeeping.snapshots import SnapshotAdmin
from ood.control.housekeeping.storage import StorageReports
from ood.control.machines import Machines, RemoteRequest, keeps_node
from ood.control.notifications import add_target, remove_target
from ood.control.pushes import push_hook
from ood.control.settings.checks import (
    check_has_workers,
    check_job_can_run,
    check_unused,
    scaling_advice,
)
from ood.control.verification.start_failures import naming_start_command, suggest_databases
from ood.deploy.planning.recorded import recorded_plan
from ood.errors import ConflictError, OodError, WorkerError
from ood.interfaces import IController, ILogs, Notified
from ood.interfaces.data import IDatabases, ISiteData
from ood.metering import reporting_tasks
from ood.model.apps.types import JOB, NODE, PROXY
from ood.model.copies import KeptCopy, Replaced
from ood.model.data.backups import BackupStatus
from ood.model.death import DeathList
from ood.model.deployment.pushes import PushHook
from ood.model.deployment.release import OnStep, Order, Release
from ood.model.document import App, Document
from ood.model.http.rules import Maintenance
from ood.model.monitoring.notify import TargetStatus
from ood.model.plan import Plan
from ood.model.remarks import NOT_READY
from ood.model.schema import scaled
from ood.model.security.sandbox import ConfinementStatus
from ood.model.security.vulnerabilities import AuditReport
from ood.model.status import ACCESS_STREAM, Advice, AppStatus, LogLine
from ood.model.values.node_versions import NodeUpdate, NodeUse
from ood.system.runner import Runner


@implementer(IController)
class Controller:
    """Executes commands from the CLI and the web page; see :class:`IController`.

    :ivar machines: the machines that run apps.
    :ivar locked: excludes deployments of an app during a block.
    :ivar security: closes known holes.
    :ivar verdicts: says which sites can't use their databases.
    """

    log = Logger()

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._store, self._apps = parts.store, parts.apps
        self.machines = Machines(parts)
        self._copies = DataCopies(parts.store, parts.sites)
        self._deployments = Deployments(parts, self.machines, self._copies)
        self.locked = self._deployments.locked
        self.is_locked = self._deployments.is_locked
        self.snapshots = SnapshotAdmin(parts.store, self.machines, self._deployments, self._copies)
        self._nodes = NodejsVersions(parts, self.machines, self._deployments)
        self.security = SecurityUpdates(
            parts, self.machines, self._deployments, self._nodes, self.deploy
        )
        self.verdicts = Verdicts(parts, self.machines)
        self._statuses = AppStatuses(parts, self.machines)
        self._configuration = Configuration(parts, self.machines, self._deployments)
        self.checked = self._configuration.checked
        self._initial = Creation(parts, self.machines, self._deployments, self._configuration)

    @property
    def is_deploying(self) -> bool:
        """Whether any app is being deployed, restored or moved."""
        return self._deployments.busy

    def freeing(self, home: Home, runner: Runner, in_thread: InThread) -> Freeing:
        return Freeing(
            home, self._parts, self._deployments, self._nodes, runner=runner, in_thread=in_thread
        )

    def storage(
        self, home: Home, runner: Runner, backups: Callable[[], BackupStatus]
    ) -> StorageReports:
        return StorageReports(home, self._parts, runner, is_locked=self.is_locked, backups=backups)

    def copier(self, home: Home, sites: ISiteData, databases: IDatabases) -> Copier:
        return Copier(
            apps=home.apps,
            parts=self._parts,
            sites=sites,
            databases=databases,
            machines=self.machines,
            deployments=self._deployments,
            configuration=self._configuration,
        )

    def _app(self, name: str) -> App:
        return self._store.document.app(name)

    async def _change(self, name: str, *, must_last: bool = True, **values: Any) -> None:
        await self._store.update(partial(changed, name=name, **values), must_last=must_last)

    # -- workers

    @deferred
    async def start(self, name: str) -> AppStatus:
        warnings: list[str] = []
        if not self._app(name).running:
            self.verdicts.note_version(name)
        try:
            status = await self._with_parts(name, "start", partial(self._start, warnings=warnings))
        except WorkerError as error:
            causes, _ = await self.verdicts.of_site(name)
            error.hint = "; ".join(filter(None, (*_news(causes, error), error.hint, *warnings)))
            for app in (name, *self._store.document.parts(name)):
                needs = await missing_databases(self._parts, app)
                suggest_databases(error, app, [need.engine for need in needs])
            raise
        return await self.verdicts.after_start(status, *warnings)

    async def _start(self, name: str, warnings: list[str], *, now: bool = True) -> None:
        """:param now: whether a job also runs at once."""
        await self._copies.resumed(name)
        again = self._app(name).running  # an explicit start is a reason to retry failed workers
        online = again and self._apps.find(name).status().state == "online"
        await self.settle_node(name)
        guard = self._deployments.restarting(name, self._app(name), warnings.append)
        async with nullcontext() if online else guard:
            await self._copies.resumed(name)  # a restore may have begun meanwhile
            await self._change(name, running=True)
            with naming_start_command(name, self._parts.releases.plan(name, self._app(name))):
                await self.machines.settled(name, again=again, now=now)
            app, first_start = self._app(name), self._parts.first_start
            if not online and app.type == NODE and first_start is not None:
                running, placed = self._apps.find(name), self._parts.releases.placed(name, app)
                page = await first_start.watch(name, running, placed)
                facts = partial(self._parts.facts, name, app)
                warnings += await first_start.warnings(name, running, placed, page, facts)

    @deferred
    async def stop(self, name: str) -> AppStatus:
        return await self._with_parts(name, "stop", self._stop, site_first=True)

    async def _stop(self, name: str) -> None:
        with suppress(ConflictError):  # it is paused
            await self._copies.resumed(name)
        # An app that fills the disk must be stoppable.
        await self._change(name, must_last=False, running=False)
        await self.machines.settled(name)

    @deferred
    async def restart(self, name: str) -> AppStatus:
        apps = (name, *self._store.document.parts(name))
        if not any(self._app(app).running for app in apps):
            return await self.start(name)
        warnings: list[str] = []
        restart = partial(self._restart, warnings=warnings)
        try:
            status = await self._with_parts(name, "restart", restart)
        except WorkerError as error:
            error.hint = "; ".join(filter(None, (error.hint, *warnings)))
            raise
        return await self.verdicts.after_replacement(status, *warnings)

    async def _restart(self, name: str, warnings: list[str]) -> None:
        app = self._app(name)
        if not app.running or (app.is_program and not app.has_workers):
            await self._start(name, warnings)
            return
        async with self._deployments.restarting(name, app, warnings.append):
            app = self._app(name)  # it may have been updated during the copy
            node = (
                app.node_choice if keeps_node(app) else await self.machines.choose_node(name, app)
            )
            await self.machines.switch_node(name, node, restart=True)

    async def _with_parts(
        self,
        name: str,
        verb: str,
        here: Callable[[str], Awaitable[None]],
        *,
        site_first: bool = False,
    ) -> AppStatus:
        """Execute a command for a site and its parts; return the site's state.

        :raises OodError: the first failure, after all were tried.
        """
        parts = self._store.document.parts(name)
        states: dict[str, AppStatus] = {}
        errors: list[OodError] = []

        async def execute(app: str) -> AppStatus:
            self.machines.check_here(app)
            await here(app)
            return self._status_after(app)

        for app in (name, *parts) if site_first else (*parts, name):
            request = RemoteRequest("POST", f"/apps/{app}/{verb}", {})
            try:
                if app == name:
                    states[app] = await execute(app)
                elif verb != "stop" and self._app(app).type == JOB:
                    await self._resume_schedule(app)
                else:
                    await self.machines.execute(app, partial(execute, app), request, AppStatus)
            except OodError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return states[name]

    async def _resume_schedule(self, name: str) -> None:
        """Start a job without running it."""
        if self.machines.runs_here(self._app(name)):
            await self._start(name, [], now=False)
        elif not self._app(name).running:
            async with self.machines.alone(name):  # its machine may have paused it for a restore
                await self._change(name, running=True)
            await self.machines.agree(name)

    def _status_after(self, name: str) -> AppStatus:
        """Return an app's state, with the machines that a command didn't reach."""
        status = self._statuses.of(name)
        return structs.replace(status, trouble=(*status.trouble, *self.machines.missed(name)))

    @deferred
    async def scale(self, name: str, instances: str) -> AppStatus:
        def change(document: Document) -> Document:
            app = document.app(name)
            check_has_workers(name, app)
            return changed(document, name, instances=scaled(app, instances))

        before, after = self._app(name), change(self._store.document).apps[name]
        advice: tuple[Advice, ...] = ()
        if before.worker_count() < 2 <= after.worker_count():
            facts, spread = await self._parts.facts(name, after), self.machines.spreads(after)
            advice = scaling_advice(name, after, facts.runtime, several_machines=spread)
        warnings: list[str] = []
        guard = self._deployments.restarting(name, before, warnings.append)
        async with guard if before.running and self.machines.runs_here(before) else nullcontext():
            await self._store.update(change)
            if self._app(name).running:
                await self.machines.settled(name)
        status = self._status_after(name)
        trouble = (*status.trouble, *warnings)
        return structs.replace(status, advice=advice or status.advice, trouble=trouble)

    @deferred
    async def send_signal(self, name: str, signal: str) -> AppStatus:
        check_has_workers(name, self._app(name))
        await self.machines.send_signal(name, signal)
        return self._status_after(name)

    @deferred
    async def run_job(self, name: str, job: str) -> AppStatus:
        check_job_can_run(name, self._app(name), job)
        await self._parts.run_job(name, job)
        return self._statuses.of(name)

    async def prepare_command(self, name: str) -> None:
        """Provide what a command needs to run as an app here, as a start would.

        :raises ConflictError: the app has no program on this machine.
        """
        app = self._app(name)
        if not app.is_program:
            reason = (
                f"{name} is of type {app.type}, so it has no Node.js or packages to run a command "
                "with"
            )
            raise ConflictError(reason)
        self.machines.check_here(name)
        await self._copies.resumed(name)
        if not app.running:
            await self.settle_node(name)
            await self._parts.data.settle(name, self._app(name))
            await self._copies.resumed(name)  # a restore may have begun meanwhile

    @asynccontextmanager
    async def restoring(self, name: str) -> AsyncIterator[None]:
        """Exclude deployments of a site while a block restores it on this machine."""
        async with self.locked(name):
            await self.machines.prepare_restore(name)
            await self.machines.apply_user(name)
            yield

    def commanded_releases(self, name: str) -> Sequence[str]:
        """Return the releases of an app in which commands run on this machine."""
        return self._deployments.commanded(name)

    def is_switching(self, name: str) -> bool:
        """Whether this machine is switching an app to a restored release and data."""
        return self._parts.sites is not None and self._parts.sites.is_switching(name)

    def found_exclusive(self, name: str) -> None:
        """Record that an app's workers can't overlap, unless a user has set that explicitly."""

        def change(document: Document) -> Document:
            app = document.apps.get(name)
            undecided = app is not None and app.overlap is None
            return changed(document, name, overlap=False) if undecided else document

        _ = self._store.update(change).addErrback(
            lambda failure: self.log.failure(
                "can't save that {name} is a single-instance app", failure, name=name
            )
        )

    # -- apps and their releases

    def init(self, name: str, values: Mapping[str, Any]) -> Deferred[dict[str, Any]]:
        return Deferred.fromCoroutine(self._configuration.add(name, values))

    def init_from(
        self, name: str, order: Order, values: Mapping[str, Any], report: OnStep
    ) -> Deferred[AppStatus]:
        async def work(report: OnStep) -> AppStatus:
            await self._initial.init(
                name, order, values, DeploymentProgress(report, self._parts.clock)
            )
            return self._statuses.of(name)

        return self._recorded(name, order, report, work)

    def deploy(self, name: str, order: Order, report: OnStep) -> Deferred[AppStatus]:
        async def work(report: OnStep) -> AppStatus:
            deploy = self.security.update if order.security else self._deployments.deploy
            with reporting_tasks(self._parts.clock, report) as on_step:
                await deploy(name, order, on_step)
            return await self.verdicts.after_replacement(self._status_after(name))

        return self._recorded(name, order, report, work)

    def plan(self, name: str) -> Plan:
        return next((recorded_plan(one) for one in self.releases(name) if one.current), Plan())

    @deferred
    async def preview(
        self, name: str, order: Order, values: Mapping[str, Any], report: OnStep
    ) -> dict[str, Plan]:
        planner = self._deployments if name in self._store.document.apps else self._initial
        return await planner.preview(
            name, order, values, DeploymentProgress(report, self._parts.clock)
        )

    def _recorded(
        self,
        name: str,
        order: Order,
        report: OnStep,
        work: Callable[[OnStep], Coroutine[Any, Any, AppStatus]],
    ) -> Deferred[AppStatus]:
        if self._parts.builds is None:
            return Deferred.fromCoroutine(work(report))
        return self._parts.builds.record(name, order, report, work)

    @deferred
    async def rollback(
        self, name: str, release: str | None, copy: str | None = None, *, overwrite: bool = False
    ) -> AppStatus:
        if copy is None:
            notes = await self._deployments.rollback(name, release, overwrite=overwrite)
            replaced = Replaced(notes=tuple(notes)) if notes else None
        else:
            replaced = await self._deployments.take_back(name, copy, overwrite=overwrite)
        status = await self.verdicts.after_replacement(self._status_after(name))
        return structs.replace(status, replaced=replaced)

    @deferred
    async def copies(self, name: str) -> list[KeptCopy]:
        return self._copies.listed(name)

    def releases(self, name: str) -> list[Release]:
        return self._deployments.listed(name)

    def audit(self, name: str, *, now: bool) -> Deferred[AuditReport]:
        return Deferred.fromCoroutine(self.security.audit(name, now=now))

    def push_hook(self, name: str) -> PushHook:
        secret = self._parts.push_secret(name)
        return push_hook(secret, name, self._app(name), self._statuses.of(name).urls)

    @deferred
    async def delete(self, name: str, *, purge: bool = False) -> None:
        names = (name, *self._store.document.parts(name))
        if purge:
            await self.check_purge(name)
        for app in names:
            await self.delete_alone(app, purge=purge)

    async def check_purge(self, name: str) -> None:
        """:raises ConflictError: another app needs the data of a site or its parts."""
        names = (name, *self._store.document.parts(name))
        await self._check_databases_unshared(names)
        await self._check_directories_unshared(names)
        self._check_parts_have_moved(name)

    def _check_parts_have_moved(self, name: str) -> None:
        """Refuse to purge what is left of a moved site while that includes a part's only data."""
        sites, document = self._parts.sites, self._store.document
        if sites is None or self._app(name).type != PROXY or sites.former(name) is None:
            return
        for part in (part for part in document.parts(name) if document.apps[part].type != PROXY):
            raise ConflictError(
                f"{name} has moved, but its component {part} and its data are still on this server",
                f"move it (ood move {quote(part)} USER@SERVER), keep it here (ood config -a "
                f"{quote(part)} --unset partOf), or remove it (ood delete {quote(part)} --purge)",
            )

    async def _check_directories_unshared(self, names: Sequence[str]) -> None:
        sites = self._parts.sites
        if sites is None:
            return
        for name in names:
            for other in (app for app in sites.tenants(name) if app not in names):
                raise ConflictError(
                    f"the files of {name} include {self._app(other).cwd}, the directory of {other}",
                    f"move that directory elsewhere (ood config -a {quote(other)} -s cwd "
                    f"DIRECTORY), delete {other} first, or leave out --purge",
                )
            for point in sites.mounts(name):
                raise ConflictError(
                    f"the files of {name} include {point}, where a disk or directory is mounted",
                    "unmount it first, or leave out --purge",
                )
            for other, path in (await sites.users(name)).items():
                if other not in names:
                    raise ConflictError(
                        f"the files of {name} include {path}, which {other} uses",
                        f"move that path elsewhere, delete {other} first, or leave out --purge",
                    )

    async def _check_databases_unshared(self, names: Sequence[str]) -> None:
        databases, sites = self._parts.databases, self._parts.sites
        if databases is None or sites is None:
            return
        for name in names:
            for login in databases.of(name):
                others = [app for app in await sites.sharing(name, login) if app not in names]
                if others and not login.external:
                    raise ConflictError(
                        f"the database of {name} is also used by {', '.join(others)}",
                        "leave out --purge to keep it",
                    )

    async def delete_alone(self, name: str, *, purge: bool) -> None:
        """Delete an app without its parts, whoever else uses its data."""
        async with self._deployments.locked(name):
            check_unused(self._store.document, name)
            try:
                self._copies.remember(name, self._app(name))
            except OodError:
                if not purge:  # else its data goes, too
                    raise
            if self._app(name).running:
                await self._stop(name)
            else:
                await self._apps.find(name).settled()  # an earlier stop may still be under way
            user = self._app(name).user
            await self.machines.record_deletion(name, self._app(name), purge=purge)
            await self._store.update(lambda document: document.without_app(name))
            if self._parts.commands is not None:
                await self._parts.commands.end(name, f"{name} was deleted")
            if purge:
                await self._purge(name, user)
        await self._nodes.prune()

    async def _purge(self, name: str, user: str | None) -> None:
        await self.purge_here(name, user)
        await self.machines.purge(name)

    async def purge_here(self, name: str, user: str | None) -> None:
        """Remove all that a deleted app has left on this machine."""
        parts = self._parts
        await parts.releases.purge(name)
        await self._copies.purge(name)
        if user is not None and all(app.user != user for app in self._store.document.apps.values()):
            await parts.data.remove_user(name, user)
        for logs in (parts.access, parts.logs):
            if logs is not None:
                await logs.purge(name)
        if parts.databases is not None:
            await parts.databases.remove(name)
        if parts.builds is not None:
            parts.builds.purge(name)

    def confinement(self) -> ConfinementStatus:
        return self._parts.confinement()

    # -- versions of Node

    def node_versions(self) -> list[NodeUse]:
        return self._nodes.listed()

    def update_node(self, name: str | None) -> Deferred[list[NodeUpdate]]:
        return Deferred.fromCoroutine(self._nodes.update(name))

    @deferred
    async def settle_node(self, name: str) -> None:
        """Choose and store the Node of an app whose workers are about to start."""
        node = await self.machines.provide_node(name, self._app(name))
        await self.machines.switch_node(name, node, restart=False)

    def prune_nodes(self) -> Deferred[None]:
        """Remove unused versions of Node from this machine."""
        return Deferred.fromCoroutine(self._nodes.prune())

    # -- settings

    def configuration(self, name: str | None) -> dict[str, Any]:
        return self._configuration.show(name)

    @deferred
    async def configure(self, name: str | None, changes: Mapping[str, Any]) -> dict[str, Any]:
        return await self._configuration.change(name, changes)

    def reload(self) -> Deferred[dict[str, Any]]:
        return Deferred.fromCoroutine(self._configuration.reload())

    @deferred
    async def maintenance(self, name: str, wanted: Maintenance | None) -> AppStatus:
        await self._change(name, maintenance=wanted)
        return self._statuses.of(name)

    @deferred
    async def clear_cache(self, name: str, path: str) -> AppStatus:
        if not self._app(name).cache:
            raise ConflictError(
                f"{name} has no cache", f"to enable it: ood config -a {quote(name)} -s cache true"
            )
        if self._parts.caches is not None:
            await self._parts.caches.clear(name, path)
        await self.machines.clear_cache(name, path)
        return self._statuses.of(name)

    # -- the service

    def renew(self) -> Deferred[None]:
        if self._deployments.busy:
            return fail(ConflictError("an app is being deployed", "try again when that is done"))
        for name in self._parts.commands.apps() if self._parts.commands else ():
            hint = "try again when it has exited"
            return fail(ConflictError(f"a command or a shell is running as {name}", hint))
        return self._parts.renew()

    def obstacle(self) -> str:
        return self._parts.obstacle()

    def notify_targets(self) -> list[TargetStatus]:
        notifier = self._parts.notifier
        return [] if notifier is None else notifier.statuses()

    def add_notify_target(self, values: Mapping[str, Any]) -> Deferred[TargetStatus]:
        return Deferred.fromCoroutine(add_target(self._parts, values))

    def remove_notify_target(self, id_: str) -> Deferred[None]:
        return Deferred.fromCoroutine(remove_target(self._parts, id_))

    def test_notifications(self) -> Deferred[list[Notified]]:
        notifier = self._parts.notifier
        return succeed([]) if notifier is None else notifier.test()

    # -- states and logs

    def status(self, name: str | None) -> list[AppStatus]:
        if name is None:
            return list(self._statuses.all())
        self._app(name)
        return [self._statuses.of(name)]

    def statuses(self) -> Iterator[AppStatus]:
        return self._statuses.all()

    def deaths(self, name: str) -> DeathList:
        self._app(name)
        return self._apps.find(name).deaths()

    @deferred
    async def diagnose(self, name: str) -> DeathList:
        deaths = self.deaths(name)
        needs, symptoms = await self.verdicts.of_site(name)
        return structs.replace(deaths, needs=tuple(needs), symptoms=tuple(symptoms))

    def tail(self, name: str, lines: int, stream: str | None) -> Deferred[list[LogLine]]:
        return self._log_of(name, stream).tail(name, lines, stream)

    def follow(
        self, name: str, callback: Callable[[LogLine], None], stream: str | None = None
    ) -> Callable[[], None]:
        return self._log_of(name, stream).follow(name, callback)

    def _log_of(self, name: str, stream: str | None) -> ILogs:
        self._app(name)
        access = self._parts.access if stream == ACCESS_STREAM else None
        return access or self._parts.logs


def _news(causes: Sequence[str], error: WorkerError) -> list[str]:
    """Return the first of the reasons why a site is not ready, without what an error has said."""
    new = (part for cause in causes[:1] for part in cause.split("; "))
    text = "; ".join(part for part in new if part not in f"{error.message} {error.hint}")
    return [f"{NOT_READY}: {text}"] if text else []
