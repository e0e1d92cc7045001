"""Reads directories whose entries an app may rename or replace at any moment."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable
from contextlib import nullcontext
from dataclasses import dataclass
from threading import Event
from typing import NamedTuple

from ood.common import userfiles
from ood.snapshots.copying import sqlite
from ood.system.programs.child import check_interrupted

_DATABASE_ENDS = tuple(
    os.fsencode(f"{end}/") for end in (*sqlite.SIDECAR_SUFFIXES, "/CURRENT", "/data.mdb")
)


class DirectoryListing(NamedTuple):
    """A directory that is being copied.

    :ivar source: the open directory; ``target`` is the path of its copy.
    :ivar prefix: the directory's path in the copied tree, with a trailing slash; empty at the top.
    :ivar names: its entries, except for those that are known to be unchanged.
    :ivar grouped: SQLite databases and their -wal, -shm or -journal files, which are copied
        together.
    :ivar done: the names that need no more work.
    """

    source: int
    target: str
    prefix: str
    names: frozenset[str]
    grouped: frozenset[str]
    done: set[str]

    @classmethod
    def of(
        cls, source: int, target: str, prefix: str, names: Iterable[str], done: set[str]
    ) -> DirectoryListing:
        names = frozenset(names)
        sidecars = [name for name in names if name.endswith(sqlite.SIDECAR_SUFFIXES)]
        grouped = frozenset((*sidecars, *(name.rpartition("-")[0] for name in sidecars)))
        return cls(source, target, prefix, names, grouped, done)

    def reread(self) -> DirectoryListing:
        def is_unchanged(name: str) -> bool:
            return name not in self.done and os.path.lexists(f"{self.target}/{name}")

        with os.scandir(self.source) as entries:
            names = (entry.name for entry in entries if not is_unchanged(entry.name))
            return self.of(self.source, self.target, self.prefix, names, self.done)


@dataclass(slots=True)
class OpenEntry:
    """An entry of a directory, with its status when it was found.

    :ivar fd: an O_PATH descriptor for the entry.
    :ivar directory: a descriptor of the parent directory.
    :ivar path: path relative to the top of the copy.
    :ivar present: the SQLite -wal, -shm and -journal files in that directory, and their databases.
    """

    fd: int
    status: os.stat_result
    directory: int
    name: str
    path: str
    present: frozenset[str]

    def __enter__(self) -> OpenEntry:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self.fd)


def open_entry(
    directory: int, name: str, path: str, present: frozenset[str] = frozenset()
) -> OpenEntry | nullcontext[None]:
    """Open a directory entry with O_PATH, so that renaming it has no effect on the caller.

    The result is a context manager, which yields None if the entry is missing.

    :param directory: a descriptor of the open directory.
    :param path: the entry's path in the tree that is being copied.
    :param present: the SQLite -wal, -shm and -journal files in the directory, and their databases.
    """
    try:
        fd = os.open(name, userfiles.PATH_FLAGS, dir_fd=directory)
    except FileNotFoundError:
        return nullcontext()
    try:
        return OpenEntry(fd, os.fstat(fd), directory, name, path, present)
    except OSError:
        os.close(fd)
        raise


def is_multifile_database(names: Collection[str]) -> bool:
    """Whether a directory contains a database whose files must be copied at the same moment.

    :param names: names in the directory; detects LevelDB, RocksDB and LMDB.
    """
    logged = "CURRENT" in names and any(name.startswith("MANIFEST-") for name in names)
    return logged or "data.mdb" in names


def may_have_database(joined: bytes) -> bool:
    """Whether names, separated by slashes, suggest such a database, or SQLite's sidecar files."""
    return any(map((b"/%b/" % joined).__contains__, _DATABASE_ENDS))


def remove_entry(path: str, interrupt: Event) -> bool:
    """Remove an entry of a copy; return whether it was a directory."""
    try:
        os.unlink(path)
    except IsADirectoryError:
        userfiles.remove_tree(path, interrupt)
        check_interrupted(interrupt)
        return True
    return False


def lstat_or_none(directory: int, name: str) -> os.stat_result | None:
    try:
        return os.lstat(name, dir_fd=directory)
    except FileNotFoundError:
        return None


def inode_and_ctime(directory: int, name: str) -> tuple[int, int] | None:
    """Return inode and ctime of an entry; None if it is missing."""
    status = lstat_or_none(directory, name)
    return None if status is None else (status.st_ino, status.st_ctime_ns)


def printable_path(path: str) -> str:
    """Escape the bytes of a path that aren't UTF-8."""
    return path.encode(errors="surrogateescape").decode(errors="backslashreplace")


def is_other_than_file(directory: int, name: str) -> bool:
    """Whether a directory entry exists, but isn't a regular file."""
    status = lstat_or_none(directory, name)
    return status is not None and not stat.S_ISREG(status.st_mode)
