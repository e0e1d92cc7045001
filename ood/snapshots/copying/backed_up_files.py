"""Lists of files that a backup has read in place, and that a saved app therefore leaves out.

A list is a sequence of records ``INODE:CTIME:SIZE:PATH``, each ended by a null byte. Only child
processes read it.
"""

from __future__ import annotations

import os
from collections.abc import Iterable

SUFFIX = ".stored"
"""Follows the name of a tree in the name of its list."""


def file_record(path: str, status: os.stat_result) -> str:
    """Return the record ``INODE:CTIME:SIZE:PATH``, which identifies a version of a file."""
    return f"{status.st_ino}:{status.st_ctime_ns}:{status.st_size}:{path}"


def path_in_record(record: str) -> str:
    """Return the path in a record of the form ``INODE:CTIME:SIZE:PATH``."""
    return record.split(":", 3)[3]


def read_file_list(directory: str | os.PathLike[str], tree: str) -> list[str]:
    """Read the list of a directory tree's backed-up files; empty if there is no list.

    :param tree: ``release``, ``cwd`` or ``data``.
    :return: records of the form ``INODE:CTIME:SIZE:PATH``.
    """
    try:
        with open(os.path.join(directory, tree + SUFFIX), "rb") as file:
            return os.fsdecode(file.read()).split("\0")[:-1]
    except FileNotFoundError:
        return []


def write_file_list(directory: str | os.PathLike[str], tree: str, records: Iterable[str]) -> None:
    """Write the list of a directory tree's backed-up files.

    :param tree: ``release``, ``cwd`` or ``data``.
    :param records: strings of the form ``INODE:CTIME:SIZE:PATH``.
    """
    with open(os.path.join(directory, tree + SUFFIX), "wb") as file:
        file.write(os.fsencode("\0".join((*records, ""))))


class BackedUpFiles:
    """The files that a backup has stored already, and that therefore needn't be copied.

    On exit, the context manager writes a list of the skipped files into ``saved``.

    :param lists: the directory with the lists of stored files; None if there are none.
    :param tree: ``release``, ``cwd`` or ``data``.
    :param saved: the directory that the app's other files are copied to.
    """

    def __init__(
        self, lists: str | os.PathLike[str] | None, tree: str, saved: str | os.PathLike[str]
    ) -> None:
        self._tree, self._saved = tree, saved
        self._available = set(read_file_list(lists, tree) if lists else ())
        self._taken: set[str] = set()

    def __enter__(self) -> BackedUpFiles:
        return self

    def __exit__(self, *_: object) -> None:
        if self._taken:
            write_file_list(self._saved, self._tree, sorted(self._taken))

    def take(self, path: str, status: os.stat_result) -> bool:
        """Refer to the stored version of a file if that is current; return whether it is."""
        record = file_record(path, status)
        if record not in self._available:
            return False
        self._taken.add(record)
        return True
