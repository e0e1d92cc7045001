"""Finds the losses of all apps of an update before the first one migrates or switches."""

from __future__ import annotations

from contextlib import suppress

from ood.control.dependencies import Dependencies
from ood.control.deploying.preparation import add_local_files, prepare_build
from ood.control.deploying.progress import DeploymentProgress, component_reporter
from ood.control.deploying.risks import DataRisk
from ood.control.deploying.side_effects import SwitchGate
from ood.control.deploying.verdicts import check_not_rolled_back
from ood.control.machines import Machines
from ood.control.settings.provenance import complete_order
from ood.errors import ReleaseError
from ood.interfaces import IReleaseDraft
from ood.model.deployment.release import DeployOrder, NothingNewError, OnStep


class TrialBuild:
    """Compares an app that waits for its turn in an update with a release that is then discarded.

    Such a release can't go live: a build may need the data or API of the apps before it.
    """

    def __init__(
        self, deps: Dependencies, machines: Machines, name: str, order: DeployOrder, report: OnStep
    ) -> None:
        self._deps, self._machines, self._name, self._order = deps, machines, name, order
        self._report = component_reporter(f"trying {name}", report)
        self._was_at_risk: bool | None = None

    async def check(self, risk: DataRisk, *, is_late: bool) -> None:
        """Ask for consent to the app's losses, before a stage of an earlier app that has ``risk``.

        It is compared once, and more thoroughly again before the first stage that risks data.
        """
        is_at_risk = risk is not DataRisk.NONE
        if self._was_at_risk not in {True, is_at_risk}:
            self._was_at_risk = is_at_risk
            await self._compare(is_at_risk=is_at_risk, is_late=is_late)

    async def _compare(self, *, is_at_risk: bool, is_late: bool) -> None:
        deps, name = self._deps, self._name
        order = complete_order(deps.store.document.app(name), self._order)
        progress = DeploymentProgress(self._report, deps.clock)
        app = await prepare_build(deps, self._machines, name, order)
        gate = SwitchGate(deps, name)

        async def stages(draft: IReleaseDraft) -> None:
            await draft.fetch()
            check_not_rolled_back(deps, name, order, draft.outline.digest)
            await add_local_files(deps, name, draft.outline)
            await draft.plan()
            await draft.provision()
            # The sources of a next version reveal most losses, and a mere switch can be undone.
            is_worth_building = is_at_risk or not gate.is_later_version(draft.expected())
            builds = is_worth_building and not draft.build_migrates
            release = await draft.build() if builds else draft.expected()
            await gate.check_deployment(release, order, is_built=builds, is_late=is_late)

        if not app.stays_in_checkout:
            with suppress(NothingNewError, ReleaseError):  # the real build decides
                async with deps.security.intrusions.during_build(name, progress.note):
                    await deps.releases.with_draft(name, app, order, progress.step, stages)
