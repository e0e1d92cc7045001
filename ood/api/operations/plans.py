"""Operations that show plans. They are not for viewers, because a plan quotes settings."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any

from ood.api.operation import Role, RunsOn, Scope, operation, stopping_error
from ood.api.operations.apps import AppChangeHandlers
from ood.api.operations.releases import DETACHED_QUERY, parse_init_order, parse_order_with_config
from ood.api.requests import json_body, read_query
from ood.api.responses import WebRequest
from ood.api.streams import ProgressStream
from ood.errors import ConflictError, Fault, InvalidError, NotFoundError
from ood.model.deployment.release import DeployOrder
from ood.model.plan import Plan

_dry_run = partial(
    operation,
    answer="PlanEvent",
    body="PlanOrder",
    lines=True,
    query=DETACHED_QUERY,
    errors=(409, 502),
    file="source",
)


def _result(plans: Mapping[str, Plan]) -> object:
    return {"result": {"plans": dict(plans)}}


class PlanHandlers(AppChangeHandlers):
    """API handlers that return the plan of an app's current release or next deployment."""

    @operation(
        "GET /apps/{app}/plan",
        "Plan",
        role=Role.DEVELOPER,
        scope=Scope.APP,
        place=RunsOn.DATA_OR_ANY,
    )
    async def get_plan(self, _request: WebRequest, app: str) -> object:
        """The plan of an app's current release; empty if it has no release."""
        return self._controller.plan(app)

    @_dry_run("POST /apps/{app}/plan", place=RunsOn.DATA, action=None)
    async def plan_deployment(self, request: WebRequest, app: str) -> object:
        """Fetch an app's source and plan its next deployment. It changes nothing, and runs none of
        the project's code. One JSON object per line, the last one with the result.
        """
        order, config = parse_order_with_config(json_body(request))
        if order.security:
            raise InvalidError([Fault("security", "is not supported in a dry run", "false")])
        self._controller.configuration(app)  # raises if there is no such app
        return await self._stream_plans(request, app, order, config)

    @_dry_run("POST /apps/{app}/first-plan", place=RunsOn.NEW_APP, action=None)
    async def plan_new_app(self, request: WebRequest, app: str) -> object:
        """Plan the first deployment of an app that doesn't exist yet, as a dry run of init."""
        order, config = parse_init_order(json_body(request))
        try:
            self._controller.configuration(app)
        except NotFoundError:
            return await self._stream_plans(request, app, order, config)
        raise ConflictError(f"the app {app} already exists", "choose another name")

    async def _stream_plans(
        self, request: WebRequest, app: str, order: DeployOrder, config: Mapping[str, Any]
    ) -> bytes:
        if self._stopping:
            raise stopping_error()
        stream = ProgressStream[dict[str, Plan]](request, **read_query(request, DETACHED_QUERY))
        with self._open(stream.follower):
            begin = partial(self._controller.preview, app, order, config)
            await stream.run(begin, _result)
        return b""
