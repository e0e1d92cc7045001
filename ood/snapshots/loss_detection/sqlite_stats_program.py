"""The helper program that reads the row counts and columns of live SQLite files, as their user.

Each statement is a transaction of its own, so that writers wait for one short count at most.
"""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing

import msgspec

from ood.snapshots.copying.sqlite_program import IMMUTABLE, is_wal_mode, open_database
from ood.system.programs.protocol import HelperProgram

NO_LIMIT = -1
EXACT_BYTES_MAX = 100_000_000
"""Size up to which a file without a write-ahead log is counted exactly, while its writers wait."""
BUSY_MS = 1000
"""Time to wait for a writer's commit. Some apps hold their lock for as long as they run."""
TABLES = """\
SELECT name FROM sqlite_schema AS own WHERE type = 'table' AND name NOT GLOB 'sqlite_*'
    AND NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE sql LIKE 'CREATE VIRTUAL%'
        AND (own.name = name OR own.name GLOB name || '_*'))
"""
"""Without virtual tables and their shadow tables, which shrink when an index is merged."""


class TablesRequest(msgspec.Struct, frozen=True):
    """A request for the row counts and columns of SQLite files.

    Counting stops at ``limit`` rows, unless ``exact`` is set and the file is small or has a
    write-ahead log.
    """

    paths: list[bytes]
    limit: int
    exact: bool


class SqliteTables(msgspec.Struct, frozen=True):
    """One file's row counts by table, and its columns as table, name and type.

    :ivar exact: whether all rows were counted, rather than only up to a limit.
    """

    rows: dict[str, int]
    columns: list[tuple[str, str, str]]
    exact: bool


PROGRAM = HelperProgram("reading it", __name__, TablesRequest, list[SqliteTables | str])


def main(request: TablesRequest) -> list[SqliteTables | str]:
    """Return the tables of each SQLite file, or why it can't be read."""
    return [_answer(os.fsdecode(path), request.limit, request.exact) for path in request.paths]


def _answer(path: str, limit: int, exact: bool) -> SqliteTables | str:
    try:
        exact = exact and (is_wal_mode(path) or os.path.getsize(path) <= EXACT_BYTES_MAX)
        # A read-only connection would create a write-ahead log, and leave it behind.
        is_closed = is_wal_mode(path) and not os.path.exists(f"{os.path.realpath(path)}-wal")
        with closing(open_database(path, IMMUTABLE if is_closed else "mode=ro")) as database:
            return _contents(database, NO_LIMIT if exact else limit)
    except OSError as error:
        return error.strerror or str(error)
    except sqlite3.Error as error:
        return str(error)


def _contents(database: sqlite3.Connection, limit: int) -> SqliteTables:
    database.execute(f"PRAGMA busy_timeout={BUSY_MS}")
    database.execute("PRAGMA writable_schema=ON")  # skips definitions that it can't parse
    rows, columns = {}, []
    for (table,) in database.execute(TABLES).fetchall():
        quoted = '"' + table.replace('"', '""') + '"'
        if described := database.execute(f"PRAGMA table_xinfo({quoted})").fetchall():
            columns += [(table, name, kind.lower()) for _, name, kind, *_ in described]
            # An index may need a collation that only the app has.
            count = f"SELECT count(*) FROM (SELECT 1 FROM {quoted} NOT INDEXED LIMIT {limit})"  # noqa: S608
            ((rows[table],),) = database.execute(count).fetchall()
    return SqliteTables(rows, columns, limit == NO_LIMIT)
