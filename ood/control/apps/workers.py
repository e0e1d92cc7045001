"""Commands for an app's processes: scaling, signals, cron jobs and one-off commands."""

from __future__ import annotations

from contextlib import nullcontext

from twisted.logger import Logger

from ood.common.background import deferred
from ood.control.apps.statuses import AppStatuses
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.startup_policy import StartupSnapshotPolicy
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.machines import Machines
from ood.control.settings.checks import (
    check_can_scale,
    check_has_workers,
    check_job_can_run,
    scaling_advice,
)
from ood.errors import ConflictError
from ood.model.apps.site_port import ObservedPorts
from ood.model.document import Document
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.schema import scaled_instances
from ood.model.status import AppStatus


class WorkerCommands:
    """Scales and signals an app's workers, runs cron jobs and prepares one-off commands."""

    log = Logger()

    def __init__(
        self,
        deps: Dependencies,
        machines: Machines,
        *,
        nodes: NodejsCommands,
        statuses: AppStatuses,
    ) -> None:
        self._deps, self._store = deps, deps.store
        self._machines = machines
        self._startup = StartupSnapshotPolicy(deps)
        self._nodes = nodes
        self._statuses = statuses

    @deferred
    async def scale(self, name: str, instances: str) -> AppStatus:
        def change(document: Document) -> Document:
            app = document.app(name)
            check_has_workers(name, app)
            return with_app_values(document, name, instances=scaled_instances(app, instances))

        before, after = self._store.document.app(name), change(self._store.document).apps[name]
        advice: tuple[Finding, ...] = ()
        if before.worker_count() < 2 <= after.worker_count():
            facts = await self._deps.analyzer.of(name, after)
            check_can_scale(name, after, self._deps.monitor.store_evidence(name))
            spread = self._machines.may_run_on_several(after)
            advice = scaling_advice(name, after, facts.runtime, several_machines=spread)
        warnings: list[str] = []
        loss_detection = self._startup.restarting(name, before, warnings.append)
        async with (
            loss_detection if before.running and self._machines.runs_here(before) else nullcontext()
        ):
            await self._store.update(change)
            if self._store.document.app(name).running:
                await self._machines.settled(name)
        faults = (app_fault(text, code="command_warning") for text in warnings)
        return self._statuses.after_command(name).with_findings(*faults, *advice)

    @deferred
    async def send_signal(self, name: str, signal: str) -> AppStatus:
        check_has_workers(name, self._store.document.app(name))
        await self._machines.send_signal(name, signal)
        return self._statuses.after_command(name)

    @deferred
    async def run_job(self, name: str, job: str) -> AppStatus:
        check_job_can_run(name, self._store.document.app(name), job)
        await self._deps.monitor.run_job(name, job)
        return self._statuses.of(name)

    async def prepare_command(self, name: str) -> None:
        """Prepare an app's Node.js and data for a one-off command, as a start would.

        :raises ConflictError: the app has no program on this server.
        """
        app = self._store.document.app(name)
        if not app.is_program:
            reason = (
                f"{name} is of type {app.type}, so it has no Node.js or packages to run a command "
                "with"
            )
            raise ConflictError(reason)
        self._machines.check_here(name)
        await self._deps.snapshots.resumed(name)
        if not app.running:
            await self._nodes.select_version(name)
            await self._deps.data.settle(name, self._store.document.app(name))
            await self._deps.snapshots.resumed(name)  # a restore may have begun meanwhile

    def mark_single_instance(self, name: str) -> None:
        """Record that an app's workers can't overlap, unless a user has set that explicitly."""

        def change(document: Document) -> Document:
            app = document.apps.get(name)
            undecided = app is not None and app.overlap is None
            return with_app_values(document, name, overlap=False) if undecided else document

        _ = self._store.update(change).addErrback(
            lambda failure: self.log.failure(
                "can't save that {name} is a single-instance app", failure, name=name
            )
        )

    def record_ports(self, name: str, ports: ObservedPorts) -> None:
        def change(document: Document) -> Document:
            exists = name in document.apps
            return with_app_values(document, name, observed_ports=ports) if exists else document

        _ = self._store.update(change).addErrback(
            lambda failure: self.log.warn(
                "can't save the ports of {name}: {error}", name=name, error=failure.value
            )
        )
