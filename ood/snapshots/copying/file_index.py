"""Records which version of each file the copy of a tree has, in an SQLite file beside the copy.

A file is unchanged if its inode, ctime and size are, wherever it has moved. The mtime proves
nothing, because programs can set it: npm gives all unpacked files the same one.

Losing an index only costs time and space.
"""

from __future__ import annotations

import errno
import json
import os
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import cached_property
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from ood.common.atomic import sync_directory
from ood.model.data.persistent_files import SQLITE_HEADER
from ood.system.live_copy import is_recent_timestamp

INDEX = ".index"
"""Suffix of the file beside the copy of a tree that holds its index."""
UNFINISHED = ".unfinished"
"""Its suffix while the copy changes, when it vouches for nothing after a crash."""
CACHE_KIB = 2048
"""Memory for each open index; the kernel caches the file, too."""
INTEGERS = 1 << 63
"""SQLite's integers end here, and the inodes of some file systems don't."""

_SCHEMA = f"""
PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};
BEGIN;
CREATE TABLE IF NOT EXISTS files (
    path BLOB PRIMARY KEY, original INTEGER, version TEXT, copy INTEGER, digest TEXT, is_online
);
CREATE INDEX IF NOT EXISTS by_original ON files (original);
CREATE INDEX IF NOT EXISTS by_copy ON files (copy);
CREATE TABLE IF NOT EXISTS chunks (
    directory BLOB, key BLOB, record BLOB, names BLOB, PRIMARY KEY (directory, key)
);
"""

version_fields = attrgetter("st_ino", "st_dev", "st_size", "st_ctime_ns")


def version_of(status: os.stat_result) -> str:
    """Return a file's inode, device, size and ctime, which show whether it has changed."""
    return _joined(version_fields(status))


def version_to_record(status: os.stat_result) -> str:
    """Return the fingerprint by which a later snapshot recognises a file as unchanged.

    A file that has only just changed gets one that never matches.
    """
    return str(status.st_ino) if is_recent_timestamp(status.st_ctime) else version_of(status)


class FileRecord(NamedTuple):
    """A file in the copy of a tree.

    :ivar original: the inode of the original; ``version`` is its fingerprint.
    :ivar copy: the inode of the copy.
    :ivar digest: the checksum of a database; empty for other files.
    :ivar is_online_copy: whether SQLite has made the copy.
    """

    path: str
    original: int
    version: str
    copy: int
    digest: str = ""
    is_online_copy: bool = False


class FileIndex:
    """The index of a copied tree. It omits read-only files, and all but one name of a hard link.

    Directories are given by their prefix: the path with a trailing slash, or empty for the top.

    :param uri: the database; by default, an empty one in memory.
    """

    def __init__(self, uri: str = ":memory:") -> None:
        self._uri = uri

    @cached_property
    def _database(self) -> sqlite3.Connection:
        database = sqlite3.connect(self._uri, isolation_level=None, uri=True)
        try:
            database.executescript(_SCHEMA)
        except sqlite3.Error:
            database.close()
            raise
        return database

    @classmethod
    def read(cls, copy: str) -> FileIndex:
        """Open the index of a tree that no longer changes. The caller has to close it."""
        if _is_database(copy + INDEX):
            return cls(f"{_uri(copy + INDEX)}?mode=ro&immutable=1")
        index = cls()
        for record in _json_records(copy):
            index.add(record)
        return index

    @classmethod
    @contextmanager
    def edit(cls, copy: str) -> Iterator[FileIndex]:
        """Open the index of a tree that is about to change. It is lost unless it is published.

        :raises OSError: the index can't be read or written.
        """
        unfinished = Path(copy + UNFINISHED)
        unfinished.unlink(missing_ok=True)
        if _is_database(copy + INDEX):
            os.rename(copy + INDEX, unfinished)
            sync_directory(unfinished.parent)
        Path(copy + INDEX).unlink(missing_ok=True)
        try:
            with closing(cls(_uri(str(unfinished)))) as index:
                yield index
        except sqlite3.Error as error:
            is_full = "disk is full" in str(error)  # Python 3.10 has no error codes
            raise OSError(errno.ENOSPC if is_full else errno.EIO, str(error), copy) from None
        finally:
            unfinished.unlink(missing_ok=True)

    def commit(self) -> None:
        self._database.commit()

    @staticmethod
    def publish(copy: str) -> None:
        """Let a committed index vouch for its tree. Both must be on disk."""
        os.rename(copy + UNFINISHED, copy + INDEX)

    def close(self) -> None:
        if "_database" in vars(self):
            self._database.close()

    def at(self, path: str) -> FileRecord | None:
        return self._find("SELECT * FROM files WHERE path = ?", os.fsencode(path))

    def of_original(self, inode: int) -> FileRecord | None:
        return self._find("SELECT * FROM files WHERE original = ?", _signed(inode))

    def of_copy(self, inode: int) -> FileRecord | None:
        return self._find("SELECT * FROM files WHERE copy = ?", _signed(inode))

    def _find(self, query: str, value: bytes | int) -> FileRecord | None:
        if (row := self._database.execute(query, (value,)).fetchone()) is None:
            return None
        path, original, version, copy, digest, is_online = row
        original, copy = original % (2 * INTEGERS), copy % (2 * INTEGERS)
        return FileRecord(os.fsdecode(path), original, version, copy, digest, bool(is_online))

    def add(self, record: FileRecord) -> None:
        path, original, version, copy, *database = record
        row = (os.fsencode(path), _signed(original), version, _signed(copy), *database)
        self._database.execute("INSERT OR REPLACE INTO files VALUES (?, ?, ?, ?, ?, ?)", row)

    def remove_file(self, path: str) -> None:
        self._database.execute("DELETE FROM files WHERE path = ?", (os.fsencode(path),))

    def remove_directory(self, path: str) -> None:
        below = os.fsencode(f"{path}/"), os.fsencode(f"{path}0")  # 0 follows the slash
        self._database.execute("DELETE FROM files WHERE path >= ? AND path < ?", below)
        self._database.execute("DELETE FROM chunks WHERE directory >= ? AND directory < ?", below)

    def chunks(self, prefix: str) -> dict[bytes, bytes]:
        """Return the records of a directory's chunks, by key."""
        query = "SELECT key, record FROM chunks WHERE directory = ?"
        return dict(self._database.execute(query, (os.fsencode(prefix),)))

    def names_in_chunk(self, prefix: str, key: bytes) -> bytes:
        query = "SELECT names FROM chunks WHERE directory = ? AND key = ?"
        names: bytes = self._database.execute(query, (os.fsencode(prefix), key)).fetchone()[0]
        return names

    def add_chunk(self, prefix: str, key: bytes, record: bytes, names: bytes) -> None:
        row = os.fsencode(prefix), key, record, names
        self._database.execute("INSERT OR REPLACE INTO chunks VALUES (?, ?, ?, ?)", row)

    def remove_chunk(self, prefix: str, key: bytes) -> None:
        query = "DELETE FROM chunks WHERE directory = ? AND key = ?"
        self._database.execute(query, (os.fsencode(prefix), key))

    def remove_chunks(self, prefix: str) -> None:
        self._database.execute("DELETE FROM chunks WHERE directory = ?", (os.fsencode(prefix),))


def _json_records(copy: str) -> list[FileRecord]:
    """Read the index of an older snapshot; the oldest have theirs in the tree's summary."""
    with suppress(OSError, ValueError):
        files, databases = json.loads(Path(copy + INDEX).read_bytes())  # noqa: TID251 - our record
        return [
            FileRecord(path, version[0], _joined(version), inode, *databases.get(path, ()))
            for path, (version, inode) in files.items()
        ]
    with suppress(OSError, ValueError, KeyError):
        versions = json.loads(Path(f"{copy}.json").read_bytes())["versions"]  # noqa: TID251
        return [
            FileRecord(os.fsdecode(unquote_to_bytes(key)), version[0], "", 0)
            for key, version in versions.items()
        ]
    return []


def _is_database(path: str) -> bool:
    with suppress(OSError), open(path, "rb") as file:
        return file.read(len(SQLITE_HEADER)) == SQLITE_HEADER
    return False


def _uri(path: str) -> str:
    return Path(path).absolute().as_uri()


def _joined(numbers: Iterable[int]) -> str:
    return ":".join(map(str, numbers))


def _signed(inode: int) -> int:
    return inode if inode < INTEGERS else inode - 2 * INTEGERS
