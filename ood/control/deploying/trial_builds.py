"""Finds the losses of all apps of an update before the first one migrates or switches."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from ood.control.deploying.existing_app import ExistingAppTarget
from ood.control.deploying.risks import DataRisk
from ood.control.deploying.verdicts import check_not_rolled_back
from ood.errors import ReleaseError
from ood.interfaces import IReleaseDraft
from ood.model.deployment.release import NothingNewError


class TrialBuilds:
    """Compares apps with releases that are then discarded.

    Such a release can't go live: a build may need the data or API of the apps before it.

    :param names: the apps, in the order of their deployment.
    :param target: prepares an app's deployment.
    """

    def __init__(
        self, names: Sequence[str], target: Callable[[str], Awaitable[ExistingAppTarget]]
    ) -> None:
        self._names, self._target = names, target
        self._was_at_risk: dict[str, bool] = {}

    async def check_apps_after(self, name: str, risk: DataRisk) -> None:
        """Ask for consent to the losses of the apps that follow one, before a stage of that one."""
        is_at_risk = risk is not DataRisk.NONE
        for later in self._names[self._names.index(name) + 1 :]:
            if self._was_at_risk.get(later) not in {True, is_at_risk}:
                self._was_at_risk[later] = is_at_risk
                await _compare(await self._target(later), is_at_risk=is_at_risk)


async def _compare(target: ExistingAppTarget, *, is_at_risk: bool) -> None:
    name, deps, progress = target.name, target.deps, target.progress

    async def stages(draft: IReleaseDraft) -> None:
        await draft.fetch()
        check_not_rolled_back(deps, name, target.order, draft.outline.digest)
        await target.add_local_files(draft.outline)
        await draft.plan()
        await draft.provision()
        # The sources of a next version reveal most losses, and a mere switch can be undone.
        is_worth_building = is_at_risk or not target.gate.is_later_version(draft.expected())
        builds = is_worth_building and not draft.build_migrates
        await target.compare(await draft.build() if builds else draft.expected(), is_built=builds)

    if not target.app.stays_in_checkout:
        with suppress(NothingNewError, ReleaseError):  # the real build decides
            async with deps.building(name, progress.note):
                await deps.releases.with_draft(
                    name, target.app, target.order, progress.step, stages
                )
