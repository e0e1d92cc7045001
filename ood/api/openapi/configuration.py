"""Schemas of settings and apps, generated from the tables of keys."""

from __future__ import annotations

from collections.abc import Mapping

from ood.api.jsonschema import CHANGED, WARNINGS, Schema, nullable, object_of
from ood.model.apps import program
from ood.model.document import App, Settings
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, Key
from ood.model.schema.conditions import IF_UNCHANGED, OVERWRITE, REPLACE
from ood.model.schema.key import values_with_defaults
from ood.model.values.arguments import ARGUMENTS
from ood.model.values.names import APP_NAME_ALLOWED

TEXT_LIKE = ("string", "number")
"""Types that are accepted as strings in arguments and environment variables, as in ``PORT:
3000``.
"""


def settings_schemas() -> Schema:
    """Return the OpenAPI schemas for reading and changing app and service settings."""
    return {
        "App": _configuration(APP_KEYS, App),
        "NewApp": _new_app(),
        "AppChanges": _changes(APP_KEYS),
        "Settings": _configuration(SETTINGS_KEYS, Settings),
        "SettingsChanges": _changes(SETTINGS_KEYS),
    }


def _as_text(entry: Key) -> Schema:
    """Return the schema for a client's value: the stored type, or a string."""
    schema = dict(entry.kind.json_schema)
    if schema.get("type") == "string":
        return schema
    for inner in {"items", "additionalProperties"} & set(schema):
        if entry.kind in (ARGUMENTS, program.ENVIRONMENT):
            schema[inner] = {"type": list(TEXT_LIKE)}
    text = {"type": "string", "description": f"{entry.kind.allowed}, as text", "x-text-form": True}
    return {"anyOf": [schema, text]}


def _described(schema: Schema, entry: Key) -> Schema:
    return {**schema, "description": f"{entry.doc} Allowed: {entry.kind.allowed}."}


def _public(table: Mapping[str, Key]) -> dict[str, Key]:
    """Return the keys that clients may set."""
    return {name: entry for name, entry in table.items() if not entry.internal}


def _configuration(table: Mapping[str, Key], kind: type[App | Settings]) -> Schema:
    """Return the schema of a configuration in a response."""
    properties = {}
    for name, default in values_with_defaults(kind(), table).items():
        schema = dict(table[name].kind.json_schema)
        schema = nullable(schema) if default is None else {**schema, "default": default}
        properties[name] = _described(schema, table[name])
    return object_of({**properties, "changed": CHANGED, "warnings": WARNINGS}, list(properties))


def _entries(table: Mapping[str, Key]) -> Schema:
    """Return the schemas of single entries, by the pattern of their keys."""
    patterns: Schema = {}
    for name, entry in _public(table).items():
        if entry.kind is program.ENVIRONMENT:
            patterns[rf"^{name}\.[A-Za-z_][A-Za-z0-9_]*$"] = {"type": [*TEXT_LIKE, "null"]}
        elif entry.kind.entries:
            value = dict(entry.kind.json_schema["additionalProperties"])
            patterns[rf"^{name}\..+$"] = nullable(value)
    return patterns


def _changes(table: Mapping[str, Key]) -> Schema:
    """Return the schema of changes to a configuration; null restores a default."""
    properties = {
        name: _described(nullable(_as_text(entry)), entry) for name, entry in _public(table).items()
    }
    properties[IF_UNCHANGED] = {
        "type": "object",
        "description": "Values by KEY or KEY.ENTRY, as they were read; null for an absent entry. "
        "If one is different now, nothing is changed, and the error is `changed`.",
    }
    properties[OVERWRITE] = {
        "type": "boolean",
        "description": "Make the change despite the error `unsafe`, which lists the data that an "
        "app would lose access to, or warns the web interface's user of a lock-out.",
    }
    properties[REPLACE] = {
        "type": "boolean",
        "description": "Each value is complete: a path's rule loses the keys that it omits, and "
        "items that a list omits are no loss.",
    }
    patterns = _entries(table)
    more: Schema = {"patternProperties": patterns} if patterns else {}
    return object_of(properties, [], additionalProperties=False, **more)


def _new_app() -> Schema:
    properties: Schema = {
        "name": {"type": "string", "description": f"Allowed: {APP_NAME_ALLOWED}."}
    }
    for name, entry in _public(APP_KEYS).items():
        properties[name] = _described(_as_text(entry), entry)
    return object_of(properties, ["name", "cwd"], additionalProperties=False)
