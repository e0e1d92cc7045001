"""The operation that renames an app."""

from __future__ import annotations

from ood.api.operation import ActionTemplate, Handlers, Place, available, operation
from ood.api.problems import WebRequest
from ood.api.requests import Body, typed
from ood.interfaces import IController
from ood.interfaces.renames import IRenames
from ood.model.values.names import APP

RENAME = Body(
    "RenameOrder",
    {"name": APP, "redirect": typed({"type": "boolean"}, "true or false")},
    required=("name",),
)


class RenameHandlers(Handlers):
    def __init__(self, controller: IController, renames: IRenames | None) -> None:
        super().__init__()
        self._controller, self._renames = controller, renames

    @operation(
        "POST /apps/{app}/rename",
        "Renamed",
        body=RENAME,
        errors=(409, 502),
        place=Place.THIS,
        action=ActionTemplate("Rename {app} to {name}", app_key="name"),
    )
    async def rename_app(self, request: WebRequest, app: str) -> object:
        """Rename an app; its old domain can redirect to the new one."""
        self._controller.status(app)  # raises if there is no such app
        body, renames = RENAME.read(request), available(self._renames, "can't rename apps")
        redirect = body.get("redirect", False)
        return await self._run(lambda: renames.rename(app, body["name"], redirect=redirect))
