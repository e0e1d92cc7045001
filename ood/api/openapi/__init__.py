"""Generates the OpenAPI document from the operations and the model's tables."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from http import HTTPStatus
from typing import Any

import ood
from ood.api.jsonschema import Schema, reference
from ood.api.openapi.balancer import layer4_paths, layer4_schemas, layer4_security
from ood.api.openapi.configuration import settings_schemas
from ood.api.openapi.machines import OPERATIONS as CLUSTER_OPERATIONS
from ood.api.openapi.machines import with_cluster_schemas
from ood.api.openapi.responses import response_schemas
from ood.api.openapi.values import struct_schemas
from ood.api.operation import STEPS, Operation, Role
from ood.api.operations import OPERATIONS
from ood.api.requests import RequestBody
from ood.api.types import JSON_TYPE, LINES_TYPE


def _content(operation: Operation) -> Schema:
    content: Schema = {JSON_TYPE: {"schema": reference(operation.answer)}}
    if operation.name == "read_log":
        content[LINES_TYPE] = {"schema": reference("LogLine")}
    if STEPS in operation.query:
        lines = [reference(name) for name in ("Step", operation.answer, "Error")]
        content[LINES_TYPE] = {"schema": {"anyOf": lines}}
    if operation.media:
        return {operation.media: {"schema": reference(operation.answer)}}
    if operation.lines:
        return {LINES_TYPE: content[JSON_TYPE]}
    return content


def _refusals(statuses: Iterable[int]) -> Schema:
    error = {JSON_TYPE: {"schema": reference("Error")}}
    return {str(one): {"description": HTTPStatus(one).phrase, "content": error} for one in statuses}


def _responses(operation: Operation) -> Schema:
    answer: Schema = {"description": HTTPStatus(operation.status).phrase}
    if operation.answer:
        answer["content"] = _content(operation)
    return {str(operation.status): answer, **_refusals(sorted(operation.statuses))}


def _parameters(operation: Operation) -> list[Schema]:
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
        for name in re.findall(r"\{(\w+)\}", operation.path)
    ]
    parameters += [
        {"name": one.name, "in": "query", "description": one.doc, "schema": one.kind.json_schema}
        for one in operation.query
    ]
    return parameters


def _operation(operation: Operation) -> Schema:
    described: Schema = {
        "operationId": operation.name,
        "summary": operation.summary,
        "parameters": _parameters(operation),
        "responses": _responses(operation),
    }
    if operation.body:
        name = operation.body.name if isinstance(operation.body, RequestBody) else operation.body
        content = {JSON_TYPE: {"schema": reference(name)}}
        described["requestBody"] = {"required": True, "content": content}
    if operation.role == Role.ANYBODY:
        described["security"] = []
    return described


def _metrics_paths() -> Schema:
    refusals = _refusals((400, 401, 403, 413, 500))
    text = {"text/plain": {"schema": {"type": "string"}}}
    return {
        "/metrics": {
            "get": {
                "operationId": "read_metrics",
                "summary": "Metrics in Prometheus' text format; local requests need no token if "
                "the setting metricsAccess is loopback.",
                "parameters": [],
                "responses": {"200": {"description": "OK", "content": text}, **refusals},
                "security": [{"token": []}, {}],
            }
        }
    }


@lru_cache(maxsize=1)
def openapi_document() -> dict[str, Any]:
    """Return the OpenAPI 3.1 description of the whole API."""
    paths: dict[str, Schema] = {}
    for operation in (*OPERATIONS, *CLUSTER_OPERATIONS):
        paths.setdefault(operation.path, {})[operation.method.lower()] = _operation(operation)
    bodies = {
        one.body.name: one.body.schema() for one in OPERATIONS if isinstance(one.body, RequestBody)
    }
    schemas = {**struct_schemas(), **settings_schemas(), **bodies, **response_schemas()}
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "ood",
            "version": ood.__version__,
            "description": "Runs Node.js apps: the API behind the ood command. It listens on "
            "loopback only, and checks the Host header. The token is in the file api-token in the "
            "state directory.",
        },
        "paths": {**paths, **_metrics_paths(), **layer4_paths()},
        "components": {
            "schemas": {**with_cluster_schemas(schemas), **layer4_schemas()},
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer"},
                **layer4_security(),
            },
        },
        "security": [{"token": []}],
    }
