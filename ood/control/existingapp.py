"""The target of an update: an app with data, and usually with visitors."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    asynccontextmanager,
    contextmanager,
    nullcontext,
    suppress,
)
from dataclasses import dataclass
from functools import partial

from ood.control.datacopies import UpdateCopy
from ood.control.machines import Machines
from ood.control.origins import (
    notes,
    on_release,
)
from ood.control.parts import Parts
from ood.control.progress import DeploymentProgress
from ood.control.reshaping import Reshaping
from ood.control.startfailures import naming_start_command, suggest_databases
from ood.control.switching import Switching
from ood.errors import (
    OodError,
    WorkerError,
)
from ood.events import Event
from ood.model.document import App
from ood.model.release import (
    KEEPING,
    REMOVING,
    REPLACING,
    STARTING,
    SWITCHING,
    Order,
    Release,
)


@dataclass(kw_only=True)
class ExistingApp:
    """See :class:`~ood.control.pipeline.Target`.

    :ivar in_use: returns the releases that must stay, although they aren't current.
    """

    name: str
    app: App
    order: Order
    progress: DeploymentProgress
    copy: UpdateCopy
    parts: Parts
    machines: Machines
    switching: Switching
    reshaping: Reshaping
    in_use: Callable[[], Collection[str]]

    def _now(self) -> App:
        return self.parts.store.document.app(self.name)

    def building(self) -> AbstractAsyncContextManager[None]:
        return self.parts.building(self.name, self.progress.note)

    async def validate(self, release: Release) -> None:
        with naming_start_command(self.name, release.plan):
            await self.switching.check(self.name, release, self.order, is_new=True)

    async def snapshot(self, *, for_migration: bool) -> None:
        if not for_migration:
            self.progress.step(KEEPING)
            await self.copy.keep()
            return
        self.progress.step("copying its data, which a migration may change")
        await self.copy.before_migration()
        if self.app.is_program:
            self.machines.check_here(self.name)  # it may have been moved during the build
            for gap in await self.machines.files_elsewhere(self.name):
                self.progress.note(
                    "warning: the release command runs only on this machine, and doesn't reach "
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
            with suppress(OodError):  # the rest is removed with the next deployment
                await releases.remove(self.name, release.name)
            raise
        self.progress.step(REMOVING)
        with suppress(OodError):
            await releases.prune(self.name, release.name, self.in_use())
        await self.switching.gather(self.name, None, self.progress.note)  # what they had left

    def verifying(self, release: Release) -> AbstractAsyncContextManager[None]:
        def warn(text: str) -> None:
            self.progress.note(text)
            self.progress.note(self.copy.way_back(self.name))

        new, _ = on_release(self.name, self._now(), release, self.order)
        return self.reshaping.updating(self.name, self._now(), new, warn)

    async def switch(self, release: Release) -> None:
        name, switching, note = self.name, self.switching, self.progress.note
        self.copy.record(started=True)
        _, overruled = on_release(name, self._now(), release, self.order)
        for text in notes(name, release, overruled):
            note(text)
        if release.tables is not None and release.tables.has_losses:
            note(self.copy.way_back(name))
        async with switching.handing_over(name, note):
            await switching.share_changing(name, release.name, note)
            await switching.share_data(name, release, self.order, note)
            app = self._now()
            starting = STARTING if app.overlaps else REPLACING
            step = starting if app.running and app.has_workers else SWITCHING
            self.progress.step(step)
            with self._restart_progress(partial(self.progress.step, step)):
                await self._start(release)

    async def _start(self, release: Release) -> None:
        try:
            with naming_start_command(self.name, release.plan):
                await self.switching.switch_with_data(self.name, release, self.order)
        except WorkerError as error:
            suggest_databases(error, self.name, release.missing_databases)
            raise

    @contextmanager
    def _restart_progress(self, report: Callable[[str], None]) -> Iterator[None]:
        """Report the progress of the app's restart during a block."""

        def on_event(event: Event) -> None:
            if event.kind == "restart" and event.app == self.name and event.data["doing"]:
                report(event.data["doing"])

        unsubscribe = self.parts.events.subscribe(on_event)
        try:
            yield
        finally:
            unsubscribe()
