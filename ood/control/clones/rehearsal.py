"""Tries an update on a temporary clone."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from ood.control.clones.cloner import Cloner
from ood.control.clones.lifecycle import CloneLifecycle
from ood.control.clones.rehearsal_coverage import (
    database_activity,
    unstarted_tasks,
    unused_databases,
)
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.release_records import releases_of
from ood.errors import ConflictError, OodError, Remedy, WorkerError
from ood.events.consent import with_nothing_to_lose
from ood.interfaces import IController
from ood.model.apps.types import NODE
from ood.model.deployment.clones import CloneOrder, RehearsalError, RehearsalResult, new_password
from ood.model.deployment.release import DeployOrder, OnStep, Step
from ood.model.settings.snapshots import NEVER
from ood.procmon.verification.home_page import visit_home_page
from ood.procmon.verification.visitor import UNAVAILABLE, NewVisitor, PageVisitor
from ood.snapshots.core.losses import ANY_ROW

WARNING = "warning: "
NO_DATABASE = "the data, because the clone has no database that ood can compare"
LOG_LINES = 30
"""Enough of a failed clone's log for an error with its stack trace."""


@dataclass(frozen=True)
class RehearsalRunner:
    """Tries an update on a temporary clone, and reports its effect on pages and data.

    :ivar visitor: creates the HTTP client that requests the clone's pages.
    """

    controller: IController
    lifecycle: CloneLifecycle
    cloner: Cloner
    visitor: NewVisitor

    async def run(
        self,
        name: str,
        order: DeployOrder,
        report: OnStep,
        *,
        unisolated: bool,
        digests: Mapping[str, str],
    ) -> RehearsalResult:
        """Clone an app, update and check the clone, and remove it.

        :param digests: by app, those of the sources that the real update has fetched.
        :raises RehearsalError: the update has failed.
        :raises InconclusiveRehearsalError: it never used the clone's databases.
        """
        warnings: list[str] = []

        def on_step(step: Step) -> None:
            """Leave out notes and plans, whose commands name an app that will be gone."""
            if step.note.startswith(WARNING):
                warnings.append(step.note.removeprefix(WARNING))
            elif not (step.note or step.plan):
                report(replace(step, step=f"rehearsal: {step.step}"))

        progress = DeploymentProgress(on_step, self.cloner.deps.clock)
        clone = CloneOrder(
            name=f"rehearsal-{secrets.token_hex(3)}",  # without a dot, it gets no certificate
            unisolated=unisolated,
            config={"snapshots": NEVER},
        )
        async with self.lifecycle.created(
            name, clone, progress, password=new_password(), keep=False
        ) as names:
            omitted = tuple(warnings)
            try:
                result = await self._update(names, order, progress, digests)
            except WorkerError as error:
                raise RehearsalError(
                    f"the rehearsal failed, so {name} was not updated: "
                    f"{_with_original_names(names, error.message)}",
                    Remedy("fix the cause and try again; see", "ood help staging"),
                    error.log or await self._log(clone.name),
                ).with_details(*omitted) from None
            progress.step("removing the clone")
        return replace(result, unchecked=(*omitted, *result.unchecked))

    async def _log(self, clone: str) -> tuple[str, ...]:
        """Return the end of a log that is about to be removed."""
        return tuple(line.text for line in await self.controller.tail(clone, LOG_LINES, "err"))

    async def _update(
        self,
        names: Mapping[str, str],
        order: DeployOrder,
        progress: DeploymentProgress,
        digests: Mapping[str, str],
    ) -> RehearsalResult:
        deps, deployments = self.cloner.deps, self.cloner.deployments
        main_clone, before = next(iter(names.values())), deps.store.document.apps
        watches = [await deps.losses.watch(clone, before[clone], True) for clone in names.values()]
        idle = await database_activity(self.cloner.databases, names)
        forced = replace(order, if_new=order.if_new and order.security)
        with with_nothing_to_lose():
            seconds = await deployments.deploy(main_clone, forced, progress.forward_step)
        for original in digests.keys() & names.keys():
            if releases_of(deps, names[original])[0].digest != digests[original]:
                reason = f"the source of {original} has changed during its update"
                raise ConflictError(reason, "repeat the command")
        migrated = await database_activity(self.cloner.databases, names) if seconds else None
        progress.step("starting the new release")
        responses = await self._responses(names)
        served = await database_activity(self.cloner.databases, names)
        compared = any(watch.before for watch in watches)
        unchecked = (
            *unused_databases(next(iter(names)), idle, migrated, served),
            *([] if compared else [NO_DATABASE]),
            *unstarted_tasks(deps.store.document, names),
        )
        changes = [await watch.changes(ANY_ROW) for watch in watches]
        fault = ""
        try:
            if responses:
                progress.step("starting the old release")
                for clone in names.values():
                    if deps.store.document.app(clone).release != before[clone].release:
                        with with_nothing_to_lose():
                            await deployments.rollbacks.rollback(
                                clone, before[clone].release, overwrite=True
                            )
                await self._responses(names)
        except OodError as error:
            fault = _with_original_names(names, error.message)
        return RehearsalResult(
            migration_ms=round(sum(seconds) * 1000) if seconds else None,
            responses=responses,
            gone=tuple(text for found in changes for text in found.gone),
            columns=tuple(text for found in changes for text in found.columns),
            rows=tuple(text for found in changes for text in found.rows),
            unchecked=(*unchecked, *(text for watch in watches for text in watch.faults.values())),
            compared=compared,
            old_release_fault=fault,
        )

    async def _responses(self, names: Mapping[str, str]) -> dict[str, int]:
        """Start the clone, request its servers' home pages and health paths, and stop it.

        :raises WorkerError: it doesn't start, or one of them fails.
        """
        deps, main_clone = self.cloner.deps, next(iter(names.values()))
        apps, statuses = deps.store.document.apps, dict[str, int]()
        if not apps[main_clone].serves_http:
            return {}
        await self.controller.start(main_clone)
        for original, clone in names.items():
            if apps[clone].type == NODE:
                visitor = self.visitor(clone, apps[clone], deps.apps.find(clone).connect)
                statuses |= await _statuses(original, visitor)
        await self.controller.stop(main_clone)
        return statuses


async def _statuses(original: str, visitor: PageVisitor) -> dict[str, int]:
    """Request the home page and the health path, which the clone's start has already checked.

    :raises WorkerError: the home page fails.
    """
    app, visits = visitor.app, {}
    seconds = app.health_timeout / 1000
    if app.verify:
        home = visits["/"] = await visit_home_page(visitor, seconds)
        if not (home.works or (home.status == UNAVAILABLE and app.health_path)):
            raise WorkerError(f"the home page of {original} fails: {home.describe()}")
    if app.health_path:
        visits[app.health_path] = await visitor.visit(app.health_path, seconds)
    return {original + path: visit.answers[0].status or 0 for path, visit in visits.items()}


def _with_original_names(names: Mapping[str, str], message: str) -> str:
    """Replace temporary names in a message; components' first, as they contain the app's."""
    for original, clone in reversed([*names.items()]):
        message = message.replace(f"{clone} ", f"the clone of {original} ")
        message = message.replace(f"{clone}:", f"the clone of {original}:")
    return message
