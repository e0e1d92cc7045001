"""The operations that write an app's archive, and create an app from one."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.api.streams import ProgressStream
from ood.interfaces import IController
from ood.interfaces.exports import IAppExports
from ood.model.data.app_archive import ArchiveResult
from ood.model.deployment.release import OnStep
from ood.model.values.kinds import ABSOLUTE_PATH

EXPORT = RequestBody("ExportOrder", {"file": ABSOLUTE_PATH}, required=("file",))
IMPORT = RequestBody(
    "ImportOrder",
    {"file": ABSOLUTE_PATH, "config": json_type({"type": "object"}, "an object of app settings")},
    required=("file",),
)

_streamed = partial(operation, lines=True, errors=(409, 502), place=RunsOn.THIS)


class ExportHandlers(OperationGroup):
    """API handlers that hand one app over as an archive."""

    def __init__(self, controller: IController, load: Callable[[], IAppExports] | None) -> None:
        super().__init__()
        self._controller = controller
        self._load = partial(require_subsystem, load, "can't export apps")

    @_streamed(
        "POST /apps/{app}/export",
        "ArchiveEvent",
        body=EXPORT,
        action=ActionTemplate("Export {app} to {file}", loads_data=True),
    )
    async def export_app(self, request: WebRequest, app: str) -> object:
        """Write an app with its data to a new file on the server. One JSON object per line, the
        last one with the result.
        """
        self._controller.status(app)  # raises if there is no such app
        file = EXPORT.read(request)["file"]
        return await self._stream(request, partial(self._load()().export, app, file))

    @_streamed(
        "POST /apps/{app}/import",
        "ArchiveEvent",
        body=IMPORT,
        action=ActionTemplate("Add {app} from {file}", loads_data=True),
    )
    async def import_app(self, request: WebRequest, app: str) -> object:
        """Create a stopped app from an exported file on the server. One JSON object per line, the
        last one with the result.
        """
        body = IMPORT.read(request)
        begin = partial(self._load()().create, app, body["file"], body.get("config", {}))
        return await self._stream(request, begin)

    async def _stream(
        self, request: WebRequest, begin: Callable[[OnStep], Deferred[ArchiveResult]]
    ) -> bytes:
        stream = ProgressStream[ArchiveResult](request)
        with self._open(stream.follower):
            await stream.run(begin, lambda result: {"result": result})
        return b""
