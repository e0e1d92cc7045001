"""Operations for incident response."""

from __future__ import annotations

from ood.api.jsonschema import TEXT, array_of, described
from ood.api.operation import ActionTemplate, Handlers, Place, available, operation
from ood.api.problems import WebRequest
from ood.api.requests import Body, typed
from ood.interfaces import IController
from ood.interfaces.breakins import IBreakIns

_NO_FLAG = "is not true or false"
_EXPECTED = described("boolean", "Trust the reported programs, and never report them again.")
_EVERYWHERE = described("boolean", "Also on the other cluster members; the default.")
DISMISSAL = Body(
    "Dismissal",
    {"expected": typed(_EXPECTED, "", _NO_FLAG), "everywhere": typed(_EVERYWHERE, "", _NO_FLAG)},
)
_KEEP = array_of(TEXT, description="Generated variables to leave as they are.")
RENEWAL = Body(
    "RenewalOrder",
    {"keep": typed(_KEEP, "", "is not a list of names", lambda names: all(map(_is_text, names)))},
)


def _is_text(value: object) -> bool:
    return isinstance(value, str)


class BreakInHandlers(Handlers):
    def __init__(self, controller: IController, break_ins: IBreakIns | None) -> None:
        super().__init__()
        self._controller = controller
        self._given = break_ins

    def _of(self, app: str) -> IBreakIns:
        self._controller.status(app)  # raises if there is no such app
        return available(self._given, "doesn't support intrusion detection")

    @operation(
        "POST /apps/{app}/dismiss",
        "Dismissed",
        body=DISMISSAL,
        place=Place.ALL,
        action=ActionTemplate("Dismiss the intrusion alerts of {app}"),
    )
    async def dismiss_signs(self, request: WebRequest, app: str) -> object:
        """Dismiss an app's intrusion alerts."""
        break_ins, body = self._of(app), DISMISSAL.read(request)
        expected, everywhere = body.get("expected", False), body.get("everywhere", True)
        return await self._run(
            lambda: break_ins.dismiss(app, expected=expected, everywhere=everywhere)
        )

    @operation(
        "POST /apps/{app}/renew-secrets",
        "Renewal",
        body=RENEWAL,
        errors=(409,),
        place=Place.DATA,
        action=ActionTemplate("Rotate the secrets of {app}"),
    )
    async def renew_secrets(self, request: WebRequest, app: str) -> object:
        """Rotate the secrets that ood generated for an app and its components, and restart them."""
        break_ins, keep = self._of(app), RENEWAL.read(request).get("keep", ())
        return await self._run(lambda: break_ins.renew_secrets(app, keep))
