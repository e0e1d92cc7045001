"""Checks whether a saved site can be restored."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from threading import Event
from urllib.parse import unquote_to_bytes

from ood.common.removal import remove_tree
from ood.data.contents import sqlite
from ood.data.contents.copying import TreeCopy
from ood.data.contents.directories import CWD, DATA, RELEASE, opened
from ood.data.contents.saved import SavedDirectory
from ood.errors import OodError

TEMPORARY = ".check-"
"""Prefix of temporary directories, which the next ood removes if this one is stopped."""


class DamagedError(OodError):
    """A saved site can't be restored."""

    code = "damaged"


def check_files(saved: SavedDirectory, scratch: Path, interrupt: Event) -> None:
    """Copy a saved site's directories, and open its SQLite databases; blocks on the disk.

    :param scratch: temporary directory for the copy.
    """
    saved.app(saved.site().name)
    scratch.mkdir(exist_ok=True, mode=0o700)
    for place in (RELEASE, CWD, DATA):
        if not saved.place(place).is_dir():
            continue
        directory = tempfile.mkdtemp(prefix=TEMPORARY, dir=scratch)
        try:
            _check_place(saved, place, directory, interrupt)
        finally:
            remove_tree(directory, interrupt)


def _check_place(saved: SavedDirectory, place: str, directory: str, interrupt: Event) -> None:
    noted, work = saved.copied(place), TreeCopy(None, interrupt=interrupt)
    with opened(str(saved.place(place))) as source:
        work.copy(source, directory, str(saved.place(place)))
    found = work.copied
    if found.files != noted.files:
        raise DamagedError(f"the saved {place} has {found.files} files instead of {noted.files}")
    for path, rows in noted.databases.items():
        name = os.fsdecode(unquote_to_bytes(path))
        try:
            exact = {table: (count, count) for table, count in rows.items()}
            check_rows(path, exact, sqlite.counts(f"{directory}/{name}"))
        except sqlite.DamagedDatabaseError as error:
            raise DamagedError(f"the saved database {path} is damaged: {error}") from None


def check_rows(
    database: str, noted: Mapping[str, tuple[int, int]], found: Mapping[str, int]
) -> None:
    """Compare the numbers of rows when a database was saved with those after it was loaded.

    :param noted: numbers by table before and after saving, because visitors may have written
        meanwhile.
    :raises DamagedError: they differ.
    """
    for table, span in noted.items():
        rows = found.get(table)
        if rows is None or not min(span) <= rows <= max(span):
            there = "no table" if rows is None else f"{rows} rows in"
            raise DamagedError(f"{database} has {there} {table} instead of {span[0]}")
