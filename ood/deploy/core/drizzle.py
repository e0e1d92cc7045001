"""Checks ``drizzle-kit push``, which exits with 0 after an error or an unanswered question."""

from __future__ import annotations

import re
from collections.abc import Iterable

_ENDS_WITH_PUSH = re.compile(r"\bdrizzle-kit push(?: [^&;|>]*)?\Z")
_DONE = re.compile(r"Changes applied|No changes detected")


def is_push(command: str) -> bool:
    """Whether a shell command runs ``drizzle-kit push``."""
    return "drizzle-kit push" in command


def is_unconfirmed_push(command: str, output: Iterable[str]) -> bool:
    """Whether a command ends with a ``drizzle-kit push`` that didn't report success."""
    return _ENDS_WITH_PUSH.search(command) is not None and not any(map(_DONE.search, output))
