"""The operations behind ``ood export`` and ``ood apply``."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from ood.api.operation import OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import FLAG, QueryParameter, RequestBody, json_type, read_query
from ood.api.responses import WebRequest
from ood.interfaces.server_file import IServerFile
from ood.model.server_file import APPS, FILE_HEADER, FILE_NAME, SERVICES, SETTINGS

_OBJECT = json_type({"type": "object"}, "an object")
SERVER_FILE = RequestBody(
    "ServerFile",
    {SETTINGS: _OBJECT, APPS: _OBJECT, SERVICES: json_type({"type": "array"}, "a list")},
)
APPLIED_FILE = RequestBody(
    "AppliedServerFile",
    {
        **SERVER_FILE.keys,
        "failed": json_type({"type": "array"}, "names of apps"),
        "overruled": json_type({"type": "object"}, "an object, which is ignored"),
    },
)
CHECK_QUERY = (
    QueryParameter("check", FLAG, "If true, return the plan even if it has side effects.", False),
)


def _named(file: Mapping[str, Any], request: WebRequest) -> dict[str, Any]:
    return {**file, FILE_NAME: request.getHeader(FILE_HEADER) or ""}


class ServerFileHandlers(OperationGroup):
    """API handlers that describe the server as a file, and compare it with one."""

    def __init__(self, load: Callable[[], IServerFile] | None) -> None:
        super().__init__()
        self._load = load

    def _server(self) -> IServerFile:
        return require_subsystem(self._load, "can't describe the server as a file")()

    @operation("GET /server-file", "ServerExport", place=RunsOn.ANY)
    async def export_server(self, _request: WebRequest) -> object:
        """The server's settings, apps and balancer services, without secrets."""
        return await self._run(lambda: self._server().export(with_secrets=False))

    @operation("POST /server-file/secrets", "ServerExport", place=RunsOn.ANY, propagates=False)
    async def export_server_secrets(self, _request: WebRequest) -> object:
        """Export the server with its secrets."""
        return await self._run(lambda: self._server().export(with_secrets=True))

    @operation(
        "POST /server-file/plan",
        "ServerPlan",
        body=SERVER_FILE,
        query=CHECK_QUERY,
        errors=(409,),
        place=RunsOn.ANY,
        action=None,
    )
    async def compare_server(self, request: WebRequest) -> object:
        """Validate a file, and list the requests that would make the server match it."""
        file = _named(SERVER_FILE.read(request), request)
        query = read_query(request, CHECK_QUERY)
        return await self._run(lambda: self._server().compare(file, **query))

    @operation(
        "POST /server-file/applied", status=204, body=APPLIED_FILE, place=RunsOn.ANY, action=None
    )
    async def record_apply(self, request: WebRequest) -> None:
        """Remember an applied file, whose deleted lines later plans reset."""
        file = _named(APPLIED_FILE.read(request), request)
        await self._run(lambda: self._server().record_applied(file, file.get("failed", ())))

    @operation(
        "POST /server-file/changes/{change}/undo-plan",
        "ServerPlan",
        errors=(409,),
        place=RunsOn.ANY,
        action=None,
    )
    async def plan_apply_undo(self, _request: WebRequest, change: str) -> object:
        """List the requests that would undo an apply; the ID "last" stands for the newest."""
        return await self._run(lambda: self._server().plan_undo(change))

    @operation(
        "POST /server-file/changes/{change}/undone",
        status=204,
        errors=(409,),
        place=RunsOn.ANY,
        action=None,
    )
    async def record_apply_undo(self, _request: WebRequest, change: str) -> None:
        """Forget the file of an apply that has been undone."""
        self._server().record_undone(change)
