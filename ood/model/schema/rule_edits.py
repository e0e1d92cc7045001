"""Completes changes of a path's rule with the keys that they don't name."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from ood.model.http.rule_parsers import OFF, RULE_KEYS, rule_fields
from ood.model.http.rules import header_key
from ood.model.schema.key import APP_KEYS, stored_key

_PREFIX = "rules."
_KEY_OF_RULE = re.compile(rf"(rules\..+?)\.(?:({'|'.join(RULE_KEYS)})|headers\.(.+))")


def with_whole_rules(rules: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``changes`` with a whole rule for each ``rules.PATH``.

    None removes one key of a rule, be it for ``rules.PATH.KEY`` or for that key in an object.

    :param rules: the present ones by path, as they are stored.
    """
    if "rules" in changes:  # then none of the present ones stays
        return dict(changes)
    whole: dict[str, Any] = {}
    for typed, given in changes.items():
        key, value = _as_change_of_rule(rules, typed, given)
        present = whole.get(key, rules.get(key.removeprefix(_PREFIX)))
        if key.startswith(_PREFIX) and isinstance(present, Mapping):
            with suppress(ValueError):  # the value's type reports it
                value = _edited(present, rule_fields(value)) or None
        whole[key] = value
    return whole


def _as_change_of_rule(rules: Mapping[str, Any], key: str, value: Any) -> tuple[str, Any]:
    """Spell a rule's path as it is stored, and turn the removal of its key into an edit."""
    stored = stored_key(APP_KEYS, {"rules": rules}, key)
    match = _KEY_OF_RULE.fullmatch(key)
    if value is not None or match is None or stored.removeprefix(_PREFIX) in rules:
        return stored, value
    rule = stored_key(APP_KEYS, {"rules": rules}, match[1])
    if rule.removeprefix(_PREFIX) not in rules:
        return key, None
    return rule, {match[2]: None} if match[2] else {"headers": {match[3]: None}}


def _edited(rule: Mapping[str, Any], edits: Mapping[str, Any]) -> dict[str, Any]:
    edited = {**rule, **edits}
    if isinstance(headers := edits.get("headers"), Mapping):
        named = {*map(header_key, headers)}
        others = rule.get("headers", {}).items()
        kept = {name: text for name, text in others if header_key(name) not in named}
        edited["headers"] = _without_none({**kept, **headers}) or None
    if edited.get("rateLimit") in (None, *OFF) and "rateLimitBurst" not in edits:
        edited["rateLimitBurst"] = None
    return _without_none(edited)


def _without_none(values: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in values.items() if value is not None}
