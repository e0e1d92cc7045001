"""The operation that renames an app."""

from __future__ import annotations

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.interfaces.renames import IRenames
from ood.model.values.names import APP

RENAME = RequestBody(
    "RenameOrder",
    {"name": APP, "redirect": json_type({"type": "boolean"}, "true or false")},
    required=("name",),
)


class RenameHandlers(OperationGroup):
    """The API handler that renames an app."""

    def __init__(self, controller: IController, renames: IRenames | None) -> None:
        super().__init__()
        self._controller, self._renames = controller, renames

    @operation(
        "POST /apps/{app}/rename",
        "RenameResult",
        body=RENAME,
        errors=(409, 502),
        place=RunsOn.THIS,
        action=ActionTemplate("Rename {app} to {name}", app_key="name"),
    )
    async def rename_app(self, request: WebRequest, app: str) -> object:
        """Rename an app; its old domain can redirect to the new one."""
        self._controller.status(app)  # raises if there is no such app
        body, renames = RENAME.read(request), require_subsystem(self._renames, "can't rename apps")
        redirect = body.get("redirect", False)
        return await self._run(lambda: renames.rename(app, body["name"], redirect=redirect))
