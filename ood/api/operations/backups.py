"""Operations for backups, and for moving apps to other servers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from shlex import quote
from typing import Any, TypeVar

import msgspec
from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from ood.api import outcomes
from ood.api.operation import (
    ActionTemplate,
    OperationGroup,
    Role,
    RunsOn,
    operation,
    require_subsystem,
    stopping_error,
)
from ood.api.requests import json_body, parse_struct
from ood.api.responses import WebRequest
from ood.api.streams import ProgressStream
from ood.errors import Fault, InvalidError, NotFoundError, Remedy
from ood.interfaces.backups import IBackups, IMoves
from ood.interfaces.cluster import IMemberMoves
from ood.model.data.backups import REPOSITORY, BackupRepository, RestoreOrder
from ood.model.data.moves import MemberMoveOrder, MemberMoveResult, MoveOrder, MoveState, MoveStep
from ood.model.deployment.release import OnStep

T = TypeVar("T")


def _replaced_apps(_app: str, order: Mapping[str, Any]) -> list[object]:
    apps = order.get("sites")
    return apps if isinstance(apps, list) and not order.get("directory") else []


class BackupOperationGroup(OperationGroup):
    """Handlers whose work on backups goes on if the client disconnects."""

    async def _follow(self, request: WebRequest, begin: Callable[[OnStep], Deferred[T]]) -> bytes:
        stream: ProgressStream[T] = ProgressStream(request, detached=True)
        with self._open(stream.follower):
            await stream.run(
                lambda report: begin(report).addErrback(explain_cancellation),
                lambda result: {"result": result},
            )
        return b""

    async def _restore(self, request: WebRequest, backups: IBackups, order: RestoreOrder) -> bytes:
        closed = request.notifyFinish().addErrback(lambda _: None)  # the client has disconnected
        return await self._follow(
            request, lambda report: backups.restore(order, report, lambda: not closed.called)
        )


class BackupHandlers(BackupOperationGroup):
    """API handlers that create, list, test and restore backups."""

    def __init__(self, backups: IBackups | None) -> None:
        super().__init__()
        self._subsystem = backups

    @property
    def _backups(self) -> IBackups:
        return require_subsystem(self._subsystem, "doesn't support backups")

    @operation("GET /backups", "BackupStatus", role=Role.VIEWER, errors=(503,), place=RunsOn.THIS)
    async def get_backups(self, _request: WebRequest) -> object:
        """State of the backups, and time of the next one."""
        return self._backups.status()

    @operation("GET /backups/gaps", "GapList", errors=(503,), place=RunsOn.THIS)
    async def list_backup_gaps(self, _request: WebRequest) -> object:
        """Data that apps need, but that their backups don't contain."""
        return {"gaps": await self._backups.gaps()}

    @operation(
        "POST /backups",
        "BackupEvent",
        lines=True,
        errors=(404, 409, 415, 507),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Create a backup", outcomes.of_backup),
    )
    async def make_backup(self, request: WebRequest) -> object:
        """Create a backup of everything now; continues if the client disconnects."""
        return await self._follow(request, self._backups.make)

    @operation(
        "POST /backups/check",
        "BackupEvent",
        lines=True,
        errors=(404, 409, 415, 507),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Test the last backup", loads_data=True),
    )
    async def check_backup(self, request: WebRequest) -> object:
        """Restore the newest backup into a temporary directory, and test it."""
        return await self._follow(request, self._backups.check)

    @operation(
        "PUT /backups/place",
        "BackupStatus",
        body="BackupRepository",
        errors=(404, 409, 507),
        place=RunsOn.THIS,
        action=ActionTemplate("Set the backup repository"),
    )
    async def set_backup_place(self, request: WebRequest) -> object:
        """Change the backup repository, which is initialized if necessary."""
        order = _repository_of(request)
        return await self._backups.use(order.place, order.key)

    @operation(
        "GET /backups/saved",
        "BackupList",
        role=Role.VIEWER,
        errors=(404, 409, 503),
        place=RunsOn.THIS,
    )
    async def list_backups(self, _request: WebRequest) -> object:
        """This server's backups, newest first."""
        return {"backups": await self._backups.saved("", "")}

    @operation(
        "POST /backups/saved",
        "BackupList",
        body="BackupRepository",
        errors=(404, 409, 507),
        place=RunsOn.THIS,
        action=None,
    )
    async def find_backups(self, request: WebRequest) -> object:
        """The backups in another backup repository."""
        order = _repository_of(request)
        return {"backups": await self._backups.saved(order.place, order.key)}

    @operation(
        "POST /backups/plan",
        "RestorePlan",
        body="RestoreOrder",
        errors=(404, 409, 507),
        place=RunsOn.DATA_OR_ANY,
        apps=_replaced_apps,
        action=None,
    )
    async def plan_restore(self, request: WebRequest) -> object:
        """What a restore would do; changes nothing."""
        return await self._backups.plan(_restore_order(request))

    @operation(
        "POST /backups/restore",
        "BackupEvent",
        body="RestoreOrder",
        lines=True,
        errors=(404, 409, 507),
        place=RunsOn.DATA_OR_ANY,
        apps=_replaced_apps,
        action=ActionTemplate(
            "Restore {apps} from a backup",
            outcomes.of_restore,
            loads_data=True,
            rollbacks=outcomes.restored_releases,
        ),
    )
    async def restore_backup(self, request: WebRequest) -> object:
        """Restore apps, after taking a snapshot of their current data; continues if the client
        disconnects.
        """
        return await self._restore(request, self._backups, _restore_order(request))


def explain_cancellation(failure: Failure) -> Failure:
    """Errback that turns a cancellation into the error "ood is stopping".

    Only the service's shutdown cancels the work that it is used for.
    """
    if isinstance(failure.value, CancelledError):
        raise stopping_error()
    return failure


def _repository_of(request: WebRequest) -> BackupRepository:
    order = parse_struct(json_body(request), BackupRepository)
    return msgspec.structs.replace(order, place=_checked(order.place))


def _restore_order(request: WebRequest) -> RestoreOrder:
    order = parse_struct(json_body(request), RestoreOrder)
    return msgspec.structs.replace(order, place=_checked(order.place))


def _checked(repository: str) -> str:
    """Validate a backup repository's address; an empty one means the current repository.

    :raises InvalidError: the address is invalid.
    """
    try:
        return str(REPOSITORY.parse(repository)) if repository else ""
    except ValueError as error:
        raise InvalidError([Fault("place", str(error), REPOSITORY.allowed)]) from None


class MoveHandlers(OperationGroup):
    """API handlers that move an app to or from this server."""

    def __init__(self, moves: IMoves | None) -> None:
        super().__init__()
        self._subsystem = moves
        self.member_moves: IMemberMoves | None = None

    @property
    def _moves(self) -> IMoves:
        return require_subsystem(self._subsystem, "can't move apps")

    @operation(
        "POST /apps/{app}/move",
        "MoveEvent",
        body="MoveOrder",
        lines=True,
        errors=(409,),
        place=RunsOn.THIS,
        action=ActionTemplate("Move {app} between servers"),
    )
    async def move_app(self, request: WebRequest, app: str) -> bytes:
        """Start moving an app from or to this server; ends if the client disconnects."""
        moves, order = self._moves, parse_struct(json_body(request), MoveOrder)
        stream: ProgressStream[MoveState] = ProgressStream(request)
        await stream.run(
            lambda report: moves.begin(app, order, report).addErrback(explain_cancellation),
            lambda state: {"result": state},
        )
        return b""

    @operation(
        "POST /apps/{app}/move/member",
        "MemberMoveEvent",
        body="MemberMoveOrder",
        lines=True,
        errors=(409, 502, 507),
        place=RunsOn.DESTINATION,
        action=ActionTemplate("Move {app} to another member"),
    )
    async def move_to_member(self, request: WebRequest, app: str) -> bytes:
        """Move an app with its data inside the cluster; continues if the client disconnects."""
        moves, order = self.member_moves, parse_struct(json_body(request), MemberMoveOrder)
        if moves is None:
            hint = Remedy("run it on that server", f"ood move {quote(app)} USER@SERVER")
            raise NotFoundError("this server is not in a cluster", hint)
        stream: ProgressStream[MemberMoveResult] = ProgressStream(request, detached=True)
        with self._open(stream.follower):
            await stream.run(
                lambda report: moves.move(app, order, report).addErrback(explain_cancellation),
                lambda result: {"result": result},
            )
        return b""

    @operation(
        "POST /apps/{app}/move/step",
        "MoveState",
        body="MoveStep",
        errors=(409, 502, 507),
        place=RunsOn.THIS,
        action=None,
    )
    async def continue_move(self, request: WebRequest, app: str) -> object:
        """Execute the next step of an app's move, while the response to the first request is
        open.
        """
        step = parse_struct(json_body(request), MoveStep)
        return await self._moves.take(app, step)
