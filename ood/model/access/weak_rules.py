"""Finds access rules that are valid, but protect less than they seem to.

Apps run with such settings, so only an administrator's new patterns are refused.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from ood.errors import Fault, InvalidError
from ood.model.document import BY_PATH_KEYS, PATH_RULE_KEYS

_PATTERN = re.compile(r"\*|/(?::|\[|\{)|\$$|[,;]/|\|")
"""Syntax that other servers take for a wildcard, a placeholder, an anchor or a list."""
_CUT_STAR = re.compile(r'(/[^\s,"]*[^\s,"/*])\*(?=[\s,"]|$)')
"""A path with a ``*`` at the end of a name, which the parser drops."""
_NO_PATTERN = "{} is not a pattern: only a path with exactly that name is protected"
_PATHS = "a file or directory such as /admin, which covers everything below it"


def check_new_access_rules(before: Mapping[str, Any], after: Mapping[str, Any]) -> None:
    """Reject new access rules whose paths look like patterns, since paths match literally.

    The arguments are an app's settings, as they are stored.

    :raises InvalidError: it adds an access rule for a pattern.
    """
    known = _patterns(before)
    faults = [
        Fault(key, _NO_PATTERN.format(path), _PATHS)
        for path, key in _patterns(after).items()
        if path not in known
    ]
    if faults:
        raise InvalidError(faults)


def _patterns(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the protected paths that look like patterns, each with its key."""
    keys = {}
    for key in BY_PATH_KEYS:
        paths: Any = config.get(key) or ()
        for path in paths:
            if key != "rules" or any(map(paths[path].get, PATH_RULE_KEYS)):
                keys[path] = f"{key}.{path}" if isinstance(paths, Mapping) else key
    return {path: key for path, key in keys.items() if _PATTERN.search(path)}


def rule_change_warnings(config: Mapping[str, Any], changes: Mapping[str, Any]) -> list[str]:
    """Return warnings about access rules that protect less than they seem to after a change.

    :param config: the app's settings after the change.
    :param changes: as the user typed them.
    """
    heads = {key.partition(".")[0] for key in changes}
    if heads.isdisjoint({*BY_PATH_KEYS, "deny"}):
        return []
    return [*weak_rule_warnings(config), *_star_warnings(changes)]


def weak_rule_warnings(config: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each misleading access rule in an app's stored settings."""
    for path in _patterns(config):
        yield f"Warning: {_NO_PATTERN.format(path)}. Specify {_PATHS}."
    rules: Mapping[str, Any] = config.get("rules") or {}
    for path, access_rules in (("the app", config), *rules.items()):
        denied = access_rules.get("deny") or ()
        if "0.0.0.0/0" in denied and not {"::/0", "all"} & {*denied}:
            yield (
                f"Warning: 0.0.0.0/0 leaves {path} open over IPv6. To deny everyone, use the "
                "value all."
            )


def _star_warnings(changes: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each access rule such as ``/report*`` in changes, as they were typed."""
    for key, value in changes.items():
        entries = value.items() if key == "rules" and isinstance(value, dict) else [(key, value)]
        ruled = (
            name for name, rule in entries if any(word in str(rule) for word in PATH_RULE_KEYS)
        )
        paths = " ".join(ruled)
        if key.partition(".")[0] in {*BY_PATH_KEYS} - {"rules"}:
            paths = f"{key} {json.dumps(value)}"
        for path in _CUT_STAR.findall(paths):
            yield f"Warning: {path}* protects {path} and everything below it, but not {path}.pdf."
