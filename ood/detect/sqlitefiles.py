"""Looks whether a site's SQLite files have tables, without opening them as databases."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from ood.common import userfiles

ENTRIES_MAX = 2_000
"""Directory entries to examine, those nearest to the top first."""
HEADER = b"SQLite format 3\0"
EMPTY_SCHEMA = b"\x0d\0\0\0\0"
"""Begins a leaf page without cells."""
SCHEMA_OFFSET_BYTES = 100

_NAME = re.compile(r"\.(?:db3?|sqlite3?)\Z")
_SKIPPED = re.compile(r"node_modules|\.git|\.npm|\.cache|.*session.*", re.IGNORECASE)
"""A store of sessions creates its own table."""


def empty_database(places: Iterable[str], expected: str = "") -> str:
    """Return a SQLite file without tables, unless another one has some.

    :param places: files, and directories to search.
    :param expected: a file that counts as empty if it is missing: some sites open it on demand.
    """
    empty = ""
    for path in _databases(places):
        head = _head(path)
        if head is None:
            continue
        is_blank = head.startswith(HEADER) and head[SCHEMA_OFFSET_BYTES:] == EMPTY_SCHEMA
        if (head and not is_blank) or _head(f"{path}-wal"):
            return ""
        empty = empty or path
    return empty or ("" if not expected or userfiles.exists(expected) else expected)


def _databases(places: Iterable[str]) -> Iterator[str]:
    paths = [*places]
    for path in paths:
        if _NAME.search(path):
            yield path
        elif len(paths) < ENTRIES_MAX and userfiles.is_directory(path):
            with suppress(OSError):
                names = sorted(userfiles.names_in(path))[:ENTRIES_MAX]
                paths += [
                    os.path.join(path, name) for name in names if not _SKIPPED.fullmatch(name)
                ]


def _head(path: str) -> bytes | None:
    try:
        return userfiles.read_file(path, SCHEMA_OFFSET_BYTES + len(EMPTY_SCHEMA))
    except OSError:
        return None
