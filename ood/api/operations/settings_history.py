"""Operations that list and undo changes of settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ood.api.access.authorizer import ASK, is_for_developers
from ood.api.browser import caller_of
from ood.api.lockout import check_lockout
from ood.api.operation import (
    ActionTemplate,
    OperationGroup,
    Role,
    RunsOn,
    Scope,
    operation,
    require_subsystem,
)
from ood.api.requests import RequestBody, json_type
from ood.api.responses import ForbiddenError, WebRequest
from ood.interfaces import IController, IStore
from ood.interfaces.settings_history import ISettingsHistory
from ood.model.schema.conditions import OVERWRITE

UNDO = RequestBody("UndoOrder", {OVERWRITE: json_type({"type": "boolean"}, "true or false")})


class SettingsHistoryHandlers(OperationGroup):
    """API handlers for the history of an app's or the service's settings."""

    def __init__(
        self, controller: IController, store: IStore | None, history: ISettingsHistory | None
    ) -> None:
        super().__init__()
        self._controller, self._store, self._history = controller, store, history

    @operation("GET /settings/changes", "SettingsChangeList", place=RunsOn.ANY)
    async def list_settings_changes(self, request: WebRequest) -> object:
        """The changes of the service's settings, newest first."""
        return self._list(request, None)

    @operation(
        "GET /apps/{app}/changes",
        "SettingsChangeList",
        role=Role.DEVELOPER,
        scope=Scope.APP,
        place=RunsOn.ANY,
    )
    async def list_app_changes(self, request: WebRequest, app: str) -> object:
        """The changes of an app's settings, newest first."""
        return self._list(request, app)

    @operation(
        "POST /settings/changes/{change}/undo",
        "UndoneChange",
        body=UNDO,
        errors=(409,),
        place=RunsOn.ANY,
        action=ActionTemplate("Undo a change of ood's settings"),
    )
    async def undo_settings_change(self, request: WebRequest, change: str) -> object:
        """Undo a change of the service's settings; the ID "last" stands for the newest."""
        return await self._undo(request, None, change)

    @operation(
        "POST /apps/{app}/changes/{change}/undo",
        "UndoneChange",
        body=UNDO,
        errors=(409,),
        role=Role.DEVELOPER,
        scope=Scope.APP,
        place=RunsOn.ANY,
        action=ActionTemplate("Undo a change of the settings of {app}"),
    )
    async def undo_app_change(self, request: WebRequest, app: str, change: str) -> object:
        """Undo a change of an app's settings; the ID "last" stands for the newest."""
        return await self._undo(request, app, change)

    def _list(self, request: WebRequest, app: str | None) -> object:
        self._controller.configuration(app)  # raises if there is no such app
        if self._history is None:
            return {"changes": []}
        return {"changes": self._history.listed(app, lambda key: _may_set(request, key))}

    async def _undo(self, request: WebRequest, app: str | None, change: str) -> object:
        def check(changes: Mapping[str, Any]) -> None:
            if refused := ", ".join(key for key in changes if not _may_set(request, key)):
                raise ForbiddenError(f"{caller_of(request).name} may not change {refused}", ASK)
            if app is None and self._store is not None:
                check_lockout(request, self._store.document.settings, changes)

        self._controller.configuration(app)  # raises if there is no such app
        overwrite = UNDO.read(request).get(OVERWRITE, False)
        history = require_subsystem(self._history, "keeps no history of settings")
        return await self._run(lambda: history.undo(app, change, check, overwrite=overwrite))


def _may_set(request: WebRequest, key: str) -> bool:
    return caller_of(request).is_admin or is_for_developers(key)
