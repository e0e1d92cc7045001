"""Runs moves to this member, and ends those that were interrupted."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextvars import Context

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood.api.router import Router
from ood.backups.context import StepReporter
from ood.backups.moves.troubles import interrupted_move
from ood.cluster.features.databases import MOVES
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.arrival import Arrival
from ood.cluster.features.moves.cleanup import LeftoverCleaner, decode_leftover
from ood.cluster.features.moves.departure import MoveSource
from ood.cluster.features.moves.plan import check_destination
from ood.cluster.features.moves.records import TOPIC, decode_move
from ood.cluster.features.moves.switch import AppSwitch
from ood.common.background import BackgroundService
from ood.errors import ConflictError, OodError
from ood.interfaces.cluster import IMemberMoves
from ood.model.data.moves import MemberMoveOrder, MemberMoveResult
from ood.model.deployment.release import OnStep
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Trouble
from ood.problems.state_sources import data_troubles

CHECK_SECONDS = 2.0
"""Interval between checks of unfinished moves, whose visitors may be waiting."""
CLEAN_RETRY_SECONDS = 60.0
"""Pause after a failed removal of leftovers, which takes the app's lock."""


@implementer(IMemberMoves)
class MemberMoves(BackgroundService):
    """The service that moves apps to this member."""

    log = Logger()

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._cluster, self._members, self._deps = cluster, cluster.members, deps
        self._switch, self._cleaner = AppSwitch(cluster, deps), LeftoverCleaner(cluster, deps)
        self._records: dict[str, bytes] = {}
        self._followed: set[str] = set()
        self._arriving: set[str] = set()
        cluster.routes.mount(TOPIC, Router(MoveSource(cluster, deps, self._cleaner).routes()))

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        for prefix in (MOVES, self._cleaner.prefix):
            self.on_stop(self._cluster.shared.watch(prefix, self._changed))

    def move(self, app: str, order: MemberMoveOrder, report: OnStep) -> Deferred[MemberMoveResult]:
        return self._background.start(self._move(app, order, report))

    async def _move(self, name: str, order: MemberMoveOrder, report: OnStep) -> MemberMoveResult:
        cluster, deps = self._cluster, self._deps
        deps.store.document.app(name)
        check_destination(self._members, order.machine)
        assert order.machine == self._members.me, "the request was passed to the destination"
        async with deps.controller.locks.locked(name):
            progress = StepReporter(deps.clock, report)
            self._arriving.add(name)
            try:
                return await Arrival(cluster, deps, name, progress, overwrite=order.overwrite).run()
            finally:
                self._arriving.discard(name)

    def troubles(self) -> Iterator[Trouble]:
        """Report the apps that an interrupted move to this member keeps paused."""

        def faults(name: str) -> list[Finding]:
            stored = self._records.get(MOVES + name)
            move = None if stored is None or name in self._arriving else decode_move(stored)
            is_paused = move and move.before and move.destination == self._members.me
            return [interrupted_move()] if is_paused else []

        return data_troubles(self._deps.store.document.apps, faults)

    def check_not_paused(self, name: str) -> None:
        """Refuse a command that could make an app write to data that is being moved."""
        stored = self._records.get(MOVES + name)
        if stored is not None and (move := decode_move(stored)).before is not None:
            reason = f"{name} is being moved to {move.destination}"
            raise ConflictError(reason, "try again when that has finished")

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            if value is None:
                self._records.pop(key, None)
                continue
            self._records[key] = value
            if key not in self._followed:
                self._followed.add(key)
                # It must not inherit the lock of the work that made the change.
                Context().run(self._background.run, f"following {key}", self._follow(key))

    async def _follow(self, key: str) -> None:
        """Do the work that a record stands for, unless the move's own command does."""
        name, clock, controller = key.rpartition("/")[2], self._deps.clock, self._deps.controller
        try:
            while key in self._records:
                await deferLater(clock, CHECK_SECONDS)
                if controller.locks.is_locked(name) or not (work := self._due_work(key, name)):
                    continue
                try:
                    async with controller.machines.cluster_lock(name):
                        await work(name)
                except (OodError, OSError) as error:
                    self.log.warn("ending the move of {name}: {error}", name=name, error=str(error))
                    await deferLater(clock, 0 if key.startswith(MOVES) else CLEAN_RETRY_SECONDS)
        finally:
            self._followed.discard(key)

    def _due_work(self, key: str, name: str) -> Callable[[str], Awaitable[object]] | None:
        stored, answering = self._records.get(key), self._members.answering
        if stored is None or self._members.me not in answering:
            return None
        if key.startswith(MOVES):
            is_elsewhere = decode_move(stored).destination in answering - {self._members.me}
            return None if is_elsewhere else self._switch.finish
        leftover = decode_leftover(stored)
        waits = self._cleaner.awaited(leftover) and not self._cleaner.is_void(name, leftover)
        return None if waits else self._cleaner.clean


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Let ``ood move`` move apps between the members."""
    moves = deps.api.move_handlers.member_moves = MemberMoves(cluster, deps)
    deps.problems.add("the moves between members", moves.troubles)
    cluster.app_guards.append(moves.check_not_paused)
    moves.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
