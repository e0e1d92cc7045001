"""Operations and fields that the API only has in a cluster."""

from __future__ import annotations

from collections.abc import Mapping

from ood.api.jsonschema import (
    TEXT,
    Schema,
    array_of,
    object_of,
    reference,
    schema_of,
    string_schema,
)
from ood.api.operation import Operation, Role, RunsOn, Scope
from ood.api.requests import ANY_TEXT, QueryParameter
from ood.api.types import EFFECT_HEADER

EFFECT_QUERY = (QueryParameter("app", ANY_TEXT, "Omit results that concern only other apps."),)
EFFECT = Operation(
    "get_effect",
    "GET /cluster/effect",
    "The cluster members on which the changes so far have not taken effect; waits for up to 10 "
    f"seconds. The response to a change has this path in the header {EFFECT_HEADER}.",
    "Effect",
    role=Role.DEVELOPER,
    scope=Scope.CALLER,
    place=RunsOn.ALL,
    query=EFFECT_QUERY,
    errors=(404,),
)
OPERATIONS = (
    EFFECT,
    Operation(
        "list_machines",
        "GET /machines",
        "The cluster members with their clocks, certificates and addresses; there is no such "
        "route on a standalone server.",
        "MachineList",
        place=RunsOn.ALL,
        role=Role.VIEWER,
        errors=(404,),
    ),
)


def _list_of(items: Schema, text: str) -> Schema:
    return array_of(items, description=f"In a cluster: {text}")


_MACHINE: Schema = string_schema("In a cluster: the name of the server.")
_CLUSTER: Schema = {
    "machines": _list_of(reference("ClusterMachine"), "its members, by name."),
    "majority": schema_of(
        "boolean",
        "In a cluster: whether it has quorum. Without quorum, nothing can be changed.",
    ),
}
_APP_ON_MACHINE = object_of(
    {
        "name": TEXT,
        "state": string_schema(
            "State of the app on this server; unknown if the server doesn't respond."
        ),
        "online": schema_of("integer", "Number of workers that are online."),
        "wanted": schema_of("integer", "Desired number of workers."),
    }
)

FIELDS: Mapping[str, Schema] = {
    "AppList": _CLUSTER,
    "StatusChange": _CLUSTER,
    "AppStatus": {"machines": _list_of(_APP_ON_MACHINE, "the servers that should run it.")},
    "WorkerStatus": {"machine": _MACHINE},
    "LogLine": {"machine": _MACHINE},
    "DeathReport": {"machine": _MACHINE},
    "ScalingEvent": {"machine": _MACHINE},
    "SandboxDenial": {"machine": _MACHINE},
    "DeathList": {"silent": _list_of(TEXT, "unreachable servers, whose crashes are missing.")},
}
"""Additional properties of responses in a cluster, by schema."""

_KNOWN: Schema = {
    "name": TEXT,
    "address": string_schema("Address at which the other members reach it."),
    "witness": schema_of("boolean", "Whether it only votes, and runs no apps."),
    "version": string_schema("Version of ood."),
    "answers": schema_of("boolean", "Whether it is known to respond."),
    "here": schema_of("boolean", "Whether it is the server that handled this request."),
    "troubles": array_of(TEXT, description="Problems of the server, except those of apps."),
}
_REPORTED: Schema = {
    "time": string_schema("Time of its clock, RFC 3339 in UTC."),
    "clockAheadMs": schema_of("integer", "Difference from this server's clock in milliseconds."),
    "certificateNotAfter": string_schema("Expiry of its cluster certificate, RFC 3339 in UTC."),
    "addresses": array_of(TEXT, description="Its IP addresses."),
}
_CHECKED = object_of(
    {**_KNOWN, **_REPORTED},
    _KNOWN,
    description="A cluster member; some fields are missing if it doesn't respond.",
)


def with_cluster_schemas(schemas: Schema) -> Schema:
    """Add the cluster's properties to the API's schemas."""
    more = {
        name: {**schemas[name], "properties": {**schemas[name]["properties"], **fields}}
        for name, fields in FIELDS.items()
    }
    return {
        **schemas,
        **more,
        "ClusterMachine": object_of(_KNOWN),
        "Effect": object_of(
            {"notInEffect": array_of(object_of({"machine": TEXT, "reason": TEXT}))}
        ),
        "MachineList": object_of({**_CLUSTER, "machines": array_of(_CHECKED)}),
    }
