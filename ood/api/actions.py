"""Records requests that change something in the history.

Every operation but GET is recorded unless it has ``action=None``, so a new one is never missed.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from contextvars import copy_context
from typing import Any

import msgspec
from twisted.python.failure import Failure
from twisted.web.resource import IResource

from ood.api.browser import SAFE_METHODS, actor_of, apply_of, origin_of
from ood.api.operation import ActionTemplate, Operation
from ood.api.operations.apps import PURGE_QUERY
from ood.api.outcomes import Outcome, Response
from ood.api.requests import peek_body, read_query
from ood.api.responses import WebRequest, error_body
from ood.api.router import Handler
from ood.common.leafresource import LeafResource
from ood.errors import OodError
from ood.events.action_log import ActionLog, Cause, action_line, caused_by
from ood.model.monitoring.actions import DONE, FAILED, INTERRUPTED, Action
from ood.model.schema.conditions import OPTIONS

REFUSALS = frozenset(
    {
        "bad_request",
        "changed",
        "invalid",
        "not_found",
        "question",
        "unisolated",
        "unsafe",
        "unsupported_media_type",
    }
)
"""Codes of errors after which nothing was tried."""


_CLAUSE_END = re.compile(r"[;,.:]")


def with_action_log(log: ActionLog, operation: Operation, handler: Handler) -> Handler:
    """Wrap an API handler so that its requests are recorded in the history of actions.

    A request that one machine of a cluster passes on to another is recorded by the first.
    """
    declared = operation.action
    if operation.method == "GET" or declared is None:
        return handler

    async def handle(request: WebRequest, **parameters: str) -> object:
        actor = origin_of(request)
        if actor is None:
            return await handler(request, **parameters)
        body = peek_body(request)
        template = declared if isinstance(declared, ActionTemplate) else declared(body)
        text, apps = _describe(operation, template, parameters, body, _purges(request))
        if actor_of(request) is None:
            with caused_by(Cause(actor, action_line(text), apply_of(request))):
                return await handler(request, **parameters)
        action = log.begin(operation.name, text, apps, actor, template.target(body, {}))
        ended: Outcome = (INTERRUPTED, "")
        try:
            with caused_by(Cause(actor, action.text, apply_of(request))):
                result = await handler(request, **parameters)
            response = _plain(getattr(request, "last_line", result))
            ended = _outcome(template, response)
            action = msgspec.structs.replace(action, target=template.target(body, response))
            for app, target in template.rollbacks(response).items():
                log.add_rollback(action, app, target)
        except OodError as error:
            ended = _outcome(template, _plain(error_body(error)))
            raise
        except Exception:
            ended = FAILED, "ood's log has the details"
            raise
        finally:
            if ended is None:
                log.discard(action)
            else:
                _end(log, action, request, *ended)
        return result

    return handle


def _end(log: ActionLog, action: Action, request: WebRequest, outcome: str, detail: str) -> None:
    if outcome == DONE and hasattr(request, "changed_app"):  # it concerns a cluster's machines
        log.end_everywhere(action, detail, request.changed_app)
    else:
        log.end(action, outcome, detail)


def _purges(request: WebRequest) -> bool:
    with suppress(OodError):
        return b"purge" in request.args and bool(read_query(request, PURGE_QUERY)["purge"])
    return False


def _describe(
    operation: Operation,
    template: ActionTemplate,
    parameters: Mapping[str, str],
    body: Mapping[str, Any],
    purges: bool,
) -> tuple[str, list[str]]:
    """Return an action's text, and the apps that it concerns."""
    requested = body.get("sites")
    named = requested if isinstance(requested, list) else [parameters.get("app", body.get("app"))]
    if template.app_key:
        named = [body.get(template.app_key)]
    apps = [name for name in named if isinstance(name, str) and name.isprintable()]
    if not template.text:
        summary = _CLAUSE_END.split(operation.summary)[0]
        return ": ".join(filter(None, (summary, ", ".join(parameters.values())))), apps
    words: defaultdict[str, object] = defaultdict(str, {**body, **parameters})
    words.update(
        keys=", ".join(key for key in body if key not in OPTIONS),
        apps=", ".join(apps) or "all apps",
        on="on" if body.get("on") else "off",
        purged=" with its releases, data and logs" if purges else "",
    )
    return template.text.format_map(words), apps


def _plain(answer: object) -> Response:
    return msgspec.to_builtins(answer) if isinstance(answer, dict | msgspec.Struct) else {}


def _outcome(template: ActionTemplate, plain: Response) -> Outcome:
    match plain:
        case {"error": {"code": code, "message": message, **fields}}:
            if code in REFUSALS:
                return None
            outcome = INTERRUPTED if code == "cancelled" else FAILED
            if template.loads_data and (app := fields.get("dataReplaced")):
                return outcome, f"the data of {app} is replaced, but the app doesn't start"
            return outcome, "" if template.loads_data else message
    return template.outcome(plain)


class RecordedResource(LeafResource):
    """Wraps a web resource, and records its successful changes in the history of actions.

    Used for resources whose routes aren't declared as operations.
    """

    def __init__(self, log: ActionLog, kind: str, text: str, inner: IResource) -> None:
        self._log = log
        self._kind = kind
        self._text = text
        self._inner = inner

    def render(self, request: WebRequest) -> Any:
        return copy_context().run(self._render, request)

    def _render(self, request: WebRequest) -> Any:
        actor = actor_of(request)
        if actor is not None and request.method not in {*SAFE_METHODS, b"OPTIONS"}:
            attribution = ExitStack()
            attribution.enter_context(caused_by(Cause(actor, self._text, apply_of(request))))

            def finished(lost: Failure | None) -> None:
                attribution.close()
                if request.code < 300:
                    action = self._log.begin(self._kind, self._text, (), actor)
                    asked = (request.method + b" " + request.path).decode("utf-8", "replace")
                    _end(self._log, action, request, INTERRUPTED if lost else DONE, asked)

            _ = request.notifyFinish().addBoth(finished)
        return self._inner.render(request)  # type: ignore[no-untyped-call]
