"""Finds the access that a change of settings opens although it doesn't ask for that."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from ood.model.access.route_changes import bypassed_rules
from ood.model.deployment.side_effects import Holdings, Loss, find_losses
from ood.model.document import App, Document, to_plain
from ood.model.schema import APP_KEYS
from ood.model.settings_history import head_of


def unasked_openings(
    before: Document, after: Document, name: str, changes: Mapping[str, Any], *, replaces: bool
) -> list[Loss]:
    """Return the protection that an app's ``changes`` lift as a side effect.

    :param replaces: whether the caller knows the values that it replaces.
    """
    old, new = before.app(name), after.app(name)
    rules = {key: changes[key] for key in changes if APP_KEYS[head_of(key)].restricts_visitors}
    asked = _as_asked(old, new, {} if replaces else rules) if rules else old
    has_visitors = old.serves_http and new.serves_http
    losses = find_losses(name, Holdings(access=asked), Holdings(access=new)) if has_visitors else []
    return [*losses, *bypass_losses(before, after, name)]


def bypass_losses(before: Document, after: Document, name: str) -> Iterator[Loss]:
    """Yield the access rules that an app's new routes or parent lead around."""
    return (Loss(name, "access", text) for text in bypassed_rules(before, after, name))


def _as_asked(old: App, new: App, changes: Mapping[str, Any]) -> App:
    """Return ``new`` with the restrictions that ``changes`` drop without naming them."""
    had, asked = to_plain(old), to_plain(new)
    for key, value in changes.items():
        head, _, path = key.partition(".")
        if key in had and key in asked and head != "basicAuth":
            asked[key] = without_swap(had[key], asked[key])
        elif head == "rules" and value is not None and path in asked.get(head, ()):
            asked[head][path] = _rule_as_asked(had.get(head, {}).get(path, {}), asked[head][path])
    if not new.basic_auth and "basicAuth" not in changes and "basicAuth" in map(head_of, changes):
        asked["basicAuth"] = old.basic_auth  # removing a user is meant to lock that user out
    return msgspec.convert(asked, App)


def _rule_as_asked(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    asked = {**new, "match": old.get("match", "")} if "match" in new else dict(new)
    if "deny" in old and "deny" in new:
        asked["deny"] = without_swap(old["deny"], new["deny"])
    return asked


def without_swap(old: Any, new: Any) -> Any:
    """Return a list or object with its old items too, unless the change only removes some."""
    if isinstance(new, Mapping):
        common = {key: without_swap(old[key], new[key]) for key in new if key in old}
        return {**(old if new.keys() - old.keys() else {}), **new, **common}
    if isinstance(new, tuple | list) and {*new} - {*old}:
        return (*old, *new)
    return new
