"""Building blocks of JSON schemas."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

Schema = dict[str, Any]

TEXT: Schema = {"type": "string"}

CHANGED: Schema = {
    "type": "boolean",
    "description": "Whether anything has changed; false if the request is repeated.",
}
WARNINGS: Schema = {
    "type": "array",
    "items": TEXT,
    "description": "Warnings about content that the change exposes or leaves unprotected.",
}


def string_schema(description: str, **more: Any) -> Schema:
    return schema_of("string", description, **more)


def reference(name: str) -> Schema:
    """Return a ``$ref`` to the named schema of the OpenAPI document."""
    return {"$ref": f"#/components/schemas/{name}"}


def schema_of(kind: str, description: str, **more: Any) -> Schema:
    """Return a JSON schema with the type ``kind`` and a description."""
    return {"type": kind, "description": description, **more}


def array_of(items: Schema, **more: Any) -> Schema:
    """Return the JSON schema of an array of ``items``."""
    return {"type": "array", "items": items, **more}


def object_of(properties: Schema, required: Iterable[str] | None = None, **more: Any) -> Schema:
    """Return the JSON schema of an object with the given properties.

    :param required: by default all ``properties``.
    """
    names = list(properties if required is None else required)
    return {"type": "object", "properties": properties, "required": names, **more}


def nullable(schema: Schema) -> Schema:
    """Return a JSON schema that allows null as well as ``schema``."""
    return {"anyOf": [schema, {"type": "null"}]}
