"""Counts rows and lists columns of an app's tables, at a cost that doesn't grow with the data."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from msgspec import structs
from twisted.logger import Logger

from ood.errors import OodError
from ood.interfaces.data import ICountingEngine, IDatabases, IDescribingEngine
from ood.model.data.engines import SQL
from ood.model.data.tables import ROWS_COUNTED_MAX, has_own_tables
from ood.model.deployment.release import Release
from ood.model.logins import Login

_log = Logger()


async def count_rows(databases: IDatabases, login: Login) -> Mapping[str, int]:
    """Return the number of rows by table, up to ``ROWS_COUNTED_MAX``."""
    engine = databases.engine_of(login)
    if counting := ICountingEngine(engine, None):
        return await counting.counts_up_to(login, ROWS_COUNTED_MAX)
    rows = await engine.counts(login)
    return {table: min(count, ROWS_COUNTED_MAX) for table, count in rows.items()}


async def count_app_rows(
    databases: IDatabases, name: str, *engines: str
) -> Mapping[str, int] | None:
    """Count the rows in an app's first database of these engines; None if that fails."""
    for login in (login for login in databases.of(name) if login.engine in engines):
        try:
            return await count_rows(databases, login)
        except OodError as error:
            _log.warn("can't count the rows of {name}: {error}", name=name, error=error.message)
    return None


async def list_app_columns(databases: IDatabases, name: str) -> Collection[tuple[str, str]] | None:
    """Return the tables and columns of an app's only SQL database; None if that fails."""
    logins = [login for login in databases.of(name) if login.engine in SQL]
    if len(logins) == 1 and (engine := IDescribingEngine(databases.engine_of(logins[0]), None)):
        with suppress(OodError):
            return await engine.column_types(logins[0])
    return None


async def with_table_check(databases: IDatabases, name: str, running: Release) -> Release:
    """Return a release's record, noting a failure if the app didn't create its own tables.

    This only applies to a running release that was expected to create them at startup.
    """
    tables = running.tables
    if tables is None or not tables.is_left_to_server:
        return running
    rows = await count_app_rows(databases, name, *SQL)
    if rows is None or has_own_tables(rows):
        return running
    failed = structs.replace(tables, failure="the app created none at startup")
    return structs.replace(running, tables=failed)
