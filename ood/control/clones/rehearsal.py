"""Tries an update on a temporary clone."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from ood.control.clones.copying import Copier
from ood.control.clones.evidence import activity, unstarted_tasks, unused_databases
from ood.control.clones.lifecycle import Lifecycle
from ood.control.deploying.progress import DeploymentProgress
from ood.data.core.losses import ANY_ROW
from ood.errors import ConflictError, OodError, Remedy, WorkerError
from ood.interfaces import IController
from ood.model.apps.types import NODE
from ood.model.deployment.clones import CloneOrder, Rehearsal, RehearsalError, new_password
from ood.model.deployment.release import OnStep, Order, Step
from ood.model.settings.snapshots import NEVER
from ood.procmon.verification.home_page import visit_home_page
from ood.procmon.verification.visiting import UNAVAILABLE, NewVisitor, Visitor

WARNING = "warning: "
NO_DATABASE = "the data, because the clone has no database that ood can compare"
LOG_LINES = 30
"""Enough of a failed clone's log for an error with its stack trace."""


@dataclass(frozen=True)
class Rehearser:
    controller: IController
    lifecycle: Lifecycle
    copier: Copier
    visitor: NewVisitor

    async def run(
        self,
        name: str,
        order: Order,
        report: OnStep,
        *,
        unisolated: bool,
        digests: Mapping[str, str],
    ) -> Rehearsal:
        """:param digests: by app, those of the sources that the real update has fetched.
        :raises RehearsalError: the update has failed.
        :raises InconclusiveError: it never used the clone's databases.
        """
        warnings: list[str] = []

        def on_step(step: Step) -> None:
            """Leave out notes and plans, whose commands name an app that will be gone."""
            if step.note.startswith(WARNING):
                warnings.append(step.note.removeprefix(WARNING))
            elif not (step.note or step.plan):
                report(replace(step, step=f"rehearsal: {step.step}"))

        progress = DeploymentProgress(on_step, self.copier.parts.clock)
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
                    f"the rehearsal failed, so {name} was not updated: {_of(names, error.message)}",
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
        order: Order,
        progress: DeploymentProgress,
        digests: Mapping[str, str],
    ) -> Rehearsal:
        parts, deployments = self.copier.parts, self.copier.deployments
        site, before = next(iter(names.values())), parts.store.document.apps
        watches = [await parts.watch(clone, before[clone], True) for clone in names.values()]
        idle = await activity(self.copier.databases, names)
        forced = replace(order, if_new=order.if_new and order.security)
        seconds = await deployments.deploy(site, forced, progress.continued)
        for original in digests.keys() & names.keys():
            if deployments.listed(names[original])[0].digest != digests[original]:
                reason = f"the source of {original} has changed during its update"
                raise ConflictError(reason, "repeat the command")
        migrated = await activity(self.copier.databases, names) if seconds else None
        progress.step("starting the new release")
        responses = await self._responses(names)
        served = await activity(self.copier.databases, names)
        compared = any(watch.before for watch in watches)
        unchecked = (
            *unused_databases(next(iter(names)), idle, migrated, served),
            *([] if compared else [NO_DATABASE]),
            *unstarted_tasks(parts.store.document, names),
        )
        changes = [await watch.changes(ANY_ROW) for watch in watches]
        fault = ""
        try:
            if responses:
                progress.step("starting the old release")
                for clone in names.values():
                    if parts.store.document.app(clone).release != before[clone].release:
                        await deployments.rollback(clone, before[clone].release, overwrite=True)
                await self._responses(names)
        except OodError as error:
            fault = _of(names, error.message)
        return Rehearsal(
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
        parts, site = self.copier.parts, next(iter(names.values()))
        apps, statuses = parts.store.document.apps, dict[str, int]()
        if not apps[site].is_site:
            return {}
        await self.controller.start(site)
        for original, clone in names.items():
            if apps[clone].type == NODE:
                visitor = self.visitor(clone, apps[clone], parts.apps.find(clone).connect)
                statuses |= await _statuses(original, visitor)
        await self.controller.stop(site)
        return statuses


async def _statuses(original: str, visitor: Visitor) -> dict[str, int]:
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


def _of(names: Mapping[str, str], message: str) -> str:
    """Replace the temporary names in a message; those of parts begin with the site's."""
    for original, clone in reversed([*names.items()]):
        message = message.replace(f"{clone} ", f"the clone of {original} ")
        message = message.replace(f"{clone}:", f"the clone of {original}:")
    return message
