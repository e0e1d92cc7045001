"""Observes an app's databases while the commands of a deployment run."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress

from msgspec import structs

from ood.errors import OodError
from ood.interfaces.data import IDatabases, IDescribingEngine
from ood.model.engines import MONGODB, SQL
from ood.model.release import Release
from ood.model.tables import fallen_rows, has_own_tables, listed


class TableWatch:
    def __init__(self, databases: IDatabases | None, name: str) -> None:
        self._databases, self._name = databases, name

    async def rows(self, *engines: str) -> Mapping[str, int] | None:
        """Count the rows by table, in the first database of these engines; None if that fails."""
        if (databases := self._databases) is not None:
            for login in (login for login in databases.of(self._name) if login.engine in engines):
                with suppress(OodError):
                    return await databases.engine(login.engine).counts(login)
        return None

    async def _types(self) -> Mapping[tuple[str, str], str]:
        if (databases := self._databases) is not None:
            for login in databases.of(self._name):
                if engine := IDescribingEngine(databases.engine(login.engine), None):
                    with suppress(OodError):
                        return await engine.column_types(login)
        return {}

    @asynccontextmanager
    async def losses(
        self, actor: str, warn: Callable[[str], None], *, with_types: bool = False
    ) -> AsyncIterator[None]:
        """Warn of the tables that lose rows in the block.

        :param with_types: whether to name converted columns, too. Drizzle's push rounds and cuts
            their values without asking; TypeORM's migrations empty them.
        """
        before = {engine: await self.rows(engine) or {} for engine in (*SQL, MONGODB)}
        filled = {table for rows in before.values() for table in rows if rows[table]}
        types = await self._types() if filled and with_types else {}
        yield
        for engine, rows in before.items():
            after = await self.rows(engine) if rows else None
            if after is not None and (fallen := fallen_rows(rows, after)):
                unit = "documents" if engine == MONGODB else "rows"
                warn(f"while {actor} ran, the number of {unit} has fallen in {listed(fallen)}")
        converted = [
            f"{table}.{column} (from {types[table, column]} to {kind})"
            for (table, column), kind in (await self._types() if types else {}).items()
            if table in filled and types.get((table, column), kind) != kind
        ]
        if converted:
            warn(f"{actor} may have cut or lost values: it has converted {listed(converted)}")


async def with_outcome(databases: IDatabases, name: str, running: Release) -> Release:
    """Return a running release's record, with a failure if its server has created no tables."""
    tables = running.tables
    if tables is None or not tables.is_left_to_server:
        return running
    rows = await TableWatch(databases, name).rows(*SQL)
    if rows is None or has_own_tables(rows):
        return running
    failed = structs.replace(tables, failure="its server has created none")
    return structs.replace(running, tables=failed)
