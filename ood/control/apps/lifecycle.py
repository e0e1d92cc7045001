"""Starts, stops and restarts an app together with its components."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from functools import partial

from ood.common.background import deferred
from ood.control.apps.exposure import exposure_findings
from ood.control.apps.statuses import AppStatuses
from ood.control.cluster import RemoteRequest
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.deploying.directory_reader import DirectoryReader
from ood.control.deploying.startup_policy import StartupSnapshotPolicy
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.machines import Machines, keeps_node_version
from ood.control.outcome import SwitchMode, check_after_switch
from ood.control.verification.background_workers import background_worker_warnings
from ood.errors import ConflictError, OodError, WorkerError
from ood.model.apps.types import JOB, NODE
from ood.model.deployment.verification import VerificationError
from ood.model.monitoring.findings import PROBLEM, Finding, app_fault
from ood.model.remarks import UNUSABLE_DATABASE, not_ready_text
from ood.model.status import AppStatus


class AppLifecycle:
    """Starts, stops and restarts an app together with its components.

    :ivar on_stop: called with each app that a command stops, even if it isn't running.
    """

    def __init__(
        self,
        deps: Dependencies,
        machines: Machines,
        *,
        nodes: NodejsCommands,
        readiness: ReadinessChecker,
        statuses: AppStatuses,
    ) -> None:
        self._deps, self._store = deps, deps.store
        self._machines = machines
        self._startup = StartupSnapshotPolicy(deps)
        self._nodes = nodes
        self._readiness = readiness
        self._statuses = statuses
        self.on_stop: Callable[[str], None] = lambda _: None
        self._directories = DirectoryReader(deps, machines, readiness.steps)

    @deferred
    async def start(self, name: str) -> AppStatus:
        warnings: list[Finding] = []
        await self._deps.moves().claim(name, False)
        if not self._store.document.app(name).running:
            self._readiness.note_version(name)
        try:
            status = await self._with_components(
                name, "start", partial(self._start, warnings=warnings)
            )
        except WorkerError as error:
            _explain(error, await self._readiness.check_with_components(name))
            error.with_details(*map(str, warnings))
            raise
        status = await self._readiness.after_start(status, *warnings)
        return status.with_findings(*await exposure_findings(self._deps, name))

    async def start_single(self, name: str, is_wanted: Callable[[], bool]) -> None:
        """Start an app without its components, unless a command has stopped it meanwhile."""
        await self._deps.moves().claim(name, False)
        await self._deps.snapshots.resumed(name)
        if is_wanted():
            await self._deps.change_app(name, running=True)

    async def _start(self, name: str, warnings: list[Finding], *, now: bool = True) -> None:
        """Start an app without its components, and check that it works.

        :param now: whether a job also runs at once.
        """
        self._machines.check_startable(name)
        await self._deps.snapshots.resumed(name)
        await self._directories.before_start(name)
        again = self._store.document.app(
            name
        ).running  # an explicit start is a reason to retry failed workers
        online = again and self._deps.apps.find(name).status().state == "online"
        await self._nodes.select_version(name)
        loss_detection = self._startup.restarting(
            name, self._store.document.app(name), _adding_to(warnings)
        )
        async with nullcontext() if online else loss_detection:
            await self._deps.snapshots.resumed(name)  # a restore may have begun meanwhile
            await self._deps.change_app(name, running=True)
            await self._machines.settled(name, again=again, now=now)
            app, first_start = self._store.document.app(name), self._deps.first_start
            if not online and app.type == NODE:
                running, placed = (
                    self._deps.apps.find(name),
                    self._deps.releases.placed(name, app),
                )
                page = await first_start.watch(name, running, placed)
                first_start.findings[name] = await first_start.warnings(name, running, placed, page)
        if online:
            await check_after_switch(self._deps, name, SwitchMode.VERIFIED)
        warnings += await background_worker_warnings(
            self._deps.clock, name, self._deps.apps.find(name)
        )

    @deferred
    async def stop(self, name: str) -> AppStatus:
        self._deps.moves().check_not_paused(name)
        return await self._with_components(name, "stop", self.stop_single, parent_first=True)

    async def stop_single(self, name: str) -> None:
        """Stop an app without its components.

        :raises ConflictError: a restore has paused it, and would start it again.
        """
        try:
            await self._deps.snapshots.resumed(name)
        except ConflictError:
            if not self._store.document.app(name).running:
                raise
        app = self._store.document.app(name)
        may_be_paused_elsewhere = app.maintenance is not None and not app.running
        async with self._machines.cluster_lock(name) if may_be_paused_elsewhere else nullcontext():
            self.on_stop(name)
            await self.begin_stop(name)
        await self._machines.settled(name)

    async def begin_stop(self, name: str) -> None:
        """Mark an app as stopped, even on a full disk, without waiting for its workers."""
        await self._deps.change_app(name, must_last=False, running=False)
        self._deps.first_start.findings.pop(name, None)
        self._readiness.findings.pop(name, None)

    @deferred
    async def restart(self, name: str, verify: bool = True) -> AppStatus:
        apps = (name, *self._store.document.components(name))
        if not any(self._store.document.app(app).running for app in apps):
            return await self.start(name)
        warnings: list[Finding] = []
        restart = partial(self._restart, warnings=warnings, verify=verify)
        try:
            verb = "restart" if verify else "restart?verify=false"
            status = await self._with_components(name, verb, restart)
        except WorkerError as error:
            error.with_details(*map(str, warnings))
            raise
        switch = SwitchMode.VERIFIED if verify else SwitchMode.FORCED
        return await self._readiness.after_replacement(status, switch, *warnings)

    async def _restart(self, name: str, warnings: list[Finding], *, verify: bool) -> None:
        app = self._store.document.app(name)
        if not app.running or (app.is_program and not app.has_workers):
            await self._start(name, warnings)
            return
        self._machines.check_startable(name)
        await self._directories.before_start(name)
        async with self._startup.restarting(name, app, _adding_to(warnings)):
            app = self._store.document.app(name)  # it may have been updated during the snapshot
            node = (
                app.node_choice
                if keeps_node_version(app)
                else await self._machines.choose_node(name, app)
            )
            await self._machines.switch_node(name, node, restart=True, verify=verify)

    async def _with_components(
        self,
        name: str,
        verb: str,
        here: Callable[[str], Awaitable[None]],
        *,
        parent_first: bool = False,
    ) -> AppStatus:
        """Execute a command for an app and its components; return the app's state.

        :raises OodError: the first failure, after all were tried.
        """
        components = self._store.document.components(name)
        states: dict[str, AppStatus] = {}
        errors: list[OodError] = []

        async def execute(app: str) -> AppStatus:
            self._machines.check_here(app)
            await here(app)
            return self._statuses.after_command(app)

        for app in (name, *components) if parent_first else (*components, name):
            request = RemoteRequest("POST", f"/apps/{app}/{verb}", {})
            try:
                if app == name:
                    states[app] = await execute(app)
                elif verb != "stop" and self._store.document.app(app).type == JOB:
                    await self._resume_schedule(app)
                else:
                    await self._machines.execute(app, partial(execute, app), request, AppStatus)
            except OodError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return states[name]

    async def _resume_schedule(self, name: str) -> None:
        """Start a job without running it."""
        if self._machines.runs_here(self._store.document.app(name)):
            await self._start(name, [], now=False)
        elif not self._store.document.app(name).running:
            async with self._machines.cluster_lock(
                name
            ):  # its server may have paused it for a restore
                await self._deps.change_app(name, running=True)
            await self._machines.wait_for_peers(name)


def _adding_to(warnings: list[Finding]) -> Callable[[str], None]:
    return lambda text: warnings.append(app_fault(text, code="command_warning"))


def _explain(error: WorkerError, findings: Sequence[Finding]) -> None:
    """Add the app's first problem to the error of its start. A crash has its own remedies."""
    for finding in [finding for finding in findings if finding.severity == PROBLEM][:1]:
        if finding.cause not in error.message:
            error.with_details(not_ready_text(finding.cause))
        if isinstance(error, VerificationError) or finding.kind == UNUSABLE_DATABASE:
            error.set_remedies(*finding.remedies, *error.remedies)
        else:
            error.add_remedies(*finding.remedies)
