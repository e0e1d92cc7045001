"""The tables of keys, and the validation of their values."""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.document import App, Settings
from ood.model.settings.key import Key, declarations, names_by_key

APP_KEYS = declarations(App)
SETTINGS_KEYS = declarations(Settings)


def unknown_key_fault(key: str, table: Mapping[str, Key], prefix: str) -> Fault:
    """Return the error for a key that isn't in ``table``."""
    near = difflib.get_close_matches(key, table, n=1)
    allowed = ", ".join(name for name, entry in table.items() if not entry.internal)
    problem = f"unknown key; did you mean {near[0]}?" if near else "unknown key"
    return Fault(prefix + key, problem, "" if near else allowed)


def stored_key(table: Mapping[str, Key], plain: Mapping[str, Any], key: str) -> str:
    """Return ``KEY.NAME`` with the name spelled as in ``plain``, if that has such an entry."""
    head, _, name = key.partition(".")
    entries = plain.get(head)
    if name and head in table and isinstance(entries, dict) and name not in entries:
        normalized = table[head].kind.entry_name
        with suppress(ValueError):  # the value's type reports it
            for stored in entries:
                if normalized(stored) == normalized(name):
                    return f"{head}.{stored}"
    return key


def parse_value(table: Mapping[str, Key], key: str, value: Any, prefix: str = "") -> Any:
    """Return the typed value of ``key``.

    :raises InvalidError: the key is unknown or the value is not allowed.
    """
    entry = table.get(key)
    if entry is None:
        raise InvalidError([unknown_key_fault(key, table, prefix)])
    try:
        return entry.kind.parse(value)
    except ValueError as error:
        raise InvalidError([Fault(prefix + key, str(error), entry.kind.allowed)]) from None


def parse_values(
    table: Mapping[str, Key], plain: Mapping[str, Any], prefix: str, faults: list[Fault]
) -> dict[str, Any]:
    """Return an object's valid values, parsed; append errors for the rest to ``faults``."""
    values: dict[str, Any] = {}
    for key, value in plain.items():
        try:
            values[key] = parse_value(table, key, value, prefix)
        except InvalidError as error:
            faults += error.faults
    return values


def values_with_defaults(value: App | Settings, table: Mapping[str, Key]) -> dict[str, Any]:
    """Return ``value`` as plain values, including defaults, in the order of its table."""
    names = names_by_key(type(value))
    plain: dict[str, Any] = msgspec.to_builtins({key: getattr(value, names[key]) for key in table})
    return plain
