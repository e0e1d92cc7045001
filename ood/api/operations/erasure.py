"""The operation that deletes an app together with its backups."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from ood.api import outcomes
from ood.api.operation import ActionTemplate, RunsOn, operation, require_subsystem
from ood.api.operations.backups import BackupOperationGroup
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.model.data.erasure import Erasure
from ood.model.deployment.release import OnStep

EraseApp = Callable[[str, bool, OnStep], Deferred[Erasure]]
"""``erase(app, purge, report)``."""

ERASE = RequestBody("EraseOrder", {"purge": json_type({"type": "boolean"}, "true or false")})


class ErasureHandlers(BackupOperationGroup):
    """The API handler that erases an app's backups."""

    def __init__(self, erase: EraseApp | None) -> None:
        super().__init__()
        self._erase = erase

    @operation(
        "POST /apps/{app}/erase",
        "ErasureEvent",
        body=ERASE,
        lines=True,
        errors=(409, 502),
        place=RunsOn.DATA_OR_ANY,
        action=ActionTemplate("Delete {app} and erase its backups", outcomes.of_erasure),
    )
    async def erase_app(self, request: WebRequest, app: str) -> object:
        """Delete an app if it still exists, erase its backups, and list what remains; continues if
        the client disconnects.
        """
        purge = ERASE.read(request).get("purge", False)
        erase = require_subsystem(self._erase, "doesn't support backups")
        return await self._follow(request, lambda report: erase(app, purge, report))
