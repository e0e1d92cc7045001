"""Finds guards that are valid, but protect less than they seem to.

They aren't refused, because a path may contain any character, and sites run with such settings.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

RULE_GUARDS = ("allow", "deny", "basicAuth", "rateLimit")
"""The keys of a path's rule that refuse clients."""

_PATTERN = re.compile(r"\*|/(?::|\[|\{)|\$$|,/")
"""What other servers take for a wildcard, a placeholder, an anchor or a list."""


def guard_warnings(config: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each misleading guard in an app's settings, as they are stored."""
    rules: Mapping[str, Any] = config.get("rules") or {}
    guarded = [path for path, rule in rules.items() if any(map(rule.get, RULE_GUARDS))]
    for path in dict.fromkeys((*(config.get("basicAuthPaths") or ()), *guarded)):
        if _PATTERN.search(path):
            yield (
                f"Warning: {path} is not a pattern, and guards only a path with exactly that name. "
                "Name each file or directory, such as /admin, which covers all below it."
            )
    for path, rule in rules.items():
        if rule.get("deny") and "allow" not in rule and _enclosing(config, path).get("allow"):
            yield (
                f"Warning: {path} is open to all addresses that its rule doesn't deny, because a "
                "rule's deny replaces allow too. To keep it closed, repeat allow in the rule."
            )


def _enclosing(config: Mapping[str, Any], path: str) -> Mapping[str, Any]:
    """Return the settings whose addresses apply at ``path`` if it has no rule."""
    rules: Mapping[str, Mapping[str, Any]] = config["rules"]
    above = [
        prefix
        for prefix, rule in rules.items()
        if prefix != path
        and path.startswith(prefix.rstrip("/") + "/")
        and rule.keys() & {"allow", "deny"}
    ]
    return rules[max(above, key=len)] if above else config
