"""Records requests that change something in the history.

Every operation but GET is recorded, unless it is listed as no action; so a new one can't be missed.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec
from twisted.python.failure import Failure
from twisted.web.resource import IResource

from ood.actionlog import ActionLog, incomplete
from ood.api.browser import SAFE_METHODS, actor_of
from ood.api.operation import Operation
from ood.api.operations.apps import PURGE_QUERY
from ood.api.problems import WebRequest, problem
from ood.api.requests import peek_body, read_query
from ood.api.router import Handler
from ood.common.leafresource import LeafResource
from ood.errors import OodError
from ood.model.copies import Gap
from ood.model.monitoring.actions import DATA_REPLACED, DONE, FAILED, INTERRUPTED, Action
from ood.model.schema.conditions import IF_UNCHANGED, OVERWRITE

NO_ACTIONS = frozenset(
    {
        "add_to_upload",
        "audit_app",
        "begin_upload",
        "continue_move",
        "find_backups",
        "hash_password",
        "make_login_code",
        "plan_deployment",
        "plan_new_app",
        "plan_restore",
        "remove_upload",
    }
)
"""Operations that only look, or are a step of another one."""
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
LOADS = frozenset(
    {
        "load_database",
        "replace_database",
        "restore_backup",
        "check_backup",
        "clone_app",
        "rehearse_update",
    }
)
"""Operations whose errors may quote data, which read-only users may not see."""
TEXTS: Mapping[str, str] = {
    "init_app": "Add {name}",
    "init_app_from": "Add {app}",
    "change_app": "Change settings of {app}: {keys}",
    "delete_app": "Delete {app}{purged}",
    "start_app": "Start {app}",
    "stop_app": "Stop {app}",
    "restart_app": "Restart {app}",
    "signal_app": "Send {signal} to {app}",
    "run_job": "Run the cron job {job} of {app}",
    "scale_app": "Change the number of workers of {app}: {instances}",
    "maintain_app": "Turn maintenance mode {on} for {app}",
    "clear_cache": "Clear the cache of {app}",
    "deploy_app": "Deploy {app}",
    "clone_app": "Clone {app} as {name}",
    "rename_app": "Rename {app} to {name}",
    "rehearse_update": "Rehearse an update of {app}",
    "rollback_app": "Roll back {app}",
    "take_snapshot": "Take a snapshot of {app}",
    "remove_snapshot": "Remove the snapshot {copy} of {app}",
    "dismiss_build": "Cancel or dismiss a build of {app}",
    "move_app": "Move {app} between servers",
    "dismiss_signs": "Dismiss the intrusion alerts of {app}",
    "renew_secrets": "Rotate the secrets of {app}",
    "add_database": "Add a database to {app}",
    "remove_database": "Remove the {engine} database of {app}",
    "remove_database_with_copy": "Remove the {engine} database of {app}",
    "dump_database": "Download a dump of the {engine} database of {app}",
    "load_database": "Load a dump into the {engine} database of {app}",
    "replace_database": "Load a dump into the {engine} database of {app}",
    "make_backup": "Create a backup",
    "check_backup": "Test the last backup",
    "set_backup_place": "Set the backup repository",
    "restore_backup": "Restore {sites} from a backup",
    "add_certificate": "Add a certificate",
    "renew_certificate": "Renew the certificate of {certificate}",
    "revoke_certificate": "Revoke the certificate of {certificate}",
    "remove_certificate": "Remove the certificate of {certificate}",
    "put_user": "Add or change the user {user}",
    "invite_user": "Invite the user {user}",
    "remove_user": "Remove the user {user}",
    "add_token": "Create the API token {name}",
    "revoke_token": "Revoke the API token {token}",
    "change_settings": "Change ood's settings: {keys}",
    "reload_settings": "Reload config.json",
    "add_notify_target": "Add a notification channel",
    "remove_notify_target": "Remove the notification channel {target}",
    "create_cluster": "Create a cluster",
    "join_cluster": "Join a cluster",
    "add_address": "Add the floating IP {address}",
    "test_notifications": "Send a test message",
    "renew_service": "Switch to the installed version of ood",
    "update_node": "Update Node.js",
    "silence_problem": "Silence the problem {problem}",
    "unsilence_problem": "Unsilence the problem {problem}",
    "remove_machine": "Remove the cluster member {machine}",
    "remove_address": "Remove the floating IP {address}",
}
"""Texts by operation, with parameters of the path and keys of the body; never name a secret one."""
RESTORE_COPY = "Restore the snapshot {copy} of {app}"

_REPLACED = re.compile(DATA_REPLACED.format(r"\S+"))
_CLAUSE_END = re.compile(r"[;,.:]")


def recorded(log: ActionLog, operation: Operation, handler: Handler) -> Handler:
    """Return a handler that also records its requests.

    A request that one machine of a cluster passes on to another is recorded by the first.
    """
    if operation.method == "GET" or operation.name in NO_ACTIONS:
        return handler

    async def handle(request: WebRequest, **parameters: str) -> object:
        actor = actor_of(request)
        if actor is None:
            return await handler(request, **parameters)
        body = peek_body(request)
        text, apps = _describe(operation, parameters, body, _purges(request))
        loads = operation.name in LOADS or _restores_copy(operation, body)
        action = log.begin(operation.name, text, apps, actor)
        ended: tuple[str, str] | None = (INTERRUPTED, "")
        try:
            result = await handler(request, **parameters)
            ended = _outcome(operation, getattr(request, "last_line", result), loads=loads)
        except OodError as error:
            ended = _outcome(operation, problem(error), loads=loads)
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


def _restores_copy(operation: Operation, body: Mapping[str, Any]) -> bool:
    return operation.name == "rollback_app" and bool(body.get("copy"))


def _describe(
    operation: Operation, parameters: Mapping[str, str], body: Mapping[str, Any], purges: bool
) -> tuple[str, list[str]]:
    """Return an action's text, and the apps that it concerns."""
    sites = body.get("sites")
    named = sites if isinstance(sites, list) else [parameters.get("app", body.get("app"))]
    if operation.name in {"init_app", "rename_app"}:
        named = [body.get("name")]
    apps = [name for name in named if isinstance(name, str) and name.isprintable()]
    if operation.name not in TEXTS:
        summary = _CLAUSE_END.split(operation.summary)[0]
        return ": ".join(filter(None, (summary, ", ".join(parameters.values())))), apps
    words: defaultdict[str, object] = defaultdict(str, {**body, **parameters})
    words.update(
        keys=", ".join(key for key in body if key not in {IF_UNCHANGED, OVERWRITE}),
        sites=", ".join(apps) or "all apps",
        on="on" if body.get("on") else "off",
        purged=" with its releases, data and logs" if purges else "",
    )
    if _restores_copy(operation, body):
        return RESTORE_COPY.format_map(words), apps
    return TEXTS[operation.name].format_map(words), apps


def _outcome(operation: Operation, answer: object, *, loads: bool) -> tuple[str, str] | None:
    """Return outcome and detail, judged by the answer; None if nothing was done.

    :param loads: whether the request loads data, so that its error is left out.
    """
    plain = msgspec.to_builtins(answer) if isinstance(answer, dict | msgspec.Struct) else {}
    match operation.name, plain:
        case _, {"error": {"code": code, "message": message}}:
            if code in REFUSALS:
                return None
            outcome = INTERRUPTED if code == "cancelled" else FAILED
            if loads and (replaced := _REPLACED.match(message)):
                return outcome, f"{replaced[0]}the app doesn't start"
            return outcome, "" if loads else message
        case "deploy_app" | "init_app" | "change_app", {"changed": False}:
            return None
    faults = _faults(operation, plain)
    return (FAILED, faults) if faults else (DONE, _detail(operation, plain))


def _faults(operation: Operation, answer: object) -> str:
    """Return what has gone wrong although the answer is no error."""
    match operation.name, answer:
        case "init_app_from", {"notStarted": {"error": {"message": message}}}:
            return f"the app is installed, but doesn't work: {message}"
        case "replace_database", {"gaps": [_, *_]}:
            return "the dump was only partly loaded"
        case "test_notifications", {"results": results}:
            missed = sum(bool(result["error"]) for result in results)
            return f"not reached: {missed} of {len(results)}" if missed else ""
        case "take_snapshot", {"failures": [_, *_], "gaps": gaps}:
            return incomplete(_gaps(gaps))
        case "rollback_app", {"replaced": {"gaps": gaps}}:
            return incomplete(_gaps(gaps))
        case "restore_backup", {"result": restored}:
            faults = [f"{site} was not restored" for site in restored["failed"]]
            faults += (f"{site} doesn't respond" for site in restored["down"])
            faults.append(incomplete(_gaps([*restored["unrestored"], *restored["gaps"]])))
            return "; ".join(filter(None, faults))
    return ""


def _detail(operation: Operation, answer: object) -> str:
    match operation.name, answer:
        case ("deploy_app", {"app": {"release": str(release)}}) | (
            "rollback_app",
            {"release": str(release)},
        ):
            return release and f"release {release}"
        case "make_backup", {"result": {"gaps": gaps}}:
            return incomplete(_gaps(gaps))
        case "take_snapshot", {"name": str(name), "gaps": gaps}:
            return incomplete(_gaps(gaps)) or name
        case "dump_database", {"gaps": gaps}:
            return incomplete([Gap(app="", text=text) for text in gaps])
    return ""


def _gaps(plain: object) -> list[Gap]:
    return msgspec.convert(plain, list[Gap])


class RecordedResource(LeafResource):
    """Records the successful changes of a resource that has no operations."""

    def __init__(self, log: ActionLog, kind: str, text: str, inner: IResource) -> None:
        self._log = log
        self._kind = kind
        self._text = text
        self._inner = inner

    def render(self, request: WebRequest) -> Any:
        actor = actor_of(request)
        if actor is not None and request.method not in {*SAFE_METHODS, b"OPTIONS"}:

            def finished(lost: Failure | None) -> None:
                if request.code < 300:
                    action = self._log.begin(self._kind, self._text, (), actor)
                    asked = (request.method + b" " + request.path).decode("utf-8", "replace")
                    _end(self._log, action, request, INTERRUPTED if lost else DONE, asked)

            _ = request.notifyFinish().addBoth(finished)
        return self._inner.render(request)  # type: ignore[no-untyped-call]
