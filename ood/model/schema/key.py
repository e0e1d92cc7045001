"""The tables of keys, and the validation of their values."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.document import App, Settings
from ood.model.settings.key import Key, declarations, names_by_key

APP_KEYS = declarations(App)
SETTINGS_KEYS = declarations(Settings)
SUGGESTIONS_MAX = 3
"""Keys to suggest because they contain a word; one that is in more of them says too little."""


def unknown_key_fault(key: str, table: Mapping[str, Key], prefix: str) -> Fault:
    """Return the error for a key that isn't in ``table``."""
    public = [name for name, entry in table.items() if not entry.internal]
    hint = key_suggestion(key, public)
    problem = f"unknown key; {hint}" if hint else "unknown key"
    return Fault(prefix + key, problem, "" if hint else ", ".join(public))


def key_suggestion(key: str, keys: Collection[str]) -> str:
    """Say what a key that isn't among ``keys`` may mean; empty if nothing is near."""
    head = key.partition(".")[0]
    if head not in keys and (head in APP_KEYS) != (head in SETTINGS_KEYS):
        if head in APP_KEYS:
            return "it is a setting of an app (add --app APP)"
        return "it is a setting of the server (omit --app)"
    word = key.lower().replace("-", "").replace("_", "")
    longer = [name for name in keys if word in name.lower()]
    near = [name for name in longer if word == name.lower()] or longer
    if not 1 <= len(near) <= SUGGESTIONS_MAX:
        near = difflib.get_close_matches(key, keys, n=1)
    return f"did you mean {' or '.join(near)}?" if near else ""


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
    if isinstance(value, App):
        value = msgspec.structs.replace(
            value,
            auto_rollback=value.rolls_back_automatically,
            minimum_release_age=value.release_age,
        )
    names = names_by_key(type(value))
    plain: dict[str, Any] = msgspec.to_builtins({key: getattr(value, names[key]) for key in table})
    return plain
