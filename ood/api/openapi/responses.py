"""Schemas that are written by hand, because no type describes them."""

from __future__ import annotations

from ood.api.jsonschema import (
    CHANGED,
    TEXT,
    WARNINGS,
    Schema,
    array_of,
    object_of,
    reference,
    schema_of,
    string_schema,
)
from ood.api.types import JSON_TYPE, STATUS_EVENT
from ood.events.bus import KINDS
from ood.model.monitoring.notify import TARGET_SCHEMA

_APPS = {
    "type": "object",
    "description": "By name: with full an AppStatus each, otherwise the changed fields; workers "
    "is a list if workers were added or removed, otherwise an object that maps the index in the "
    "last list to the changed fields. A change of uptimeMs alone isn't reported.",
    "additionalProperties": {"type": "object"},
}
_PLANS = {
    "type": "object",
    "description": "The plans of the app and its components, by name.",
    "additionalProperties": reference("Plan"),
}

LISTS = {
    "TargetList": ("targets", "TargetStatus"),
    "ActionList": ("actions", "Action"),
    "AppList": ("apps", "AppStatus"),
    "AddressList": ("addresses", "AddressStatus"),
    "StandbyList": ("standbys", "StandbyStatus"),
    "BackupList": ("backups", "BackupSet"),
    "BuildList": ("builds", "Build"),
    "CertificateList": ("certificates", "CertificateStatus"),
    "ConnectionsList": ("connections", "ConnectionUsage"),
    "DatabaseList": ("databases", "Database"),
    "GapList": ("gaps", "DataGap"),
    "SiteTrafficList": ("apps", "AppTraffic"),
    "SettingsChangeList": ("changes", "SettingsChange"),
    "TokenList": ("tokens", "Token"),
    "SshFaultList": ("faults", "SshFault"),
    "SshKeyList": ("keys", "SshKey"),
    "UserList": ("users", "User"),
    "Log": ("lines", "LogLine"),
    "Catalog": ("apps", "CatalogApp"),
    "NodeList": ("versions", "NodeUse"),
    "NodeUpdateList": ("updates", "NodeUpdate"),
    "SnapshotList": ("copies", "Snapshot"),
    "ReleaseList": ("releases", "Release"),
}
"""Objects that wrap a single list: the list's key, and the schema of its items."""


def response_schemas() -> Schema:
    """Return the OpenAPI schemas that aren't generated from a class, by name."""
    restarts = "Whether this ood restarts itself in a moment; otherwise the user has to restart it."
    return {
        **{name: object_of({key: array_of(reference(of))}) for name, (key, of) in LISTS.items()},
        "NotifiedList": object_of(
            {"results": array_of(object_of({"target": TEXT, "error": TEXT, "id": TEXT}))}
        ),
        "NotifyTarget": TARGET_SCHEMA,
        "DeployEvent": _steps(
            "the app's state or an error",
            {"notStarted": reference("Error")},
            app=reference("AppStatus"),
            changed=CHANGED,
        ),
        "BackupEvent": _steps(
            "the state of the backups, the restored apps, or an error",
            result=_any_of("BackupStatus", "RestoreResult"),
        ),
        "ErasureEvent": _steps("the result or an error", result=reference("Erasure")),
        "PlanEvent": _steps("the plans or an error", result=object_of({"plans": _PLANS})),
        "CloneEvent": _steps("the clone or an error", result=reference("CloneResult")),
        "ArchiveEvent": _steps("the result or an error", result=reference("ArchiveResult")),
        "RehearsalEvent": _steps("the findings or an error", result=reference("RehearsalResult")),
        "MemberMoveEvent": _steps("the result or an error", result=reference("MemberMoveResult")),
        "MoveEvent": _steps("the result or an error", result=reference("MoveState")),
        "BuildEvent": _any_of("Step", "Build"),
        "ChangedStatus": {"allOf": [reference("AppStatus"), object_of({"changed": CHANGED})]},
        "Reloaded": object_of(
            {"changed": CHANGED, "atNextStart": array_of(TEXT), "warnings": WARNINGS},
            ["changed", "atNextStart"],
        ),
        "Terms": object_of({"url": string_schema("Empty if the CA doesn't specify it.")}),
        "Version": object_of({"ood": TEXT, "python": TEXT, "twisted": TEXT}),
        "MembershipChange": object_of({"renewed": schema_of("boolean", restarts)}),
        "NewAddress": object_of(
            {"address": string_schema("Such as 203.0.113.10, or with /24.")},
            additionalProperties=False,
        ),
        "Restoration": {
            "allOf": [
                reference("JoiningMachine"),
                object_of({"backup": reference("ClusterBackup")}),
            ]
        },
        "PushHook": object_of(
            {
                "url": string_schema("URL of the webhook."),
                "secret": string_schema("Secret for signing it."),
                "branch": string_schema(
                    "Branch whose pushes are deployed; empty for the default branch."
                ),
            }
        ),
        "UserInvitation": object_of(
            {
                "user": reference("User"),
                "url": string_schema("The link, which works once."),
                "seconds": schema_of("integer", "Lifetime of the link in seconds."),
            }
        ),
        "LoginCode": object_of(
            {
                "code": TEXT,
                "path": string_schema("URL path for the login."),
                "seconds": schema_of("integer", "Lifetime of the code in seconds."),
            }
        ),
        "PasswordHash": object_of({"hash": TEXT}),
        "Upload": object_of(
            {
                "upload": TEXT,
                "path": string_schema("Path of the uploaded file, for use as a source."),
            }
        ),
        "DatabaseSize": object_of({"bytes": schema_of("integer", "For Redis, its memory.")}),
        "Download": object_of(
            {
                "path": string_schema("URL path of the file; it needs no token."),
                "name": string_schema("A name under which to save it."),
                "size": schema_of("integer", "Its size in bytes."),
                "gaps": array_of(
                    TEXT, description="Descriptions of anything missing from the dump."
                ),
            }
        ),
        "StartedCommand": object_of({"id": string_schema("Names it in further requests.")}),
        "CommandInput": object_of(
            {
                "accepted": schema_of("integer", "Number of bytes that the command has taken."),
                "closed": schema_of("boolean", "Whether it takes no more input."),
            }
        ),
        "FileVersion": object_of({"version": string_schema("Identifies the saved content.")}),
        "FileBackupList": object_of(
            {"backups": array_of(object_of({"name": TEXT, "time": string_schema("RFC 3339.")}))}
        ),
        "ProblemProgress": object_of(
            {"awaited": string_schema("What ood is waiting for; empty if it still sees the fault.")}
        ),
        "UploadProgress": object_of(
            {"received": schema_of("integer", "Number of received bytes.")}
        ),
        "Health": object_of({"status": {"const": "ok"}}),
        "OpenApi": schema_of("object", "An OpenAPI 3.1 document."),
        "Error": _error(),
        **_events(),
    }


def _any_of(*names: str) -> Schema:
    return {"anyOf": [reference(name) for name in names]}


def _steps(end: str, optional: Schema | None = None, **last: Schema) -> Schema:
    """Return the schema of the lines of a :class:`~ood.api.streams.ProgressStream`."""
    lines = [
        reference("Step"),
        object_of({**last, **(optional or {})}, list(last)),
        reference("Error"),
    ]
    return {"description": f"Steps, and finally {end}.", "anyOf": lines}


def _error() -> Schema:
    fault = object_of({"key": TEXT, "problem": TEXT, "allowed": TEXT})
    packages = "Debian packages, one of which has to be installed first."
    choices = "With code question: suggested answers, the best one first."
    fields = {
        "code": string_schema("A stable, machine-readable identifier."),
        "message": string_schema("The cause."),
        "details": array_of(TEXT, description="Further facts."),
        "remedies": array_of(
            reference("Remedy"), description="What to do about it, the likeliest first."
        ),
        "hint": string_schema("Details and remedies in one line; may be empty."),
        "faults": array_of(fault, description="With code invalid: all errors."),
        "log": array_of(TEXT, description="With code worker: the app's last log lines."),
        "invalidKey": string_schema(
            "`smtp` or `sender` if that part of a new notification channel is invalid."
        ),
        "dataReplaced": string_schema("The app whose data a rollback replaced before it failed."),
        "packages": array_of(TEXT, description=packages),
        "option": string_schema("With code question: name of the option for the answer."),
        "choices": array_of(object_of({"value": TEXT, "text": TEXT}), description=choices),
    }
    return object_of({"error": object_of(fields, ["code", "message", "hint"])})


def _events() -> Schema:
    change = {
        "full": schema_of("boolean", "Whether this is the complete state."),
        "apps": _APPS,
        "removed": array_of(TEXT),
        "problems": array_of(
            reference("Problem"), description="All open problems; absent if nothing has changed."
        ),
        "advice": array_of(
            reference("Problem"), description="All advice; absent if nothing has changed."
        ),
        "actions": schema_of("integer", "Changes whenever the history changes."),
        "builds": array_of(
            reference("Build"),
            description="Running builds, and failed ones of apps that don't exist yet; absent if "
            "nothing has changed.",
        ),
    }
    data = {"contentMediaType": JSON_TYPE, "contentSchema": _any_of("Event", "StatusChange")}
    return {
        "StatusChange": object_of(
            change, ["full", "apps", "removed"], description="The data of the event status."
        ),
        "EventStream": schema_of(
            "object",
            "Server-sent events, each with these fields. The data of status is a StatusChange, "
            "that of other events an Event; reset means that events were missed.",
            properties={
                "event": {**TEXT, "enum": [*KINDS, STATUS_EVENT, "reset"]},
                "id": string_schema("For Last-Event-ID."),
                "data": {**TEXT, **data},
                "retry": schema_of("integer", "Delay before reconnecting, in milliseconds."),
            },
        ),
    }
