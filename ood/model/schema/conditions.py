"""Conditions that keep a change of settings from overwriting somebody else's."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.errors import ConcurrentChangeError, Fault, InvalidError
from ood.model.schema.key import APP_KEYS, stored_key, unknown_key_fault
from ood.model.settings.key import Key

IF_UNCHANGED = "ifUnchanged"
"""Key among changes: values by ``KEY`` or ``KEY.ENTRY``, as the client last read them."""
OVERWRITE = "overwrite"
"""Key among changes: true accepts a lock-out, or that ``machines`` starts an app without data."""
REPLACE = "replace"
"""Key among changes: true means that each value is complete, so what it omits is to go."""
OPTIONS = (IF_UNCHANGED, OVERWRITE, REPLACE)


def split_conditions(body: Mapping[str, Any]) -> tuple[dict[str, Any], Mapping[str, Any]]:
    """Split a request body into changes of settings and their ``ifUnchanged`` preconditions.

    :raises InvalidError: the conditions aren't an object.
    """
    changes = dict(body)
    conditions = changes.pop(IF_UNCHANGED, {})
    for option in (OVERWRITE, REPLACE):
        if not isinstance(changes.pop(option, False), bool):
            raise InvalidError([Fault(option, "is not a boolean", "true or false")])
    if not isinstance(conditions, dict):
        raise InvalidError([Fault(IF_UNCHANGED, "is not an object", "values by key")])
    return changes, conditions


def as_complete(changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request body for an app's changes whose values are complete, as a file's are."""
    keys = (APP_KEYS.get(key.partition(".")[0]) for key in changes)
    has_rules = any(key is not None and key.restricts_visitors for key in keys)
    return {**changes, REPLACE: True} if has_rules else dict(changes)


def check_unchanged(
    table: Mapping[str, Key], shown: Mapping[str, Any], conditions: Mapping[str, Any]
) -> None:
    """Check that settings still have the values that the client last read.

    :param shown: all present values, as clients get them.
    :raises ConcurrentChangeError: a value isn't the expected one; None stands for an absent entry.
    """
    # An entry has two spellings if its name changes only in case.
    matches: dict[str, bool] = {}
    for key, expected in conditions.items():
        stored = stored_key(table, shown, key)
        head, _, entry = stored.partition(".")
        if head not in table or (entry and not table[head].kind.entries):
            raise InvalidError([unknown_key_fault(key, table, f"{IF_UNCHANGED}.")])
        value = shown[head].get(entry) if entry else shown[head]
        as_sent = msgspec.json.decode(msgspec.json.encode(value))  # noqa: TID251 - of ood
        matches[stored] = matches.get(stored, False) or as_sent == expected
    if changed := [key for key, is_same in matches.items() if not is_same]:
        raise ConcurrentChangeError(
            f"someone else has changed {', '.join(changed)}", "review the change, then try again"
        )
