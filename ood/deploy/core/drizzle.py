"""Checks ``drizzle-kit push``, which exits with 0 after an error or an unanswered question."""

from __future__ import annotations

import re
from collections.abc import Iterable

_ENDS_WITH_PUSH = re.compile(r"\bdrizzle-kit push(?: [^&;|>]*)?\Z")
_DONE = re.compile(r"Changes applied|No changes detected")


def is_push(command: str) -> bool:
    return "drizzle-kit push" in command


def is_unconfirmed_push(command: str, output: Iterable[str]) -> bool:
    """Whether a command is a push whose output doesn't confirm that the tables match."""
    return _ENDS_WITH_PUSH.search(command) is not None and not any(map(_DONE.search, output))
