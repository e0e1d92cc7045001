"""The stages of every deployment, in their order: for ``init``, ``deploy`` and ``update`` alike.

A draft (:mod:`ood.deploy.draft`) works on the new release's files. A target works on the
app and its data: :mod:`ood.control.apps.new_app` for the first deployment, :mod:`.existing_app` for
later ones.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Protocol

from ood.common.background import run_shielded
from ood.control.deploying.progress import DeploymentProgress, PlanReporter
from ood.control.deploying.risks import BUILD, MIGRATION, DataRisk
from ood.control.deploying.unset_variables import name_unset_variables
from ood.errors import WorkerError
from ood.interfaces import IReleaseDraft, IReleases
from ood.model.deployment.release import DeployOrder, Release
from ood.model.deployment.verification import Verification
from ood.model.document import App
from ood.model.plan import Plan
from ood.model.remedies import INIT
from ood.snapshots.loss_detection.detector import LossWatch


class DeploymentTarget(Protocol):
    """The app being deployed, with the hooks that the pipeline calls at each stage.

    :ivar app: only the user's settings, without those that a release supplied.
    :ivar order: what to deploy: source, git ref and options.
    """

    name: str
    app: App
    order: DeployOrder

    def building(self) -> AbstractAsyncContextManager[None]:
        """Return a context manager that wraps all of the project's build commands."""

    async def fetched(self, release: Release, /) -> None:
        """Note which sources the release has, and add the app's local files to them."""

    def planned(self, migrations: Sequence[str], /) -> None:
        """Note the files of the migrations that the current release lacks."""

    async def compare(self, release: Release, /, *, is_built: bool) -> None:
        """Ask for consent to what the app would lose with a release."""

    async def validate(self, release: Release) -> None:
        """Refuse a release that the app couldn't switch to."""

    async def copy_ahead(self, risk: DataRisk, /) -> None:
        """Begin to copy the app's files in the background, if a snapshot will need them."""

    def migrating(self, stage: str, risk: DataRisk, /) -> AbstractAsyncContextManager[LossWatch]:
        """Take the deployment's snapshot if it is due, and report what the block loses."""

    def data_attached(self, release: Release, /) -> AbstractAsyncContextManager[None]:
        """Give a release the app's files, so that it doesn't migrate an empty copy."""

    def cleaning_up(self, release: Release, /) -> AbstractAsyncContextManager[None]:
        """Remove what the block's success or failure leaves unused."""

    def starting(self, release: Release, /) -> AbstractAsyncContextManager[None]:
        """Take a snapshot if due, and watch for data loss, as a release's workers start."""

    async def baseline(self) -> Verification:
        """Try the current release's home page; return what to demand of the new one."""

    async def verify_and_switch(self, release: Release, verification: Verification, /) -> None:
        """Activate a release; its workers get visitors only once they are verified."""


class Pipeline:
    """Runs the stages of one app's deployment, from fetching its source to the switch."""

    def __init__(
        self, releases: IReleases, target: DeploymentTarget, progress: DeploymentProgress
    ) -> None:
        self._releases, self._target, self._progress = releases, target, progress
        self._report = PlanReporter(progress, releases.plan(target.name, target.app))
        self._verification = Verification.SKIP
        self._plan = Plan()

    async def run(self) -> None:
        """Build a release and switch the app to it.

        :raises NothingNewError: the app already has this version.
        """
        target = self._target
        try:
            async with target.building():
                release = await self._releases.with_draft(
                    target.name, target.app, target.order, self._progress.step, self._prepare
                )
            self._progress.mark_final()
            await run_shielded(self._go_live(release), final=True)
        except WorkerError as error:
            then = "deploy" if target.app.release or target.app.cwd else INIT
            name_unset_variables(error, target.name, self._plan.variables, then)
            raise

    async def _prepare(self, draft: IReleaseDraft) -> Release:
        """Run the stages that can be cancelled. Visitors still get the old release."""
        target = self._target

        await draft.fetch()
        self._progress.fetched(draft.commit)
        await target.fetched(draft.outline)
        await target.copy_ahead(DataRisk.NONE)  # a routine snapshot needs no plan
        self._plan = await draft.plan()
        self._report.report_planned(self._plan)
        target.planned(draft.new_migrations)
        if target.order.verify:  # now, because a migration may break the current release
            self._verification = await target.baseline()
        await target.copy_ahead(_risk(draft.is_pending))
        await draft.provision()

        # The project's own build script may migrate, as on Vercel.
        if draft.build_migrates:
            await target.compare(draft.expected(), is_built=False)
        build = self._migrating(draft, BUILD, _risk(draft.is_pending_in_build))
        async with build if draft.build_migrates else nullcontext():
            release = await draft.build()

        await target.validate(release)
        await draft.validate()
        await target.compare(release, is_built=True)

        if draft.migrates:
            risk = _risk(draft.is_pending)
            async with self._migrating(draft, MIGRATION, risk), target.data_attached(release):
                await draft.migrate()
        return await draft.finish()

    @asynccontextmanager
    async def _migrating(
        self, draft: IReleaseDraft, stage: str, risk: DataRisk
    ) -> AsyncIterator[None]:
        async with self._target.migrating(stage, risk) as watch:
            if risk is DataRisk.MIGRATION:
                self._progress.mark_migrating()
            yield
        if watch.losses:
            draft.record_losses()

    async def _go_live(self, release: Release) -> None:
        """Run the stages that go on even if the client disconnects."""
        target = self._target
        async with target.cleaning_up(release), target.starting(release):
            self._report.report_final(release.plan)
            await target.verify_and_switch(release, self._verification)


def _risk(is_pending: bool) -> DataRisk:
    return DataRisk.MIGRATION if is_pending else DataRisk.NONE


async def dry_run(
    draft: IReleaseDraft, fetched: Callable[[Release], Awaitable[None]] | None = None
) -> Plan:
    """Fetch the source for a new release and return its deployment plan, without building it."""
    await draft.fetch()
    if fetched is not None:
        await fetched(draft.outline)
    return await draft.plan()
