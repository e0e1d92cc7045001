"""Adds a release's restrictions to a setting that the administrator has set too.

The setting holds the sum, and ``origins`` has an entry for each part that came from the release:
``deny.NETWORK``, ``basicAuthPaths.PATH``, ``rules.PATH KEY``, ``rules.PATH deny NETWORK`` or
``rules.PATH headers NAME``. Values are as they are stored.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

LISTS = ("deny", "basicAuthPaths")
"""The lists in which each item restricts more."""
_RULE_COLLECTIONS = ("deny", "headers")


def adds_up(key: str) -> bool:
    return key in LISTS or key.startswith("rules.")


def added_to(origin_key: str) -> str:
    """Return the setting that an entry of ``origins`` names a part of; empty if it names none."""
    head, dot, _ = origin_key.partition(".")
    if head in LISTS:
        return head if dot else ""
    key, space, _ = origin_key.partition(" ")
    return key if space and head == "rules" else ""


def unset_keys(own: Mapping[str, Any], rule: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys of a release's rule that the administrator's ``own`` leaves to it."""
    decided = {*own, *(["rateLimitBurst"] if "rateLimit" in own else ())} - {*_RULE_COLLECTIONS}
    return {key: value for key, value in rule.items() if key not in decided}


def with_additions(key: str, own: Any, supplied: Any) -> tuple[Any, list[str]]:
    """Return the sum of two values of a setting, and the parts that only ``supplied`` has."""
    if key in LISTS:
        return _sum(own, supplied), [f"{key}.{item}" for item in supplied if item not in own]
    rule, parts = dict(own), list[str]()
    for field, value in unset_keys(own, supplied).items():
        if field in own:
            rule[field] = _sum(own[field], value)
            parts += (f"{key} {field} {item}" for item in value if item not in own[field])
        else:
            rule[field] = value
            parts.append(f"{key} {field}")
    return rule, parts


def _sum(own: Any, supplied: Any) -> Any:
    if isinstance(own, Mapping):
        return {**supplied, **own}
    return tuple(dict.fromkeys((*own, *supplied)))


def without_additions(plain: Mapping[str, Any], origins: Collection[str]) -> dict[str, Any]:
    """Return an app's settings without the parts that its release has added to them."""
    own = dict(plain)
    for key in {*map(added_to, origins)}:
        path = key.removeprefix("rules.")
        if key in LISTS and key in own:
            own[key] = _without_parts(own[key], f"{key}.", origins)
        elif path in own.get("rules", ()):
            rule = _without_parts(own["rules"][path], f"{key} ", origins)
            for field in rule.keys() & _RULE_COLLECTIONS:
                rule[field] = _without_parts(rule[field], f"{key} {field} ", origins)
            own["rules"] = {**own["rules"], path: rule}
    return own


def _without_parts(value: Any, prefix: str, origins: Collection[str]) -> Any:
    kept = [name for name in value if prefix + name not in origins]
    return {name: value[name] for name in kept} if isinstance(value, Mapping) else kept
