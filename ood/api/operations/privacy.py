"""The operations that make an app private, and publish it."""

from __future__ import annotations

from ood.api.operation import ActionTemplate, Role, RunsOn, Scope, operation, require_subsystem
from ood.api.operations.apps import AppChangeHandlers
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.interfaces.privacy import IPrivacy

_FLAG = json_type({"type": "boolean"}, "true or false")
PRIVATE = RequestBody("PrivateOrder", {"newLink": _FLAG})
PUBLISH = RequestBody("PublishOrder", {"force": _FLAG})


class PrivacyHandlers(AppChangeHandlers):
    """The API handlers for private apps."""

    def __init__(self, controller: IController, privacy: IPrivacy | None) -> None:
        super().__init__(controller)
        self._privacy = privacy

    def _commands(self, app: str) -> IPrivacy:
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._privacy, "has no private apps")

    @operation(
        "POST /apps/{app}/private",
        "ChangedStatus",
        body=PRIVATE,
        errors=(409,),
        place=RunsOn.DATA_OR_ANY,
        action=lambda body: ActionTemplate(
            "Give {app} a new private link" if body.get("newLink") else "Make {app} private"
        ),
    )
    async def make_private(self, request: WebRequest, app: str) -> object:
        """Close an app to visitors without its link; newLink revokes the present one."""
        commands, new_link = self._commands(app), PRIVATE.read(request).get("newLink", False)
        return await self._change(app, lambda: commands.make_private(app, new_link=new_link))

    @operation(
        "POST /apps/{app}/link",
        "PrivateLink",
        errors=(409,),
        role=Role.DEVELOPER,
        scope=Scope.APP,
        place=RunsOn.DATA_OR_ANY,
        action=None,
    )
    async def private_link(self, _request: WebRequest, app: str) -> object:
        """The link to a private app; its key is generated on first use."""
        commands = self._commands(app)
        return await self._run(lambda: commands.link(app))

    @operation(
        "POST /apps/{app}/publish",
        "ChangedStatus",
        body=PUBLISH,
        errors=(409,),
        place=RunsOn.APP,
        action=ActionTemplate("Publish {app}"),
    )
    async def publish_app(self, request: WebRequest, app: str) -> object:
        """Open a private app to everyone, unless anyone could then administer it."""
        commands, force = self._commands(app), PUBLISH.read(request).get("force", False)
        return await self._change(app, lambda: commands.publish(app, force=force))
