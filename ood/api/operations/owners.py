"""The operation that gives an app the files that were copied in with another owner."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.model.data.persistent_files import ChangedOwners

ChangeOwners = Callable[[str], Deferred[ChangedOwners]]


class OwnerHandlers(OperationGroup):
    """The API handler for ``ood chown``."""

    def __init__(self, controller: IController, change: ChangeOwners | None) -> None:
        super().__init__()
        self._controller, self._change = controller, change

    @operation(
        "POST /apps/{app}/chown",
        "ChangedOwners",
        errors=(409,),
        place=RunsOn.DATA,
        action=ActionTemplate("Make {app} the owner of its files"),
    )
    async def chown_app(self, _request: WebRequest, app: str) -> object:
        """Make an app's user the owner of its data directory and persistent files."""
        self._controller.status(app)  # raises if there is no such app
        change = require_subsystem(self._change, "can't change owners")
        return await self._run(lambda: change(app))
