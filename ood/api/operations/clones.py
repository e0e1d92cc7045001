"""Operations that clone apps, and rehearse their updates."""

from __future__ import annotations

from functools import partial

import msgspec

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.operations.releases import DETACHED_QUERY
from ood.api.requests import RequestBody, json_body, json_type, read_query
from ood.api.responses import WebRequest
from ood.api.streams import ProgressStream
from ood.errors import Fault
from ood.interfaces import IController
from ood.interfaces.clones import IClones
from ood.model.apps.program import REF
from ood.model.deployment.clones import CloneOrder, CloneResult, RehearsalResult
from ood.model.deployment.release import DeployOrder
from ood.model.values.names import APP

_SWITCH = json_type({"type": "boolean"}, "true or false")
_CLONE = RequestBody(
    "CloneOrder",
    {
        "name": APP,
        "ref": REF,
        **dict.fromkeys(("data", "secrets", "refresh", "unisolated", "start"), _SWITCH),
        "config": json_type({"type": "object"}, "an object of app settings"),
    },
    required=("name",),
)
"""Used for validation only; the schema is generated from :class:`CloneOrder`."""
_FOR_NEW_CLONES = {"data": True, "start": True, "config": {}}
"""Keys that a refresh accepts only with their defaults."""
REHEARSAL = RequestBody("RehearsalOrder", {"ref": REF, "unisolated": _SWITCH})

_streamed = partial(
    operation, lines=True, query=DETACHED_QUERY, errors=(409, 502), place=RunsOn.DATA
)


class CloneHandlers(OperationGroup):
    """API handlers that clone an app, or rehearse its update on a temporary clone."""

    def __init__(self, controller: IController, clones: IClones | None) -> None:
        super().__init__()
        self._controller, self._clones = controller, clones

    @_streamed(
        "POST /apps/{app}/clones",
        "CloneEvent",
        body="CloneOrder",
        action=ActionTemplate("Clone {app} as {name}", loads_data=True),
    )
    async def clone_app(self, request: WebRequest, app: str) -> object:
        """Create an isolated clone of an app, or refresh its data. One JSON object per line, the
        last one with the result.
        """
        self._controller.status(app)  # raises if there is no such app
        body = json_body(request)
        faults = [
            Fault(key, "is only for a new clone", f"{key} or refresh")
            for key, default in _FOR_NEW_CLONES.items()
            if body.get("refresh") and body.get(key, default) != default
        ]
        order = msgspec.convert(_CLONE.parse(body, faults), CloneOrder)
        begin = partial(require_subsystem(self._clones, "doesn't support clones").clone, app, order)
        stream = ProgressStream[CloneResult](request, **read_query(request, DETACHED_QUERY))
        with self._open(stream.follower):
            await stream.run(begin, lambda result: {"result": result})
        return b""

    @_streamed(
        "POST /apps/{app}/rehearsal",
        "RehearsalEvent",
        body=REHEARSAL,
        action=ActionTemplate("Rehearse an update of {app}", loads_data=True),
    )
    async def rehearse_update(self, request: WebRequest, app: str) -> object:
        """Try an app's update on a temporary clone, without changing the app. One JSON object per
        line, the last one with the result.
        """
        self._controller.status(app)  # raises if there is no such app
        body, clones = (
            REHEARSAL.read(request),
            require_subsystem(self._clones, "doesn't support clones"),
        )
        order, unisolated = DeployOrder(ref=body.get("ref")), body.get("unisolated", False)
        begin = partial(clones.rehearse, app, order, unisolated=unisolated)
        stream = ProgressStream[RehearsalResult](request, **read_query(request, DETACHED_QUERY))
        with self._open(stream.follower):
            await stream.run(begin, lambda result: {"result": result})
        return b""
