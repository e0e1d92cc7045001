"""Refuses paths that look like patterns or lists, since paths match literally.

Apps run with such settings, so only new ones are refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from ood.errors import Fault, InvalidError
from ood.model.document import BY_PATH_KEYS, App, access_rules_in, to_plain
from ood.model.http.rule_parsers import BEFORE_NEXT_PATH, RULES
from ood.model.http.urlpath import parse_prefix
from ood.model.schema.key import APP_KEYS
from ood.model.values import kinds
from ood.model.values.arguments import ARGUMENTS

_PATTERN = re.compile(rf"\*|/(?::|\[|\{{)|\$$|\||{BEFORE_NEXT_PATH.pattern}")
"""Syntax that other servers take for a wildcard, a placeholder, an anchor or a list."""
_WORD = re.compile(r"[^,\s]+")
_NO_PATTERN = "{} is not a pattern: paths are matched literally"
_PATHS = "a file or directory such as /admin, which covers everything below it"


def check_new_access_rules(app: App, values: Mapping[str, Any]) -> None:
    """Check settings, as they were typed, before ``app`` gets them.

    :raises InvalidError: they add an access rule for a pattern, or several paths as one item.
    """
    stored = to_plain(app)
    known = {path for _, path in _protected_paths(stored)}
    faults = [*_joined_paths(stored, values)] or [
        Fault(key, _NO_PATTERN.format(path), _PATHS)
        for key, path in _protected_paths(values)
        if is_pattern(path) and parse_prefix(path) not in known
    ]
    if faults:
        raise InvalidError(faults)


def weak_rule_warnings(config: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each pattern that an app's stored settings have from earlier."""
    for path in dict.fromkeys(path for _, path in _protected_paths(config) if is_pattern(path)):
        yield f"Warning: {_NO_PATTERN.format(path)}. Specify {_PATHS}."


def _joined_paths(stored: Mapping[str, Any], values: Mapping[str, Any]) -> Iterator[Fault]:
    for key, items in values.items():
        if key in APP_KEYS and APP_KEYS[key].kind is not ARGUMENTS and isinstance(items, list):
            before = stored.get(key)
            known = (
                {unquote(str(item)) for item in before} if isinstance(before, list | tuple) else ()
            )
            for item in items:
                is_joined = isinstance(item, str) and BEFORE_NEXT_PATH.search(item)
                if is_joined and unquote(item) not in known:
                    yield Fault(key, f"{item} is several paths in one item", "one path in each")


def is_pattern(path: str) -> bool:
    return _PATTERN.search(path.removesuffix("/*")) is not None


def _protected_paths(values: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the valid paths that have an access rule, as they are spelled, each with its key."""
    for key, value in values.items():
        head, _, entry = key.partition(".")
        if head not in BY_PATH_KEYS or value is None:
            continue
        with suppress(ValueError):  # the value's type reports it
            for where, path in _paths_in(head, {entry: value} if entry else value):
                parse_prefix(path)
                yield where, path


def _paths_in(head: str, value: Any) -> Iterator[tuple[str, str]]:
    if head == "basicAuthPaths":
        yield from ((head, kinds.as_text(path)) for path in kinds.as_list(value, _WORD.findall))
        return
    for path, entry in kinds.as_object(value, "").items():
        rules = RULES.parse({path: entry}).values() if head == "rules" and entry else ()
        if head != "rules" or any(any(access_rules_in(rule).values()) for rule in rules):
            yield f"{head}.{path}", path
