"""Tables and queries of :mod:`ood.traffic.usage.recorder`; they block."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from sqlite3 import Connection

import msgspec

from ood.traffic.usage.ledger import Account, Day, Ledger

MONTHS_KEPT = 14
"""Thirteen whole months, and the current one: 427 rows for each app, some 60 KB.

They are counted in the file, so that a wrong clock can't make all of them look old.
"""

TABLES = (
    "CREATE TABLE IF NOT EXISTS accounts (id TEXT PRIMARY KEY, app TEXT, since REAL, deleted REAL,"
    " record BLOB) WITHOUT ROWID",
    "CREATE TABLE IF NOT EXISTS days (day TEXT, account TEXT, record BLOB,"
    " PRIMARY KEY (day, account)) WITHOUT ROWID",
    "CREATE INDEX IF NOT EXISTS days_by_account ON days (account)",
)
MONTHS = "SELECT DISTINCT substr(day, 1, 7) FROM days ORDER BY 1 DESC"

_ACCOUNT = msgspec.msgpack.Decoder(Account)
_DAY = msgspec.msgpack.Decoder(Day)


def add(database: Connection, accounts: Iterable[Account], days: Iterable[Day]) -> None:
    """Store accounts, and add to their days."""
    for account in accounts:
        _put_account(database, account)
    for day in days:
        total = _find_day(database, day)
        total.add(day)
        _put_day(database, total)


def merge(database: Connection, saved: Ledger) -> None:
    """Store what a backup has, unless the file has as much."""
    for account in saved.accounts:
        known = _accounts(database, "id = ?", account.id)
        if not known or known[0].until < account.until:
            _put_account(database, account)
    for day in saved.days:
        if _progress(day) >= _progress(_find_day(database, day)):
            _put_day(database, day)


def _progress(day: Day) -> tuple[float, ...]:
    """Return figures that only grow, to tell the later of two records of a day."""
    return day.sampled, day.due, day.requests, day.sent, day.cpu_seconds


def forget_old(database: Connection) -> None:
    months = [month for (month,) in database.execute(MONTHS)]
    if len(months) > MONTHS_KEPT:
        database.execute("DELETE FROM days WHERE day < ?", (months[MONTHS_KEPT - 1],))
        database.execute(
            "DELETE FROM accounts WHERE deleted AND id NOT IN (SELECT account FROM days)"
        )


def open_accounts(database: Connection) -> list[Account]:
    return _accounts(database, "NOT deleted")


def find_accounts(database: Connection, ids: Iterable[str]) -> list[Account]:
    return [account for id_ in ids for account in _accounts(database, "id = ?", id_)]


def read_month(database: Connection, month: str, begin: float) -> Ledger:
    """Return a month's days, and the accounts that weren't deleted before its ``begin``."""
    rows = database.execute("SELECT record FROM days WHERE day GLOB ?", (f"{month}-*",))
    days = tuple(_DAY.decode(record) for (record,) in rows)
    accounts = _accounts(database, "NOT deleted OR deleted >= ?", begin)
    months = tuple(month for (month,) in database.execute(MONTHS))
    (since,) = database.execute("SELECT min(since) FROM accounts").fetchone()
    return Ledger(accounts=tuple(accounts), days=days, months=months, since=since)


def read_app(database: Connection, app: str) -> Ledger:
    """Return all records of an app; those of the deleted apps if the name is empty."""
    if app:
        accounts = _accounts(database, "NOT deleted AND app = ?", app)
    else:
        accounts = _accounts(database, "deleted")
    query = "SELECT record FROM days WHERE account = ? ORDER BY day"
    rows = (row for account in accounts for row in database.execute(query, (account.id,)))
    return Ledger(accounts=tuple(accounts), days=tuple(_DAY.decode(record) for (record,) in rows))


def _accounts(database: Connection, condition: str, *values: object) -> list[Account]:
    query = f"SELECT record FROM accounts WHERE {condition} ORDER BY since"  # noqa: S608 - constants
    return [_ACCOUNT.decode(record) for (record,) in database.execute(query, values)]


def _put_account(database: Connection, account: Account) -> None:
    columns = (account.id, account.app, account.since, account.deleted)
    database.execute(
        "INSERT OR REPLACE INTO accounts VALUES (?, ?, ?, ?, ?)",
        (*columns, msgspec.msgpack.encode(account)),
    )


def _find_day(database: Connection, like: Day) -> Day:
    query = "SELECT record FROM days WHERE day = ? AND account = ?"
    row: Sequence[bytes] | None = database.execute(query, (like.day, like.account)).fetchone()
    return _DAY.decode(row[0]) if row else Day(like.account, like.day)


def _put_day(database: Connection, day: Day) -> None:
    values = (day.day, day.account, msgspec.msgpack.encode(day))
    database.execute("INSERT OR REPLACE INTO days VALUES (?, ?, ?)", values)
