"""Gives a new app the access rules that belong to its data."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from shlex import quote
from typing import Any

from ood.control.settings.provenance import supplied_rules, with_kept_rules, without_release
from ood.model.apps.types import PROXY
from ood.model.document import App, Document, to_plain
from ood.model.schema import check_app
from ood.model.settings.key import keys_where

_KEYS = keys_where(App, lambda key: key.restricts_visitors)


def with_rules_of_deleted_app(
    document: Document,
    name: str,
    app: App,
    given: Collection[str],
    former_settings: Callable[[str], App | None],
) -> tuple[App, list[str]]:
    """Add the access rules of the deleted app whose data ``app`` inherits; also return notes.

    :param given: the keys that the user has set for the new app.
    """
    former = former_settings(name)
    if former is None or not app.serves_http or app.type == PROXY:
        return app, []
    own, plain = to_plain(without_release(former)), to_plain(app)
    rules = {key: own[key] for key in _KEYS if key in own}
    if former.part_of and "partOf" not in given:
        parent = document.apps.get(former.part_of) or former_settings(former.part_of)
        rules |= {"partOf": former.part_of} if parent is None or parent.hides_content else {}
    notes = []
    servers = {server.app for server in former.auth_servers.values()}
    if "forwardAuth" not in given and (gone := ", ".join(sorted(servers - {*document.apps}))):
        rules = {key: rules[key] for key in rules if key != "forwardAuth"} | {"private": True}
        notes.append(f"{name} is private, because the app that checked its logins is gone: {gone}")
    for key, value in rules.items():
        if key not in given:
            plain[key] = value
        elif key == "deny" or isinstance(value, Mapping):
            plain[key] = _sum(value, plain.get(key))
    inherited = with_kept_rules(name, check_app(name, plain), supplied_rules(former))
    if inherited != app:
        notes.append(
            f"{name} has the data of a deleted app, and so its access rules; to see them: "
            f"ood config -a {quote(name)}"
        )
    return inherited, notes


def _sum(old: Any, new: Any) -> Any:
    """Return ``deny``, an object or a path's rule with what ``new`` doesn't replace of ``old``."""
    if not isinstance(old, Mapping):
        return list(dict.fromkeys((*old, *(new or ()))))
    new = new or {}
    nested = (key for key in old.keys() & new.keys() if isinstance(old[key], Mapping))
    added = [*nested, *old.keys() & new.keys() & {"deny"}]
    return {**old, **new, **{key: _sum(old[key], new[key]) for key in added}}
