"""The database of :mod:`ood.traffic.history`.

SQLite is part of Python, survives a crash in the middle of a write, and other programs can read
it. Its calls block, so they are made in a thread, one at a time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from ood.model.status import Point

MINUTE, QUARTER = 60, 900
"""Seconds that a row covers."""
MINUTES_KEPT_SECONDS = 24 * 3600
QUARTERS_KEPT_SECONDS = 31 * 24 * 3600
"""Retention: a day by the minute, a month by the quarter of an hour.

These are 4,416 rows for each app, some 250 KB.
"""
VERSION = 1
"""Version of the schema, as ``PRAGMA user_version``."""
BUSY_SECONDS = 5.0
"""Time for which a write waits while another program reads the file."""

TABLE = """
CREATE TABLE IF NOT EXISTS past (app TEXT, seconds INTEGER, time INTEGER, requests INTEGER,
    errors INTEGER, p50 REAL, p95 REAL, cpu REAL, memory INTEGER,
    PRIMARY KEY (app, seconds, time)) WITHOUT ROWID
"""
ADD = "INSERT OR REPLACE INTO past VALUES (?, 60, ?, ?, ?, ?, ?, ?, ?)"
# Aggregates rows: the mean of the medians, and the maximum of p95 and of memory.
SUM_UP = """
INSERT OR REPLACE INTO past
SELECT app, 900, time / 900 * 900 AS begin, sum(requests), sum(errors),
    sum(p50 * requests) / sum(requests), max(p95), avg(cpu), max(memory)
FROM past WHERE seconds = 60 AND time >= :last AND time < :end GROUP BY app, begin
"""
READ = """
SELECT count(*) * seconds, time / :step * :step AS begin, sum(requests), sum(errors),
    sum(p50 * requests) / sum(requests), max(p95), avg(cpu), max(memory)
FROM past WHERE app = :app AND seconds = :seconds AND time >= :begin GROUP BY begin
"""
LAST_QUARTER = "SELECT coalesce(max(time), 0) FROM past WHERE seconds = 900"
FORGET_OLD = "DELETE FROM past WHERE seconds = ? AND time < ?"
FORGET_FUTURE = "DELETE FROM past WHERE time > ?"
FORGET_APP = "DELETE FROM past WHERE app = ?"

Row = tuple[str, int, int, int, float | None, float | None, float, int]
"""App, start of the minute in seconds since 1970, and the table's remaining columns."""


class HistoryFile:
    """The history of all apps.

    :raises sqlite3.DatabaseError: the file isn't a database, or has a newer schema.
    """

    def __init__(self, path: Path) -> None:
        path.touch(mode=0o600)
        self._database = sqlite3.connect(path, timeout=BUSY_SECONDS, check_same_thread=False)
        try:
            self._open()
        except BaseException:
            self._database.close()
            raise

    def _open(self) -> None:
        database = self._database
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if version > VERSION:
            raise sqlite3.DatabaseError(f"it is of version {version}, and this ood reads {VERSION}")
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("PRAGMA synchronous = NORMAL")
        with database:
            database.execute(TABLE)
            database.execute(f"PRAGMA user_version = {VERSION}")

    def close(self) -> None:
        self._database.close()

    def add(self, rows: Iterable[Row]) -> None:
        with self._database as database:
            database.executemany(ADD, rows)

    def tidy(self, now: int, apps: Collection[str]) -> None:
        """Combine completed quarters of an hour; delete old rows, and those of other apps."""
        with self._database as database:
            database.execute(FORGET_FUTURE, (now,))  # the clock was set back
            (last,) = database.execute(LAST_QUARTER).fetchone()
            database.execute(SUM_UP, {"last": last, "end": now // QUARTER * QUARTER})
            database.execute(FORGET_OLD, (MINUTE, now - MINUTES_KEPT_SECONDS))
            database.execute(FORGET_OLD, (QUARTER, now - QUARTERS_KEPT_SECONDS))
            recorded = {app for (app,) in database.execute("SELECT DISTINCT app FROM past")}
            database.executemany(FORGET_APP, ((app,) for app in recorded.difference(apps)))

    def read(self, app: str, begin: int, step: int) -> Sequence[Point]:
        """Return the history of ``app`` since ``begin``, with a point for each ``step`` seconds."""
        seconds = QUARTER if step >= QUARTER else MINUTE
        values = {"step": step, "app": app, "begin": begin, "seconds": seconds}
        with closing(self._database.execute(READ, values)) as rows:
            return [_point(*row) for row in rows]


def _point(seconds: int, time: int, requests: int, errors: int, *more: Any) -> Point:
    """Return the point for a row; ``seconds`` is the time for which the app ran."""
    p50, p95, cpu, memory = more
    return Point(
        time=time,
        requests_per_second=round(requests / seconds, 3),
        errors_per_second=round(errors / seconds, 3),
        latency_p50_ms=None if p50 is None else round(p50, 2),
        latency_p95_ms=None if p95 is None else round(p95, 2),
        cpu_percent=round(cpu, 1),
        memory_bytes=memory,
    )
