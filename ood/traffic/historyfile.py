"""Tables and queries of :mod:`ood.traffic.history`; they block."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from sqlite3 import Connection
from typing import Any, NamedTuple

from ood.model.monitoring.traffic import HOURS, AppTraffic, FailureKey, RequestTotals
from ood.model.status import HistoryPoint

HOUR = 3600
MINUTE, QUARTER = 60, 900
"""Seconds that a row covers."""
MINUTES_KEPT_SECONDS = 24 * 3600
QUARTERS_KEPT_SECONDS = 31 * 24 * 3600
"""Retention: a day by the minute, a month by the quarter of an hour.

These are 4,416 rows for each app, some 250 KB.
"""
FAILING_KEPT = 100
"""Failing paths that are kept for each app and day: 25 KB at most."""

TABLE = """
CREATE TABLE IF NOT EXISTS past (app TEXT, seconds INTEGER, time INTEGER, requests INTEGER,
    errors INTEGER, p50 REAL, p95 REAL, cpu REAL, memory INTEGER,
    PRIMARY KEY (app, seconds, time)) WITHOUT ROWID
"""
FAILING_TABLE = """
CREATE TABLE IF NOT EXISTS failing (app TEXT, day INTEGER, path TEXT, status INTEGER, times INTEGER,
    PRIMARY KEY (app, day, path, status)) WITHOUT ROWID
"""
TABLES = (TABLE, FAILING_TABLE)
# A restart within a minute writes two rows for it.
ADD = """
INSERT INTO past VALUES (?, 60, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (app, seconds, time) DO UPDATE SET
    requests = requests + excluded.requests, errors = errors + excluded.errors,
    p50 = coalesce(excluded.p50, p50), p95 = coalesce(excluded.p95, p95),
    cpu = excluded.cpu, memory = excluded.memory
"""
ADD_FAILING = """
INSERT INTO failing VALUES (?, ?, ?, ?, ?)
ON CONFLICT (app, day, path, status) DO UPDATE SET times = times + excluded.times
"""
FORGET_RARE = """
DELETE FROM failing WHERE app = :app AND day = :day AND (path, status) IN
    (SELECT path, status FROM failing WHERE app = :app AND day = :day
    ORDER BY times DESC LIMIT -1 OFFSET :kept)
"""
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
# Each request once: in its quarter of an hour if that is summed up, else in its minute.
# Midnight is at the start of a quarter in every time zone.
TOTALS = """
SELECT time >= :today AS today, max((time - :first_hour + 3600) / 3600 - 1, -1) AS hour,
    sum(requests), sum(errors)
FROM (SELECT * FROM past WHERE app = :app AND seconds = 900 AND time >= :week
    UNION ALL SELECT * FROM past WHERE app = :app AND seconds = 60 AND time >= max(:summed, :week))
WHERE time < :first_hour + :hours * 3600 GROUP BY today, hour
"""
FAILING = """
SELECT path, status, sum(times) FROM failing WHERE app = ? AND day >= ? GROUP BY path, status
"""
LAST_QUARTER = "SELECT coalesce(max(time), 0) FROM past WHERE seconds = 900"
FORGET_OLD = "DELETE FROM past WHERE seconds = ? AND time < ?"
FORGET_FUTURE = "DELETE FROM past WHERE time > ?"
FORGET_APP = "DELETE FROM past WHERE app = ?"
FORGET_APP_FAILING = "DELETE FROM failing WHERE app = ?"
FORGET_OLD_FAILING = "DELETE FROM failing WHERE day < ?"

MinuteRow = tuple[str, int, int, int, float | None, float | None, float, int]
"""App, start of the minute in seconds since 1970, and the table's remaining columns."""


class PeriodStarts(NamedTuple):
    """The start times of the periods for which requests are totalled, in seconds since 1970."""

    today: int
    week: int
    first_hour: int


def add_failing_paths(
    database: Connection, app: str, day: int, counts: Iterable[tuple[str, int, int]]
) -> None:
    """Add to an app's failure counts for a day, keeping only the most frequent paths."""
    database.executemany(ADD_FAILING, ((app, day, *count) for count in counts))
    database.execute(FORGET_RARE, {"app": app, "day": day, "kept": FAILING_KEPT})


def rename_app(database: Connection, old: str, new: str) -> None:
    """Move an app's traffic history to its new name."""
    database.execute("UPDATE OR REPLACE past SET app = ? WHERE app = ?", (new, old))
    database.execute("UPDATE OR REPLACE failing SET app = ? WHERE app = ?", (new, old))


def compact(database: Connection, now: int, week: int, apps: Collection[str]) -> None:
    """Roll traffic history up into quarter hours; delete old rows and those not of ``apps``."""
    database.execute(FORGET_FUTURE, (now,))  # the clock was set back
    (last,) = database.execute(LAST_QUARTER).fetchone()
    database.execute(SUM_UP, {"last": last, "end": now // QUARTER * QUARTER})
    database.execute(FORGET_OLD, (MINUTE, now - MINUTES_KEPT_SECONDS))
    database.execute(FORGET_OLD, (QUARTER, now - QUARTERS_KEPT_SECONDS))
    database.execute(FORGET_OLD_FAILING, (week,))
    recorded = {app for (app,) in database.execute("SELECT DISTINCT app FROM past")}
    for forget in (FORGET_APP, FORGET_APP_FAILING):
        database.executemany(forget, ((app,) for app in recorded.difference(apps)))


def read_points(database: Connection, app: str, begin: int, step: int) -> Sequence[HistoryPoint]:
    """Return the history of ``app`` since ``begin``, with a point for each ``step`` seconds."""
    seconds = QUARTER if step >= QUARTER else MINUTE
    values = {"step": step, "app": app, "begin": begin, "seconds": seconds}
    return [point_from_row(*row) for row in database.execute(READ, values).fetchall()]


def read_totals(
    database: Connection, apps: Iterable[str], periods: PeriodStarts
) -> list[AppTraffic]:
    """Return each app's request totals for today, the week and each recent hour."""
    (last,) = database.execute(LAST_QUARTER).fetchone()
    values = {**periods._asdict(), "summed": last + QUARTER, "hours": HOURS}
    found = []
    for app in apps:
        today, week, hours = RequestTotals(), RequestTotals(), [0] * HOURS
        for is_today, hour, requests, errors in database.execute(TOTALS, {**values, "app": app}):
            week += RequestTotals(requests, errors)
            if is_today:
                today += RequestTotals(requests, errors)
            if hour >= 0:
                hours[hour] += requests
        found.append(AppTraffic(app=app, today=today, week=week, hours=tuple(hours)))
    return found


def read_failing_paths(database: Connection, app: str, since: int) -> dict[FailureKey, int]:
    """Return an app's counts of failed requests by path and status, from the day ``since`` on."""
    return {(path, code): times for path, code, times in database.execute(FAILING, (app, since))}


def point_from_row(
    seconds: float, time: int, requests: int, errors: int, *more: Any
) -> HistoryPoint:
    """Convert a row of traffic history to rates; ``seconds`` is the time for which the app ran."""
    p50, p95, cpu, memory = more
    return HistoryPoint(
        time=time,
        requests_per_second=round(requests / seconds, 3),
        errors_per_second=round(errors / seconds, 3),
        latency_p50_ms=None if p50 is None else round(p50, 2),
        latency_p95_ms=None if p95 is None else round(p95, 2),
        cpu_percent=round(cpu, 1),
        memory_bytes=memory,
    )
