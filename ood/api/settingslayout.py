"""Tells the web interface where each setting goes; its values are in the OpenAPI document."""

from __future__ import annotations

from typing import Any

import msgspec

from ood.model.schema import APP_KEYS, SETTINGS_KEYS, Key
from ood.model.settings.key import Group
from ood.model.values.arguments import ARGUMENTS


def settings_layout() -> bytes:
    """Return the JSON that tells the web interface how to group and display each setting."""
    tables = {
        schema: {name: _layout(key) for name, key in table.items() if not key.internal}
        for schema, table in (("App", APP_KEYS), ("Settings", SETTINGS_KEYS))
    }
    return msgspec.json.encode({"groups": list(Group), **tables})


def _layout(key: Key) -> dict[str, Any]:
    return {
        "group": key.group,
        "doc": key.doc,
        "allowed": key.kind.allowed,
        "unit": key.kind.unit,
        "basic": key.basic,
        "types": key.types,
        "needsRestart": key.needs_restart,
        "needsBuild": key.needs_build,
        "secret": key.secret,
        "forDevelopers": key.for_developers,
        "parts": _merge_unit(key),
    }


def _merge_unit(key: Key) -> str | None:
    """Return the parts of a value that two users can change independently, if it has any."""
    if key.kind.entries:
        return "entries"
    has_words = key.kind.json_schema.get("items", {}).get("type") == "string"
    return "items" if has_words and key.kind is not ARGUMENTS else None
