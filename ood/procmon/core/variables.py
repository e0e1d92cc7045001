"""Finds the environment variables that a failing app asks for, however it words that."""

from __future__ import annotations

import re
from collections.abc import Container

_NAME = re.compile(
    r"(?<![\w/$-])(?<!code: ')(?<!code\":\")(?!ERR?_|E_|NODE_ENV\b)"
    r"[A-Z][A-Z0-9]*_[A-Z0-9_]+(?![\w/-]|\.\w)"
)
_COMPLAINT = re.compile(
    r"(?i)missing|\brequire[ds]\b|\bneeds?\b|\b(?:not |n't |un)(?:set|defined|configured|provided)"
    r"|(?:please|must|to) (?:be )?(?:set|provide|define|specif)|\bempty\b|validation"
    r"|invalid env|configuration key|\bno \w+_\w+ (?:set|given|found|provided|in)\b|^\W*set "
)
_UNRELATED = re.compile(
    r"(?i)\bwarn|\bskipp|\bdefault(?:s|ing)?\b|\bdisabl|\boptional\b|falling back|ReferenceError"
    r"|Cannot (?:read|set|destructure) propert|\bthrow new "
)
_FRAME = re.compile(r"(?m)^ +at .*[:/(].*$")
_MESSAGE_START = re.compile(r"\n(?=[^\s*•-])(?![A-Z0-9_]+\b)")
"""Indented lines, bullets and names continue a message, as in the reports of zod and envalid."""


def is_unrelated(text: str) -> bool:
    """Whether a text is about an optional variable or a constant, or is a line of code."""
    return _UNRELATED.search(text) is not None


def requested_variables(output: str, present: Container[str]) -> tuple[str, ...]:
    """Return the variables that ``output`` complains about, and that really aren't set."""
    lines = ("." if is_unrelated(line) and line[0] != " " else line for line in output.split("\n"))
    messages = _MESSAGE_START.split(_FRAME.sub("", "\n".join(lines)))
    names = (name for text in messages if _COMPLAINT.search(text) for name in _NAME.findall(text))
    return tuple(name for name in dict.fromkeys(names) if name not in present)
