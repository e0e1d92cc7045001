"""The balancer's routes in the OpenAPI document.

They are at the API's root, with the messages and codes that the original API's clients expect, so
they aren't ordinary operations.
"""

from __future__ import annotations

from http import HTTPStatus

import msgspec

from ood.api.jsonschema import TEXT, Schema, array_of, object_of, reference, string_schema
from ood.api.types import JSON_TYPE
from ood.model.services import CHECK_TYPES, FORWARDERS, SCHEDULERS, TYPES, Service

SERVICE_PATH = "/services/{service}"
SERVER_PATH = f"{SERVICE_PATH}/servers/{{server}}"
ROUTES: tuple[tuple[str, str, str, str, str, str], ...] = (
    ("list_services", "get", "/services", "All services.", "", "[L4Service]"),
    ("add_service", "post", "/services", "Add a service.", "L4Service", "L4Service"),
    ("set_services", "put", "/services", "Set all services.", "[L4Service]", "[L4Service]"),
    ("list_draining", "get", "/services/draining", "Draining servers.", "", "[L4Draining]"),
    ("get_service", "get", SERVICE_PATH, "One service.", "", "L4Service"),
    ("set_service", "put", SERVICE_PATH, "Replace a service.", "L4Service", "L4Service"),
    ("remove_service", "delete", SERVICE_PATH, "Remove a service.", "", "L4Success"),
    ("list_servers", "get", f"{SERVICE_PATH}/servers", "A service's servers.", "", "[L4Server]"),
    ("add_server", "post", f"{SERVICE_PATH}/servers", "Add a server.", "L4Server", "L4Server"),
    (
        "set_servers",
        "put",
        f"{SERVICE_PATH}/servers",
        "Set all servers.",
        "[L4Server]",
        "[L4Server]",
    ),
    ("get_server", "get", SERVER_PATH, "One server.", "", "L4Server"),
    ("set_server", "put", SERVER_PATH, "Change a server.", "L4Server", "L4Server"),
    ("remove_server", "delete", SERVER_PATH, "Remove a server.", "", "L4Success"),
)
"""Operation, method, path, summary, body and response; brackets mean a list."""

STATISTICS: Schema = {
    "name": "statistics",
    "in": "query",
    "description": "Whether to include the counters of services and servers.",
    "schema": {"type": "string"},
}
CHOICES: dict[str, dict[str, tuple[str, ...]]] = {
    "L4Service": {"type": TYPES, "scheduler": SCHEDULERS},
    "L4Server": {"forwarder": tuple(FORWARDERS)},
    "L4Check": {"type": CHECK_TYPES},
}
"""Allowed values by schema and field."""


def _schema(name: str) -> Schema:
    if name.startswith("["):
        return array_of(_schema(name.strip("[]")))
    return reference(name)


def _content(name: str) -> Schema:
    return {JSON_TYPE: {"schema": _schema(name)}}


def _responses(method: str, path: str, answer: str) -> Schema:
    statuses = {403, 500} | ({404} if "{" in path and method != "delete" else set())
    if method in {"post", "put"}:
        statuses |= {400, 409}
    responses: Schema = {
        "200": {"description": "OK", "content": _content(answer)},
        "401": {"description": "No token, or a wrong one; there is no body."},
    }
    for status in sorted(statuses):
        error = "Error" if status == 403 else "L4Error"
        description = HTTPStatus(status).phrase
        responses[str(status)] = {"description": description, "content": _content(error)}
    return responses


def _parameters(method: str, path: str) -> list[Schema]:
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
        for name in ("service", "server")
        if f"{{{name}}}" in path
    ]
    return [*parameters, STATISTICS] if method == "get" else parameters


def layer4_paths() -> Schema:
    """Return the OpenAPI ``paths`` of the L4 load balancer's routes."""
    paths: dict[str, Schema] = {}
    for name, method, path, summary, body, answer in ROUTES:
        described: Schema = {
            "operationId": name,
            "summary": summary,
            "tags": ["balancer"],
            "parameters": _parameters(method, path),
            "responses": _responses(method, path, answer),
            "security": [{"token": []}, *({name: []} for name in layer4_security())],
        }
        if body:
            described["requestBody"] = {"required": True, "content": _content(body)}
        paths.setdefault(path, {})[method] = described
    return paths


def layer4_security() -> Schema:
    """Return the extra OpenAPI security schemes that the L4 load balancer's routes accept."""
    names = {"auth": "X-AUTH-TOKEN", "nanobox": "X-NANOBOX-TOKEN"}
    return {
        f"{key}Header": {"type": "apiKey", "in": "header", "name": name}
        for key, name in names.items()
    }


def _statistics(*, of_server: bool) -> Schema:
    number, flag = {"type": "integer"}, {"type": "boolean"}
    totals = ("connections", "packets_in", "packets_out", "bytes_in", "bytes_out")
    fields: Schema = {"applied": flag}
    fields |= {total + rate: number for rate in ("", "_per_second") for total in totals}
    if of_server:
        fields |= dict.fromkeys(("weight_in_use", "active", "inactive", "persistent"), number)
        fields |= {"up": flag, "check": string_schema("Result of the last health check.")}
    return object_of(fields, (), readOnly=True)


def layer4_schemas() -> Schema:
    """Return the OpenAPI schemas of the L4 load balancer's requests and responses."""
    template = "#/components/schemas/L4{name}"
    _, models = msgspec.json.schema_components([Service], ref_template=template)
    schemas = {f"L4{name}": schema for name, schema in models.items()}
    for name, choices in CHOICES.items():
        for field, allowed in choices.items():
            schemas[name]["properties"][field]["enum"] = list(allowed)
    # ood picks a value if the request omits it
    del schemas["L4Server"]["properties"]["forwarder"]["default"]
    for schema in schemas.values():
        schema["description"] = schema["description"].partition("\n\n")[0].replace("\n", " ")
    for name in ("L4Service", "L4Server"):
        properties = schemas[name]["properties"]
        properties["id"] = {"type": "string", "readOnly": True}
        properties["statistics"] = _statistics(of_server=name == "L4Server")
    interface = "Instead of host: a network interface, whose IPv4 address is used."
    schemas["L4Service"]["properties"]["interface"] = string_schema(interface, writeOnly=True)
    # a firewall mark has neither host nor port
    schemas["L4Service"]["required"] = []
    number = {"type": "integer"}
    draining = {"service": TEXT, "server": TEXT, "connections": number, "seconds_left": number}
    schemas["L4Draining"] = object_of(draining)
    return {**schemas, "L4Error": object_of({"error": TEXT}), "L4Success": object_of({"msg": TEXT})}
