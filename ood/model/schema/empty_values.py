"""Refuses empty text, as from an unset shell variable, where it would lift a restriction."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from ood.errors import Fault
from ood.model.http.rule_parsers import rule_fields
from ood.model.schema.key import APP_KEYS

_OPEN_IF_EMPTY = frozenset(
    {
        *(key for key in APP_KEYS if APP_KEYS[key].restricts_visitors),
        *("allowOutgoing", "directories", "trustedProxies", "webAllow"),
    }
)
"""Besides access rules: an empty path in ``directories`` would serve the app's own directory."""
_EMPTY = re.compile(r"[\s,]*")


def empty_restrictions(key: str, value: Any) -> Iterator[Fault]:
    """Yield a fault for each empty text in the value of such a key, or of one of its entries."""
    head, _, entry = key.partition(".")
    if head not in _OPEN_IF_EMPTY:
        return
    if _is_empty(value):
        yield _fault(key)
    elif not entry and isinstance(value, Mapping):
        for name, inner in value.items():
            yield from empty_restrictions(f"{head}.{name}", inner)
    elif head == "rules" and entry:
        with suppress(ValueError):  # the value's type reports it
            fields = rule_fields(value)
            # ood itself stores a rateLimit that is off as empty text, in an object.
            is_words = isinstance(value, str) and not value.lstrip().startswith("{")
            names = ("allow", "deny", "rateLimit") if is_words else ("allow", "deny")
            yield from (_fault(f"{key}.{name}") for name in names if _is_empty(fields.get(name)))


def _is_empty(value: Any) -> bool:
    return isinstance(value, str) and _EMPTY.fullmatch(value) is not None


def _fault(key: str) -> Fault:
    return Fault(key, "is empty", f"a value; to remove it, use --unset {key}")
