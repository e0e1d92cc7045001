"""The commands for clones and rehearsals."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TypeVar

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood import actions
from ood.common.atomic import write_error_remedy
from ood.common.background import TaskService
from ood.control.clones.cloner import Cloner
from ood.control.clones.lifecycle import USER, CloneLifecycle
from ood.control.clones.rehearsal import RehearsalRunner
from ood.control.deploying.progress import DeploymentProgress
from ood.errors import ConflictError, Remedy, UnavailableError, WorkerError
from ood.events.progress import reporting_tasks
from ood.interfaces import IController
from ood.interfaces.clones import IClones
from ood.model.deployment.clones import (
    CloneOrder,
    CloneResult,
    RehearsalResult,
    UnisolatedError,
    new_password,
)
from ood.model.deployment.release import DeployOrder, OnStep
from ood.model.schema import check_settable
from ood.model.settings.snapshots import UNISOLATED
from ood.procmon.verification.visitor import NewVisitor

T = TypeVar("T")


@implementer(IClones)
class CloneService(TaskService):
    """Runs the commands that create, refresh and remove clones, and rehearse updates.

    :param visitor: creates the HTTP client that requests a clone's pages during a rehearsal.
    """

    def __init__(
        self,
        controller: IController,
        cloner: Cloner,
        lifecycle: CloneLifecycle,
        visitor: NewVisitor,
    ) -> None:
        super().__init__()
        self._controller, self._lifecycle = controller, lifecycle
        self._store, self._clock = cloner.deps.store, cloner.deps.clock
        self._deployments = cloner.deployments
        self._rehearser = RehearsalRunner(controller, lifecycle, cloner, visitor)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._tasks.run("removing unfinished clones", self._lifecycle.clean_up())

    def clone(self, original: str, order: CloneOrder, report: OnStep) -> Deferred[CloneResult]:
        return self._run(original, report, partial(self._clone, original, order))

    def remove(self, name: str) -> Deferred[None]:
        return self.tracked(partial(self._lifecycle.remove, name))

    def rehearse(
        self, name: str, order: DeployOrder, report: OnStep, *, unisolated: bool
    ) -> Deferred[RehearsalResult]:
        work = partial(self._rehearser.run, name, order, unisolated=unisolated, digests={})
        return self._run(name, report, work)

    async def rehearse_before_migration(
        self,
        name: str,
        order: DeployOrder,
        progress: DeploymentProgress,
        digests: Mapping[str, str],
    ) -> None:
        """Rehearse an update that is under way, and holds the app's lock."""
        document = self._store.document
        modes = {document.app(app).rehearse for app in (name, *document.components(name))}
        try:
            result = await self._rehearser.run(
                name, order, progress.forward_step, unisolated=UNISOLATED in modes, digests=digests
            )
        except UnisolatedError as error:
            command = actions.configure(name, {"rehearse": "unisolated"})
            error.suggest(
                Remedy("to give rehearsals the app's full network access, including email", command)
            )
            raise
        except ConflictError as error:
            unset = actions.configure(name, {"rehearse": None})
            error.add_remedies(Remedy("to update without a rehearsal", unset))
            raise
        for line in result.lines():
            progress.note(f"rehearsal: {line}")

    def _run(
        self, name: str, report: OnStep, work: Callable[[OnStep], Awaitable[T]]
    ) -> Deferred[T]:
        async def run() -> T:
            await self._deployments.locks.wait_until_unlocked(name)  # it may be half migrated
            try:
                with reporting_tasks(self._clock, report) as on_step:
                    return await work(on_step)
            except OSError as error:
                hint = write_error_remedy(error, "check the disk that holds the state directory")
                raise UnavailableError(f"can't clone {name}: {error}", hint, 0) from None

        return self.tracked(run)

    async def _clone(self, original: str, order: CloneOrder, report: OnStep) -> CloneResult:
        check_settable(order.config)
        progress, password = DeploymentProgress(report, self._clock), ""
        app = self._store.document.app(original)
        if order.refresh:
            await self._lifecycle.refresh(original, order, progress)
        else:
            is_private = app.has_private_clones and "private" not in order.config
            if app.serves_http and not is_private and "basicAuth" not in order.config:
                password = new_password()
            async with self._lifecycle.created(
                original, order, progress, password=password, keep=True
            ):
                if app.serves_http and order.start:
                    await self._start(order.name, progress)
        (status,) = self._controller.status(order.name)
        return CloneResult(app=status, user=password and USER, password=password)

    async def _start(self, name: str, progress: DeploymentProgress) -> None:
        progress.step("starting the clone")
        try:
            await self._controller.start(name)
        except WorkerError as error:
            error.details = ("the clone was removed",)
            error.set_remedies(
                "if it needs another database, other environment variables or outgoing "
                "connections, clone it without starting it (--no-start), and change its settings",
                Remedy("see", "ood help staging"),
            )
            raise
