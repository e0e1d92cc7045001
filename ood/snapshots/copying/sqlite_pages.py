"""Copies an SQLite database without a write-ahead log, under the shortest possible lock.

A read lock makes writers wait, and a waiting writer shuts out new readers. So the file is copied
without a lock, and the copy counts if the file hasn't changed meanwhile. Otherwise passes over both
files copy the differences. Only if writes never pause for a whole pass does one hold the lock.
"""

from __future__ import annotations

import mmap
import os
import sqlite3
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from ood.system.filecopy import COMPARED_BYTES, copy_content

HEADER_BYTES = 100
"""The header includes a counter of commits."""
HAS_LOG = b"\2\2"
"""Bytes 18 and 19 of a database with a write-ahead log, in which readers don't block writers."""
UNLOCKED_PASSES_MAX = 5
"""Pauses between writes to try, before a pass holds the lock."""
TICK_SECONDS = 0.011
"""Time after which a write is sure to change the mtime: Linux ticks at 100 Hz or more."""
RETRY_SECONDS = 0.002
"""Interval between attempts at the lock. SQLite's own grows until it misses a busy app's pauses."""
BUSY = "database is locked"


class DatabaseLockedError(Exception):
    """The app keeps its database locked, or writes to it without SQLite's locks."""


class WalModeError(Exception):
    """The database has a write-ahead log, so its file alone is incomplete."""


class _Version(NamedTuple):
    """The header, size and mtime of a database file, for detecting writes.

    The header isn't enough: a transaction may write pages, and then roll back.
    """

    header: bytes
    size: int
    modified_ns: int


class PageCopier:
    """Copies a live SQLite file consistently, while locking it as briefly as possible.

    Databases with a write-ahead log aren't supported.

    :param live: a connection to the database, which is used to take read locks.
    :param source: the open file at ``path``. Closing it would release the locks of ``live``.
    :param copy: an empty file, open for reading and writing.
    :param seconds: how long to wait for a lock.
    """

    def __init__(
        self, live: sqlite3.Connection, path: str, source: int, copy: int, seconds: float
    ) -> None:
        self._live, self._path, self._source, self._copy = live, path, source, copy
        self._seconds = seconds

    def run(self) -> None:
        """Copy the database.

        :raises WalModeError: the copy is unusable; an app can switch to a log at any time.
        """
        version = self._begin_pass()
        copy_content(self._source, self._copy, version.size)
        if self._is_still(version):
            return
        size = max(os.fstat(self._copy).st_size, 1)  # an empty file can't be mapped
        os.ftruncate(self._copy, size)
        with mmap.mmap(self._copy, size, prot=mmap.PROT_READ) as mapped, memoryview(mapped) as old:
            version = self._catch_up(old)
        os.ftruncate(self._copy, version.size)

    def _catch_up(self, old: memoryview) -> _Version:
        self._copy_differences(old)  # brings both files into memory, so that the next pass is short
        for _ in range(UNLOCKED_PASSES_MAX):
            version = self._begin_pass()
            if self._copy_differences(old, version) and self._is_still(version):
                return version
        with self._locked() as version:
            if not self._copy_differences(old, version):
                raise DatabaseLockedError
            return version

    def _copy_differences(self, old: memoryview, version: _Version | None = None) -> bool:
        """Copy the changed blocks; return False as soon as the file no longer has ``version``."""
        piece, offset = bytearray(COMPARED_BYTES), 0
        while version is None or self._version() == version:
            size = os.preadv(self._source, [piece], offset)
            if size == 0:
                return True
            if size < len(piece) or piece != old[offset : offset + size]:
                size = os.pwrite(self._copy, piece[:size], offset)
            offset += size
        return False

    def _begin_pass(self) -> _Version:
        with self._locked() as version:
            pass
        time.sleep(TICK_SECONDS)  # noqa: TID251 - this program has no reactor
        return version

    def _is_still(self, version: _Version) -> bool:
        """Whether nothing was written since; an mtime in whole seconds can't prove that."""
        with self._locked() as now:
            return now == version and now.modified_ns % 10**9 != 0

    def _version(self) -> _Version:
        status = os.fstat(self._source)
        return _Version(os.pread(self._source, HEADER_BYTES, 0), status.st_size, status.st_mtime_ns)

    @contextmanager
    def _locked(self) -> Iterator[_Version]:
        """Hold a read lock, under which the file has exactly the committed transactions."""
        self._live.execute("BEGIN")
        try:
            self._acquire()
            version = self._version()
            if version.header.startswith(HAS_LOG, 18) or _has_content(f"{self._path}-wal"):
                raise WalModeError
            if not os.path.samestat(os.stat(self._path), os.fstat(self._source)):
                raise DatabaseLockedError
            yield version
        finally:
            self._live.rollback()

    def _acquire(self) -> None:
        for _ in range(round(self._seconds / RETRY_SECONDS)):
            try:
                self._live.execute("PRAGMA schema_version").fetchall()  # doesn't parse the schema
            except sqlite3.OperationalError as error:
                if str(error) != BUSY:
                    raise
                time.sleep(RETRY_SECONDS)  # noqa: TID251 - this program has no reactor
            else:
                return
        raise DatabaseLockedError


def _has_content(path: str) -> bool:
    try:
        return os.path.getsize(path) > 0
    except FileNotFoundError:
        return False
