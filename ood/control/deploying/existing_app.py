"""The target of an update: an app with data, and usually with visitors."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    asynccontextmanager,
    contextmanager,
    nullcontext,
)
from dataclasses import dataclass
from functools import partial

from ood.common.reporting import reported
from ood.control.dependencies import Parts
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.risks import MIGRATION, START, Risk
from ood.control.deploying.startup_guard import Starts
from ood.control.deploying.switching import Switching
from ood.control.deploying.update_guard import UpdateGuard
from ood.control.machines import Machines
from ood.control.outcome import baseline, has_failed
from ood.control.settings.provenance import (
    notes,
    on_release,
)
from ood.control.verification.start_failures import naming_start_command, suggest_databases
from ood.data.contents.guard.watch import Watch
from ood.data.core.losses import A_TENTH, ANY_ROW, HALF
from ood.errors import (
    WorkerError,
)
from ood.events import Event
from ood.model.deployment.release import (
    KEEPING,
    REMOVING,
    REPLACING,
    STARTING,
    SWITCHING,
    VERIFYING,
    Order,
    Release,
)
from ood.model.deployment.verification import Verification
from ood.model.document import App


@dataclass(kw_only=True)
class ExistingApp:
    """See :class:`~ood.control.deploying.pipeline.Target`.

    :ivar in_use: returns the releases that must stay, although they aren't current.
    """

    name: str
    app: App
    order: Order
    progress: DeploymentProgress
    guard: UpdateGuard
    parts: Parts
    machines: Machines
    switching: Switching
    starts: Starts
    in_use: Callable[[], Collection[str]]

    def _now(self) -> App:
        return self.parts.store.document.app(self.name)

    def building(self) -> AbstractAsyncContextManager[None]:
        return self.parts.building(self.name, self.progress.note)

    def fetched(self, digest: str) -> None:
        self.guard.digests[self.name] = digest

    async def validate(self, release: Release) -> None:
        with naming_start_command(self.name, release.plan):
            await self.switching.check(self.name, release, self.order, is_new=True)

    async def copy_ahead(self, risk: Risk) -> None:
        await self.guard.copy_ahead(risk)

    @asynccontextmanager
    async def migrating(self, stage: str, risk: Risk) -> AsyncIterator[Watch]:
        await self.guard.rehearse(risk, self.progress)
        await self.guard.snapshot(risk, partial(self.progress.step, f"{KEEPING} before {stage}"))
        await self._check_machines()
        async with self._watched(stage, risk) as watch:
            self.guard.begin_migration()
            began = self.parts.clock.seconds()
            yield watch
            self.guard.migration_seconds.append(self.parts.clock.seconds() - began)
        self.guard.is_applied |= stage == MIGRATION and risk is Risk.MIGRATION

    @asynccontextmanager
    async def _watched(self, stage: str, risk: Risk) -> AsyncIterator[Watch]:
        share = {Risk.NONE: HALF, Risk.START: A_TENTH, Risk.MIGRATION: ANY_ROW}[risk]
        watch = await self.parts.watch(self.name, self._now(), risk is Risk.MIGRATION)
        self.guard.watches.setdefault(self.name, watch)
        try:
            async with watch.during(stage, self.progress.note, share):
                yield watch
        finally:
            self.guard.has_losses |= bool(watch.losses)

    async def _check_machines(self) -> None:
        if self.app.is_program:
            self.machines.check_here(self.name)  # it may have been moved during the build
            for gap in await self.machines.files_elsewhere(self.name):
                self.progress.note(
                    "warning: the release command runs only on this server, and doesn't reach "
                    f"{gap.text} ({gap.hint})"
                )

    def data_attached(self, release: Release) -> AbstractAsyncContextManager[None]:
        if not self.app.is_program:
            return nullcontext()
        new, _ = on_release(self.name, self._now(), release, self.order)
        return self.switching.with_data(
            self.name, self.progress.note, release.name, new.directory, new.shared
        )

    @asynccontextmanager
    async def cleaning_up(self, release: Release) -> AsyncIterator[None]:
        releases = self.parts.releases
        try:
            yield
        except BaseException:
            with reported("can't remove the failed release", self.progress.note):
                await releases.remove(self.name, release.name)
            raise
        self.progress.step(REMOVING)
        with reported("can't remove old releases", self.progress.note):
            await releases.prune(self.name, release.name, self.in_use())
        await self.switching.gather(self.name, None, self.progress.note)  # what they had left

    @asynccontextmanager
    async def starting(self, release: Release) -> AsyncIterator[None]:
        name, old, guard = self.name, self._now(), self.guard
        new, _ = on_release(name, old, release, self.order)
        guard.has_losses |= release.tables is not None and release.tables.has_losses
        risk = await self.starts.risk(name, old, new)
        await guard.rehearse(risk, self.progress)
        await guard.snapshot(risk, partial(self.progress.step, KEEPING))
        async with self.starts.explaining(name, old, new), self._watched(START, risk) as watch:
            guard.begin_start()
            yield
        if risk is not Risk.MIGRATION:  # which runs only once
            await self.starts.remember(name, watch, self.progress.note)

    async def baseline(self) -> Verification:
        return await baseline(self.parts, self.name)

    async def verify_and_switch(self, release: Release, verification: Verification) -> None:
        name, switching, note = self.name, self.switching, self.progress.note
        _, overruled = on_release(name, self._now(), release, self.order)
        for text in notes(name, release, overruled):
            note(text)
        async with switching.handing_over(name, note):
            await switching.share_changing(name, release.name, note)
            await switching.share_data(name, release, self.order, note)
            app = self._now()
            if objection := self.parts.overlap_objection(name, app):
                note(f"{name} runs one worker at a time: {objection}")
            starting = STARTING if app.overlaps and not objection else REPLACING
            step = starting if app.running and app.has_workers else SWITCHING
            self.progress.step(step)
            with self._restart_progress(step):
                await self._start(release, verification)

    async def _start(self, release: Release, verification: Verification) -> None:
        try:
            with naming_start_command(self.name, release.plan):
                await self.switching.switch_with_data(self.name, release, self.order, verification)
        except WorkerError as error:
            suggest_databases(error, self.name, release.missing_databases)
            if verification is Verification.REQUIRE and await has_failed(self.parts, self.name):
                self.progress.note("warning: the home page of the current release fails now, too")
            raise

    @contextmanager
    def _restart_progress(self, step: str) -> Iterator[None]:
        """Report the progress of the app's restart during a block."""

        def on_event(event: Event) -> None:
            nonlocal step
            if event.kind != "restart" or event.app != self.name:
                return
            activity = event.data["doing"]
            if step == VERIFYING and event.data["done"]:
                self.progress.step(step := SWITCHING)
            if activity == VERIFYING and step in {STARTING, REPLACING}:
                self.progress.step(step := VERIFYING)
            elif activity:
                self.progress.step(step, activity)

        unsubscribe = self.parts.events.subscribe(on_event)
        try:
            yield
        finally:
            unsubscribe()
