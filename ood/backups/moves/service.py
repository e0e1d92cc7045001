"""The service that moves apps between machines."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from shlex import quote

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.backups.context import StepReporter
from ood.backups.moves.arrival import MoveDestination, undo_arrival
from ood.backups.moves.departure import MoveSource
from ood.backups.moves.side import MoveContext, MoveSide
from ood.common.background import Background, TaskService, run_shielded
from ood.errors import ConflictError, NotFoundError, Remedy
from ood.interfaces.backups import IMoves
from ood.model.data.moves import RECEIVE, MoveOrder, MoveState, MoveStep
from ood.model.deployment.release import OnStep


@implementer(IMoves)
class Moves(TaskService):
    """The service that runs this machine's side of moving apps between servers.

    :param in_cluster: whether this machine belongs to a cluster.
    """

    def __init__(self, context: MoveContext, in_cluster: Callable[[], bool]) -> None:
        super().__init__()
        self._context = context
        self._in_cluster = in_cluster
        self._moves: dict[str, MoveSide] = {}
        self._background = Background()
        self._interrupted: set[str] = set()

    def startService(self) -> None:
        """Remove apps whose arrival was interrupted when ood was killed, and obsolete records."""
        super().startService()  # type: ignore[no-untyped-call]
        for path in self._context.directory.glob("*/"):
            shutil.rmtree(path, ignore_errors=True)
        for path in self._context.directory.glob("[!.]*.json"):
            self._background.run("an interrupted move", self._clean(path.name[: -len(".json")]))

    async def _clean(self, name: str) -> None:
        file = self._context.record(name)
        if file.record.state == RECEIVE:
            self._interrupted.add(name)
            try:
                await undo_arrival(name, self._context, file)
            finally:
                self._interrupted.discard(name)
        elif name not in self._context.store.document.apps:
            file.forget()

    def stopService(self) -> Deferred[None]:
        """Undo moves in progress; return a Deferred that fires when they are undone."""
        stopped = super().stopService()
        return self._background.stop().addCallback(lambda _: stopped)

    def begin(self, app: str, order: MoveOrder, report: OnStep) -> Deferred[MoveState]:
        return self.tracked(lambda: self._run(app, order, report))

    async def _run(self, name: str, order: MoveOrder, report: OnStep) -> MoveState:
        if self._in_cluster():
            raise ConflictError(
                "one of the servers is in a cluster, and apps can't be moved into or out of one",
                Remedy("inside a cluster, name a member", f"ood move {quote(name)} SERVER"),
            )
        if name in self._moves or name in self._interrupted:
            raise ConflictError(f"{name} is already being moved")
        kind = MoveDestination if order.arriving else MoveSource
        side = self._moves[name] = kind(
            name, self._context, StepReporter(self._context.clock, report)
        )
        try:
            return await side.run()
        finally:
            del self._moves[name]

    def take(self, app: str, step: MoveStep) -> Deferred[MoveState]:
        side = self._moves.get(app)

        async def work() -> MoveState:
            if side is None:
                raise NotFoundError(f"{app} is not being moved")
            return await run_shielded(side.take(step), final=True)

        return self.tracked(work)
