"""Finds evidence that a changed variable or list of arguments has made a start fail."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

LAST_LINES = 3
"""The lines of output that count as the reason if a worker exits without an exception."""
QUOTED_CHARACTERS_MIN = 6
"""A shorter value appears in an error by chance."""
_EXCEPTION = re.compile(r"\s*\w*Error\b")
_URL = re.compile(r"(?:http|ws)s?://([^\s/:]+)")


def final_error(log: Sequence[str]) -> str:
    """Return the end of a worker's output without stack frames; the rest may list all settings."""
    lines = [line for line in log if line.strip() and not line.lstrip().startswith("at ")]
    begins = (index for index, line in enumerate(lines) if _EXCEPTION.match(line))
    return "\n".join(lines[max(begins, default=-LAST_LINES) :])


def is_mentioned(error: str, key: str, old: Any, new: Any) -> bool:
    """Whether an error has a variable's name, or quotes what is new in a value."""
    added = (each for each in _parts(new) - _parts(old) if len(each) >= QUOTED_CHARACTERS_MIN)
    words = "|".join(map(re.escape, (key.removeprefix("env."), *added)))
    return re.search(rf"(?<!\w)(?:{words})(?!\w)", error) is not None


def is_malformed(old: Any, new: Any) -> bool:
    """Whether a URL or a number was replaced by something that is none."""
    if not (isinstance(old, str) and isinstance(new, str) and new):
        return False
    return any(has_form(old) and not has_form(new) for has_form in (_URL.match, str.isdigit))


def _parts(value: Any) -> set[str]:
    items = value if isinstance(value, list) else [value or ""]
    return {part for item in map(str, items) for part in (item, *_URL.findall(item))}
