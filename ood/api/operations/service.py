"""Operations for the service as a whole."""

from __future__ import annotations

import platform
from collections.abc import Callable, Mapping
from typing import Any

import twisted

import ood
from ood.api import outcomes
from ood.api.jsonschema import Schema, nullable, string_schema
from ood.api.lockout import check_lockout
from ood.api.operation import ActionTemplate, OperationGroup, Role, RunsOn, Scope, operation
from ood.api.requests import RequestBody, json_body, json_type
from ood.api.responses import WebRequest
from ood.errors import Remedy, UnavailableError
from ood.interfaces import IController, IStore

_APP = json_type(
    nullable(string_schema("An app; all apps if absent.")), "an app's name; all apps if absent"
)
UPDATE_NODE = RequestBody("UpdateNode", {"app": _APP})


def _named_app(_app: str, body: Mapping[str, Any]) -> list[object]:
    return [body.get("app")]


class ServiceHandlers(OperationGroup):
    """API handlers for the service itself: settings, notifications, upgrades and health.

    :param document: returns the OpenAPI document.
    """

    def __init__(
        self, controller: IController, store: IStore | None, document: Callable[[], Schema]
    ) -> None:
        super().__init__()
        self._controller = controller
        self._store = store
        self._document = document

    @operation("GET /settings", "Settings", place=RunsOn.ANY)
    async def get_settings(self, _request: WebRequest) -> object:
        """The service's settings, including defaults."""
        return self._controller.configuration(None)

    @operation(
        "PATCH /settings",
        "Settings",
        body="SettingsChanges",
        errors=(409,),
        place=RunsOn.ANY,
        action=ActionTemplate("Change ood's settings: {keys}"),
    )
    async def change_settings(self, request: WebRequest) -> object:
        """Change settings, all or none of them; null restores a default."""
        changes = json_body(request)
        if self._store is not None:
            check_lockout(request, self._store.document.settings, changes)
        return await self._run(lambda: self._controller.configure(None, changes))

    @operation(
        "POST /settings/reload",
        "Reloaded",
        place=RunsOn.THIS,
        action=ActionTemplate("Reload config.json"),
    )
    async def reload_settings(self, _request: WebRequest) -> object:
        """Reload config.json: settings, apps and services."""
        return await self._run(self._controller.reload)

    @operation("GET /notify/targets", "TargetList", place=RunsOn.THIS)
    async def list_notify_targets(self, _request: WebRequest) -> object:
        """The notification channels, with their queued messages."""
        return {"targets": self._controller.notify_targets()}

    @operation(
        "POST /notify/targets",
        "TargetStatus",
        status=201,
        body="NotifyTarget",
        errors=(404, 409, 502),
        place=RunsOn.ANY,
        action=ActionTemplate("Add a notification channel", outcomes.of_channel),
    )
    async def add_notify_target(self, request: WebRequest) -> object:
        """Send a test message to a notification channel, and add it if that works. It replaces a
        channel with the same address and apps.
        """
        values = json_body(request)
        return await self._run(lambda: self._controller.add_notify_target(values))

    @operation(
        "DELETE /notify/targets/{target}",
        status=204,
        place=RunsOn.ANY,
        action=ActionTemplate("Remove a notification channel", outcomes.of_channel),
    )
    async def remove_notify_target(self, request: WebRequest, target: str) -> None:
        """Remove a notification channel by its id."""
        known = (one for one in self._controller.notify_targets() if one.id == target)
        request.last_line = next(known, None)  # for the history, since the response is empty
        await self._run(lambda: self._controller.remove_notify_target(target))

    @operation(
        "POST /notify/test",
        "NotifiedList",
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Send a test message", outcomes.of_test_message),
    )
    async def test_notifications(self, _request: WebRequest) -> object:
        """Send a test message to every notification channel."""
        return {"results": await self._run(self._controller.test_notifications)}

    @operation(
        "POST /renew",
        status=204,
        errors=(409,),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Switch to the installed version of ood"),
    )
    async def renew_service(self, _request: WebRequest) -> None:
        """Replace the service by the installed version of ood. Apps keep running."""
        await self._run(self._controller.renew)

    @operation("GET /confinement", "SandboxStatus", place=RunsOn.THIS)
    async def get_confinement(self, _request: WebRequest) -> object:
        """The sandbox features in effect on this server, and the sandboxed apps."""
        return self._controller.confinement()

    @operation("GET /node", "NodeList", role=Role.VIEWER, place=RunsOn.THIS)
    async def list_node_versions(self, _request: WebRequest) -> object:
        """The installed versions of Node.js, and the apps that use them."""
        return {"versions": self._controller.node_versions()}

    @operation(
        "POST /node/update",
        "NodeUpdateList",
        body=UPDATE_NODE,
        errors=(404, 409, 502),
        place=RunsOn.APP,
        apps=_named_app,
        action=ActionTemplate("Update Node.js"),
    )
    async def update_node(self, request: WebRequest) -> object:
        """Update an app's Node.js, or that of all apps, to the newest version of the same major,
        without interruption.
        """
        app = UPDATE_NODE.read(request).get("app")
        return {"updates": await self._run(lambda: self._controller.update_node(app))}

    @operation("GET /version", "Version", role=Role.VIEWER, scope=Scope.CALLER, place=RunsOn.THIS)
    async def get_version(self, _request: WebRequest) -> object:
        """Versions of ood, Python and Twisted."""
        return {
            "ood": ood.__version__,
            "python": platform.python_version(),
            "twisted": twisted.__version__,
        }

    @operation("GET /health", "Health", role=Role.ANYBODY, errors=(503,), place=RunsOn.THIS)
    async def get_health(self, _request: WebRequest) -> object:
        """Whether ood is running and accepts visitors' connections."""
        obstacle = self._controller.obstacle()
        if obstacle:
            raise UnavailableError(
                obstacle, Remedy("see the log of ood", "journalctl -u ood -n 30")
            )
        return {"status": "ok"}

    @operation("GET /openapi.json", "OpenApi", role=Role.ANYBODY, prefix="", place=RunsOn.ANY)
    async def get_openapi(self, _request: WebRequest) -> object:
        """This document."""
        return self._document()
