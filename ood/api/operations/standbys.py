"""The operations on standbys."""

from __future__ import annotations

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.errors import NotFoundError, Remedy
from ood.interfaces.standbys import IStandbys

NEW_STANDBY = RequestBody(
    "NewStandby",
    {"machine": json_type({"type": "string"}, "the name of a cluster member")},
    required=("machine",),
)


class StandbyHandlers(OperationGroup):
    """API handlers that list, add, switch and remove standbys.

    :ivar standbys: None outside a cluster.
    """

    def __init__(self) -> None:
        super().__init__()
        self.standbys: IStandbys | None = None

    @property
    def _standbys(self) -> IStandbys:
        if self.standbys is None:
            raise NotFoundError(
                "this server is not in a cluster", Remedy("to create one", "ood cluster create")
            )
        return self.standbys

    @operation("GET /cluster/standbys", "StandbyList", errors=(404,), place=RunsOn.ANY)
    async def list_standbys(self, _request: WebRequest) -> object:
        """The apps that have a standby, and whether it is in sync."""
        return {"standbys": self._standbys.statuses()}

    @operation(
        "POST /apps/{app}/standby",
        "StandbyStatus",
        body=NEW_STANDBY,
        errors=(409,),
        place=RunsOn.DATA,
        action=ActionTemplate("Add a standby of {app} on {machine}"),
    )
    async def add_standby(self, request: WebRequest, app: str) -> object:
        """Keep a second copy of an app's data on another member, and fail over to it."""
        machine = NEW_STANDBY.read(request)["machine"]
        return await self._run(lambda: self._standbys.add(app, machine))

    @operation(
        "POST /apps/{app}/standby/switch",
        "StandbyStatus",
        errors=(409, 502),
        place=RunsOn.DATA,
        action=ActionTemplate("Switch {app} to its standby"),
    )
    async def switch_standby(self, _request: WebRequest, app: str) -> object:
        """Exchange the roles of an app's server and its standby."""
        return await self._run(lambda: self._standbys.switch(app))

    @operation(
        "DELETE /apps/{app}/standby",
        status=204,
        errors=(409,),
        place=RunsOn.DATA,
        action=ActionTemplate("Remove the standby of {app}"),
    )
    async def remove_standby(self, _request: WebRequest, app: str) -> None:
        """Remove an app's standby, and delete that copy."""
        await self._run(lambda: self._standbys.remove(app, force=False))

    @operation(
        "POST /apps/{app}/standby/keep",
        status=204,
        errors=(409,),
        place=RunsOn.THIS,
        action=ActionTemplate("Remove the standby of {app}, keeping this server's copy"),
    )
    async def keep_standby_copy(self, _request: WebRequest, app: str) -> None:
        """Remove a standby that has no leader, and run the app on this server's copy."""
        await self._run(lambda: self._standbys.remove(app, force=True))
