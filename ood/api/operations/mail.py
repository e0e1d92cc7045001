"""The operations that give apps a mail server."""

from __future__ import annotations

from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.interfaces.mail import IMail
from ood.model.monitoring.mail import ADDRESS, APP_SMTP

_SERVER = {
    **{key: value for key, value in APP_SMTP.json_schema.items() if key != "required"},
    "description": "Without host, a login for the present server.",
}
_OF_ALERTS = {"type": "boolean", "description": "Whether to copy the server of the notifications."}
MAIL_ORDER = RequestBody(
    "MailOrder",
    {
        "smtp": json_type(_SERVER, APP_SMTP.allowed),
        "likeAlerts": json_type(_OF_ALERTS, "true or false"),
        "sender": ADDRESS,
        "to": ADDRESS,
    },
)


class MailHandlers(OperationGroup):
    """API handlers that test and store SMTP servers for apps."""

    def __init__(self, controller: IController, mail: IMail | None) -> None:
        super().__init__()
        self._controller, self._given = controller, mail

    @property
    def _mail(self) -> IMail:
        return require_subsystem(self._given, "doesn't support mail")

    @operation("GET /mail", "MailStatus", place=RunsOn.ANY)
    async def get_mail(self, _request: WebRequest) -> object:
        """The mail server for apps, and the apps that use one."""
        return self._mail.status()

    @operation(
        "POST /mail",
        "MailResult",
        body=MAIL_ORDER,
        errors=(409, 502),
        place=RunsOn.ANY,
        action=ActionTemplate("Set the mail server for apps"),
    )
    async def set_mail(self, request: WebRequest) -> object:
        """Store the mail server for apps, once it has accepted a test message."""
        order = MAIL_ORDER.read(request)
        return await self._run(lambda: self._mail.save(None, order))

    @operation(
        "POST /apps/{app}/mail",
        "MailResult",
        body=MAIL_ORDER,
        errors=(409, 502),
        place=RunsOn.APP,
        action=ActionTemplate("Give {app} a mail server"),
    )
    async def enable_mail(self, request: WebRequest, app: str) -> object:
        """Give an app a mail server, once that has accepted a test message. It needs a restart."""
        self._controller.status(app)  # raises if there is no such app
        order = MAIL_ORDER.read(request)
        return await self._run(lambda: self._mail.save(app, order))
