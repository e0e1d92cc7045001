"""The stages of every deployment, in their order: for ``init``, ``deploy`` and ``update`` alike.

A draft (:mod:`ood.deploy.draft`) works on the new release's files. A target works on the
app and its data: :mod:`.newapp` for the first deployment, :mod:`.existingapp` for later ones.
"""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Protocol

from ood.common.background import to_the_end
from ood.control.progress import DeploymentProgress, PlanReport
from ood.interfaces import IDraft, IReleases
from ood.model.document import App
from ood.model.plan import Plan
from ood.model.release import Order, Release


class Target(Protocol):
    """The app that gets a release.

    :ivar app: with only the administrator's settings.
    """

    name: str
    app: App
    order: Order

    def building(self) -> AbstractAsyncContextManager[None]:
        """Surround all commands of the project."""

    async def validate(self, release: Release) -> None:
        """Refuse a release that the app couldn't switch to."""

    async def snapshot(self, *, for_migration: bool) -> None:
        """Take a snapshot of the app's data, unless this deployment has one."""

    def data_attached(self, release: Release) -> AbstractAsyncContextManager[None]:
        """Give a release the app's files, so that it doesn't migrate an empty copy."""

    def cleaning_up(self, release: Release, /) -> AbstractAsyncContextManager[None]:
        """Remove what the block's success or failure leaves unused."""

    def verifying(self, release: Release, /) -> AbstractAsyncContextManager[None]:
        """Compare the app's data before and after the block."""

    async def switch(self, release: Release) -> None:
        """Make a release the app's; old workers stay until the new ones have proved healthy."""


class Pipeline:
    """One deployment of one app."""

    def __init__(self, releases: IReleases, target: Target, progress: DeploymentProgress) -> None:
        self._releases, self._target, self._progress = releases, target, progress
        self._report = PlanReport(progress, releases.plan(target.name, target.app))

    async def run(self) -> None:
        """:raises NothingNewError: the app already has this version."""
        target = self._target
        async with target.building():
            release = await self._releases.with_draft(
                target.name, target.app, target.order, self._progress.step, self._prepare
            )
        await to_the_end(self._go_live(release), final=True)

    async def _prepare(self, draft: IDraft) -> Release:
        """The stages that can be cancelled. Visitors still get the old release."""
        target = self._target

        await draft.fetch()
        self._report.intended(await draft.plan())
        await draft.provision()

        if draft.build_migrates:  # the project's own build script does, as on Vercel
            await target.snapshot(for_migration=True)
        release = await draft.build()

        await target.validate(release)
        await draft.validate()

        if draft.migrates:
            await target.snapshot(for_migration=True)
            async with target.data_attached(release):
                await draft.migrate()
        return await draft.finish()

    async def _go_live(self, release: Release) -> None:
        """The stages that go on even if the client disconnects."""
        target = self._target
        async with target.cleaning_up(release):
            await target.snapshot(for_migration=False)
            self._report.carried_out(release.plan)
            async with target.verifying(release):
                await target.switch(release)


async def dry_run(draft: IDraft) -> Plan:
    """The first two stages, which change nothing."""
    await draft.fetch()
    return await draft.plan()
