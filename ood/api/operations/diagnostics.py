"""The operation that explains why an app is failing, slow or leaking."""

from __future__ import annotations

from ood.api.operation import OperationGroup, Role, RunsOn, Scope, operation
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.interfaces.diagnostics import IDiagnostics
from ood.model.monitoring.diagnostics import AppDiagnostics


class DiagnosticsHandlers(OperationGroup):
    """The API handler for diagnoses and errors. Viewers may read them, as they may the log."""

    def __init__(self, controller: IController, diagnostics: IDiagnostics | None) -> None:
        super().__init__()
        self._controller = controller
        self._diagnostics = diagnostics

    @operation(
        "GET /apps/{app}/diagnostics",
        "AppDiagnostics",
        role=Role.VIEWER,
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def get_diagnostics(self, _request: WebRequest, app: str) -> AppDiagnostics:
        """Why an app is failing, slow or leaking, and its errors in groups."""
        self._controller.status(app)  # raises if there is no such app
        return AppDiagnostics() if self._diagnostics is None else self._diagnostics.of(app)
