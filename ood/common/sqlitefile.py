"""A database of ood's own records.

SQLite is part of Python, survives a crash in the middle of a write, and other programs can read
it. Its calls block, so they are made in a thread, one at a time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from ood.common.background import InThread
from ood.errors import UnavailableError

T = TypeVar("T")

BROKEN_SUFFIX = ".broken"
"""Suffix for unreadable files."""
VERSION = 1
"""``PRAGMA user_version``. A new table needs no new version: an older ood ignores it."""
BUSY_SECONDS = 5.0
"""Time for which a write waits while another program reads the file."""
CACHE_KIB = 256
"""SQLite's own cache; the kernel caches the file, too."""


class SqliteFile:
    """An SQLite database of ood's own, whose transactions run in a thread, one at a time.

    It is opened on first use; a file that isn't a database of this version is renamed.

    :param title: what it contains, for messages.
    :param tables: statements that create missing tables.
    """

    log = Logger()

    def __init__(self, path: Path, title: str, tables: Sequence[str], in_thread: InThread) -> None:
        self._path = path
        self._title = title
        self._tables = tables
        self._in_thread = in_thread
        self._lock = DeferredLock()
        self._database: sqlite3.Connection | None = None
        self._failing = False

    async def read(self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Run ``work`` in a transaction, and return its result.

        :raises UnavailableError: the file can't be read.
        """
        try:
            found: T = await self._lock.run(self._in_thread, self._transaction, work)
        except (OSError, sqlite3.Error) as error:
            raise UnavailableError(f"{self._title} can't be read: {error}") from None
        return found

    async def write(self, work: Callable[[sqlite3.Connection], object]) -> bool:
        """Run ``work`` in a transaction; return whether it was committed.

        Only the first of consecutive failures is logged.
        """
        try:
            await self._lock.run(self._in_thread, self._transaction, work)
        except (OSError, sqlite3.Error) as error:
            if not self._failing:
                self.log.warn("{title} can't be written: {error}", title=self._title, error=error)
            self._failing = True
        else:
            self._failing = False
        return not self._failing

    async def close(self) -> None:
        """Close the file after the work that is queued."""
        async with self._lock:
            if self._database is not None:
                self._database.close()
                self._database = None

    def _transaction(self, work: Callable[[sqlite3.Connection], T]) -> T:
        if self._database is None:
            self._database = self._open_or_replace()
        with self._database:
            return work(self._database)

    def _open_or_replace(self) -> sqlite3.Connection:
        try:
            return self._open()
        except sqlite3.OperationalError:
            raise  # locked, or the disk is full: the existing file may be valid
        except sqlite3.DatabaseError as error:
            aside = self._path.with_name(self._path.name + BROKEN_SUFFIX)
            self._path.replace(aside)
            self.log.warn(
                "{title} can't be read, and was moved to {aside}: {error}",
                title=self._title,
                aside=aside,
                error=error,
            )
            return self._open()

    def _open(self) -> sqlite3.Connection:
        self._path.touch(mode=0o600)
        database = sqlite3.connect(self._path, timeout=BUSY_SECONDS, check_same_thread=False)
        try:
            self._prepare(database)
        except BaseException:
            database.close()
            raise
        return database

    def _prepare(self, database: sqlite3.Connection) -> None:
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if version > VERSION:
            raise sqlite3.DatabaseError(
                f"its format is version {version}, but this ood reads version {VERSION}"
            )
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("PRAGMA synchronous = NORMAL")
        database.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
        with database:
            for table in self._tables:
                database.execute(table)
            database.execute(f"PRAGMA user_version = {VERSION}")
