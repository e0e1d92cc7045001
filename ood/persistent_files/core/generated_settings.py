"""Tells whether a start has generated a file again, or has replaced settings with new ones."""

from __future__ import annotations

import posixpath
import re

from ood.model.secrecy.values import suggests_secret

_ASSIGNMENT = re.compile(r"""(\w{1,64})["']?[ \t]{0,8}[:=][ \t]{0,8}["'`]?([^\s"'`,;{}]{1,256})""")
_DIGIT = re.compile(r"\d")


def loses_values(path: str, before: bytes, after: bytes, *, is_settings: bool) -> bool:
    """Whether a file that each start writes had a value that the next start didn't reproduce.

    Secrets count in any file. In settings, so does all but times, versions and other numbers.
    """
    if suggests_secret(posixpath.basename(path)):
        return before != after
    return any(
        suggests_secret(name) or (is_settings and not _DIGIT.search(value))
        for name, value in _assignments(before) - _assignments(after)
    )


def _assignments(content: bytes) -> set[tuple[str, str]]:
    return set(_ASSIGNMENT.findall(content.decode(errors="replace")))
