"""Commands that create, inspect and roll back releases."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

from msgspec import structs
from twisted.internet.defer import Deferred

from ood.common.background import deferred
from ood.control.apps.creation import AppCreator
from ood.control.apps.statuses import AppStatuses
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.dry_runs import DryRuns
from ood.control.deploying.overlap import with_overlap_entry
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.release_records import releases_of
from ood.control.deploying.side_effects import SwitchGate
from ood.control.deploying.verdicts import releases_with_verdicts, wait_for_verdict
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.housekeeping.security_updates import SecurityUpdates
from ood.control.machines import Machines
from ood.control.outcome import SwitchMode
from ood.control.pushes import webhook_config
from ood.deploy.planning.recorded_plan import recorded_plan
from ood.events.progress import reporting_tasks
from ood.model.apps.site_port import with_port_entry
from ood.model.data.snapshots import ReplacementResult
from ood.model.deployment.inherited_plan import addressed_to
from ood.model.deployment.pushes import PushHook
from ood.model.deployment.release import DeployOrder, OnStep, Release
from ood.model.document import Document
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.plan import Plan
from ood.model.remarks import DOUBTFUL_MIGRATION, about_component
from ood.model.status import AppStatus


class ReleaseCommands:
    """The commands that plan, deploy and roll back an app's releases.

    :ivar security: patches vulnerabilities by deploying.
    """

    def __init__(
        self,
        deps: Dependencies,
        machines: Machines,
        deployments: Deployments,
        *,
        nodes: NodejsCommands,
        readiness: ReadinessChecker,
        statuses: AppStatuses,
        creation: AppCreator,
    ) -> None:
        self._deps, self._store = deps, deps.store
        self._machines = machines
        self._deployments = deployments
        self._readiness = readiness
        self._statuses = statuses
        self._creation = creation
        self._dry_runs = DryRuns(deps, machines, deployments.locks)
        self.security = SecurityUpdates(deps, machines, deployments, nodes, self.deploy)

    def init_from(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], report: OnStep
    ) -> Deferred[AppStatus]:
        async def work(report: OnStep) -> AppStatus:
            await self._creation.init(
                name, order, values, DeploymentProgress(report, self._deps.clock)
            )
            return self._statuses.of(name)

        return self._deps.records.builds.record(name, order, report, work)

    @deferred
    async def deploy(self, name: str, order: DeployOrder, report: OnStep) -> AppStatus:
        if name in self._store.document.apps:
            name = self._store.document.deployed_with(name)

        async def work(report: OnStep) -> AppStatus:
            before = self._store.document
            deploy = self.security.update if order.security else self._deployments.deploy
            with reporting_tasks(self._deps.clock, report) as on_step:
                await deploy(name, order, on_step)
            switch = SwitchMode.VERIFIED if order.verify else SwitchMode.FORCED
            return await self._readiness.after_replacement(
                self._statuses.after_command(name), switch, *self._migration_doubts(name, before)
            )

        progress = DeploymentProgress(report, self._deps.clock)
        status = await self._deps.records.builds.record(name, order, report, work)
        if order.wait:
            await wait_for_verdict(self._deps, name, status.release, progress)
        return status

    def _migration_doubts(self, parent: str, before: Document) -> Iterator[Finding]:
        """Yield the signs of a failed migration that the previous releases didn't have, too."""
        for name in (parent, *self._store.document.components(parent)):
            releases = releases_of(self._deps, name)
            doubts = {each.name: each.tables.doubt for each in releases if each.tables}
            now = self._store.document.app(name)
            old, new = (doubts.get(app.deployed or "") for app in (before.apps.get(name, now), now))
            if new and new != old:
                cause = "its migration may have failed, so check its database"
                cause = cause if name == parent else about_component(name, cause)
                yield app_fault(cause, kind=DOUBTFUL_MIGRATION)

    def listed(self, name: str) -> list[Release]:
        return releases_with_verdicts(self._deps, name)

    def plan(self, name: str) -> Plan:
        releases = releases_of(self._deps, name)
        plan = next((recorded_plan(release) for release in releases if release.current), Plan())
        plan = addressed_to(plan, name, self._store.document)
        plan = with_port_entry(plan, self._store.document.app(name).observed_ports)
        objection = self._deps.monitor.overlap_objection(name, self._store.document.app(name))
        return with_overlap_entry(plan, objection)

    @deferred
    async def dry_run_plans(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], report: OnStep
    ) -> dict[str, Plan]:
        planner = self._dry_runs if name in self._store.document.apps else self._creation
        return await planner.dry_run_plans(
            name, order, values, DeploymentProgress(report, self._deps.clock)
        )

    @deferred
    async def rollback(
        self,
        name: str,
        release: str | None,
        snapshot: str | None = None,
        *,
        overwrite: bool = False,
    ) -> AppStatus:
        if snapshot is None:
            notes = await self._deployments.rollbacks.rollback(name, release, overwrite=overwrite)
            replaced = ReplacementResult(notes=tuple(notes)) if notes else None
        else:
            replaced = await self._deployments.rollbacks.restore_snapshot(
                name, snapshot, overwrite=overwrite
            )
        status = await self._readiness.after_replacement(
            self._statuses.after_command(name), SwitchMode.ROLLED_BACK
        )
        return structs.replace(status, replaced=replaced)

    def push_hook(self, name: str) -> PushHook:
        secret = self._deps.security.secrets.webhook_secret(name)
        return webhook_config(
            secret, name, self._store.document.app(name), self._statuses.of(name).urls
        )

    @asynccontextmanager
    async def restoring(self, name: str) -> AsyncIterator[None]:
        """Exclude deployments of an app while a block restores it on this server."""
        async with self._deployments.locks.locked(name):
            await self._machines.prepare_restore(name)
            await self._machines.apply_user(name)
            if name in self._store.document.apps:
                await SwitchGate(self._deps, name).read_columns()
            snapshots = self._deps.snapshots.list_snapshots
            earlier = {snapshot.name for snapshot in snapshots(name)}
            yield
            for undo in snapshots(name):
                if undo.partial and undo.name not in earlier:
                    await SwitchGate(self._deps, name).conclude_partial_restore(undo.name)
