"""A program that reads SQLite databases, switching to the site's user before it reads any data.

It starts as ood's user, to open files that only that user can access. Its output is a JSON object
with the number of rows by table, or an error.
"""

from __future__ import annotations

import json
import sqlite3
import sys
from contextlib import closing, suppress

from ood.common.bootstrap import become

FAILED, LOCKED, DAMAGED = 1, 3, 4
"""Exit statuses: the database can't be read, its site keeps it locked, or it isn't a database."""
HAS_LOG = b"\2\2"
"""Bytes 18 and 19 of a database with a write-ahead log, in which readers don't block writers."""
PAGES_AT_ONCE = 1000
"""Pages to copy before yielding to writers of a database without a WAL: a few milliseconds."""
ROUNDS_MAX = 3
"""Number of times that a copy is restarted because of writes, before it blocks writers."""
LOCKED_STATUS = frozenset({5, 6})
"""SQLITE_BUSY and SQLITE_LOCKED, which Python 3.10 doesn't name."""
LOCKED_SECONDS = 0.1
"""Retry interval while the site locks its database."""


class LockedError(Exception):
    """The site keeps its database locked."""


class ChangingError(Exception):
    """The database changes too often to be copied in parts."""


class ProgressCheck:
    """Ends a copy that makes no progress.

    :param tries: number of attempts while the database is locked.
    """

    def __init__(self, tries: int) -> None:
        self._tries = tries
        self._left = -1
        self._rounds = 0

    def check(self, status: int, left: int, _total: int) -> None:
        if status in LOCKED_STATUS:
            self._tries -= 1
            if self._tries <= 0:
                raise LockedError
            return
        self._rounds += left > self._left >= 0
        self._left = left
        if self._rounds > ROUNDS_MAX:
            raise ChangingError


def main(action: str, path: str, *others: str) -> int:
    """Read a database; return the exit status.

    :param action: ``copy`` or ``count``.
    :param path: the new copy, or the database to count.
    :param others: for a copy, the database, and the number of attempts if it is locked; then the
        user, as ``UID:GID:GROUP,GROUP``.
    """
    *copied, user = others
    try:
        with closing(_opened(action, path)) as database:
            if user:
                become(user)
            rows = _copy(database, *copied) if copied else _counts(database)
            print(json.dumps(rows))
    except LockedError:
        return LOCKED
    except sqlite3.OperationalError as error:
        print(error)
        return FAILED
    except sqlite3.DatabaseError as error:
        print(error)
        return DAMAGED
    return 0


def _opened(action: str, path: str) -> sqlite3.Connection:
    if action == "count":  # without the files that SQLite would create beside it
        from urllib.parse import quote_from_bytes  # noqa: PLC0415 - before it becomes the user

        uri = f"file:{quote_from_bytes(path.encode(errors='surrogateescape'))}?immutable=1"
        return sqlite3.connect(uri, uri=True)
    database = sqlite3.connect(path, isolation_level=None)
    database.execute("PRAGMA journal_mode=OFF")
    database.execute("PRAGMA synchronous=OFF")
    return database


def _copy(copy: sqlite3.Connection, source: str, tries: str) -> dict[str, int]:
    """Copy a snapshot of a database; return the number of rows by table."""
    with open(source, "rb") as file:
        has_log = file.read(20)[18:] == HAS_LOG
    with closing(sqlite3.connect(source, timeout=0, isolation_level=None)) as live:
        if has_log:
            # Counted in the same transaction, because the copy can't be opened without a log.
            live.execute("BEGIN")
            rows = _counts(live)
            live.backup(copy, progress=ProgressCheck(int(tries)).check, sleep=LOCKED_SECONDS)
            return rows
        try:
            check = ProgressCheck(int(tries)).check
            live.backup(copy, pages=PAGES_AT_ONCE, progress=check, sleep=LOCKED_SECONDS)
        except ChangingError:
            live.backup(copy, progress=ProgressCheck(int(tries)).check, sleep=LOCKED_SECONDS)
        return _counts(copy)


def _counts(database: sqlite3.Connection) -> dict[str, int]:
    """Return the number of rows by table."""
    database.execute("PRAGMA trusted_schema=OFF")
    tables = database.execute(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND sql NOT LIKE 'CREATE VIRTUAL%'"
    )
    found = {}
    for (name,) in tables.fetchall():
        quoted = name.replace('"', '""')
        # It needs functions that only the site's program has.
        with suppress(sqlite3.OperationalError):
            (found[name],) = database.execute(f'SELECT count(*) FROM "{quoted}"').fetchone()  # noqa: S608
    return found


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
