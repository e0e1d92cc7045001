"""Operations for incident response."""

from __future__ import annotations

from ood.api.jsonschema import TEXT, array_of, schema_of
from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.interfaces.incidents import IIncidentCommands

_NO_FLAG = "is not true or false"
_EXPECTED = schema_of("boolean", "Trust the reported programs, and never report them again.")
_EVERYWHERE = schema_of("boolean", "Also on the other cluster members; the default.")
DISMISSAL = RequestBody(
    "Dismissal",
    {
        "expected": json_type(_EXPECTED, "", _NO_FLAG),
        "everywhere": json_type(_EVERYWHERE, "", _NO_FLAG),
    },
)
_KEEP = array_of(TEXT, description="Generated variables to leave as they are.")
ROTATION = RequestBody(
    "RenewalOrder",
    {
        "keep": json_type(
            _KEEP, "", "is not a list of names", lambda names: all(map(_is_text, names))
        )
    },
)


def _is_text(value: object) -> bool:
    return isinstance(value, str)


class IncidentHandlers(OperationGroup):
    """API handlers that dismiss an app's intrusion alerts and rotate its secrets."""

    def __init__(self, controller: IController, incidents: IIncidentCommands | None) -> None:
        super().__init__()
        self._controller = controller
        self._given = incidents

    def _of(self, app: str) -> IIncidentCommands:
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._given, "doesn't support intrusion detection")

    @operation(
        "POST /apps/{app}/dismiss",
        "DismissedAlerts",
        body=DISMISSAL,
        place=RunsOn.ALL,
        action=ActionTemplate("Dismiss the intrusion alerts of {app}"),
    )
    async def dismiss_signs(self, request: WebRequest, app: str) -> object:
        """Dismiss an app's intrusion alerts."""
        incidents, body = self._of(app), DISMISSAL.read(request)
        expected, everywhere = body.get("expected", False), body.get("everywhere", True)
        return await self._run(
            lambda: incidents.dismiss(app, expected=expected, everywhere=everywhere)
        )

    @operation(
        "DELETE /apps/{app}/steps/{step}",
        status=204,
        place=RunsOn.DATA,
        action=ActionTemplate("Dismiss a step of {app}"),
    )
    async def dismiss_step(self, _request: WebRequest, app: str, step: str) -> None:
        """Hide a step or warning of an app's plan, also in later releases."""
        incidents = self._of(app)
        await self._run(lambda: incidents.dismiss_step(app, step))

    @operation(
        "POST /apps/{app}/renew-secrets",
        "RotationResult",
        body=ROTATION,
        errors=(409,),
        place=RunsOn.DATA,
        action=ActionTemplate("Rotate the secrets of {app}"),
    )
    async def renew_secrets(self, request: WebRequest, app: str) -> object:
        """Rotate the secrets that ood generated for an app and its components, and restart them."""
        incidents, keep = self._of(app), ROTATION.read(request).get("keep", ())
        return await self._run(lambda: incidents.rotate_secrets(app, keep))
