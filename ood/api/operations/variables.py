"""The operation that lists the variables that an app reads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ood.api.operation import OperationGroup, Role, RunsOn, Scope, operation, require_subsystem
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.model.variable_table import VariableTable

FindVariables = Callable[[str], Awaitable[VariableTable]]


class VariableHandlers(OperationGroup):
    """The API handler for an app's table of variables, which quotes its source code."""

    def __init__(self, controller: IController, find: FindVariables | None) -> None:
        super().__init__()
        self._controller, self._find = controller, find

    @operation(
        "GET /apps/{app}/variables",
        "VariableTable",
        role=Role.DEVELOPER,
        scope=Scope.APP,
        place=RunsOn.DATA_OR_ANY,
    )
    async def list_variables(self, _request: WebRequest, app: str) -> object:
        """The environment variables in an app's code, example env files and Compose file."""
        self._controller.configuration(app)  # raises if there is no such app
        return await require_subsystem(self._find, "can't analyse apps")(app)
