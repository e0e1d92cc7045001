"""Compares two observations of a database."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from ood.model.data.tables import (
    ROWS_COUNTED_MAX,
    abbreviate_names,
    has_own_tables,
    is_migrations_table,
)

HALF, A_TENTH, ANY_ROW = 0.5, 0.1, 0.0
"""Shares of a table's rows whose deletion is a loss: usually, since visitors delete some at any
time; during a start that may empty tables; and during a pending migration.
"""


class TableStats(NamedTuple):
    """The row counts and column types of a database at one moment.

    :ivar rows: row counts by table.
    :ivar columns: column types by table and column.
    :ivar is_exact: if False, counting has stopped at ``ROWS_COUNTED_MAX``.
    """

    rows: Mapping[str, int]
    columns: Mapping[tuple[str, str], str]
    is_exact: bool = False

    @property
    def tables(self) -> set[str]:
        return {*self.rows, *(table for table, _ in self.columns)}


@dataclass
class TableChanges:
    """The tables, columns and rows that databases have lost between two readings.

    :ivar gone: the tables and columns that no longer exist, even empty ones.
    :ivar rows: describes the tables that have lost rows.
    :ivar columns: describes the columns of filled tables that were removed or converted.
    :ivar has_shrunk: whether any table has fewer rows, even below the threshold for ``rows``.
    """

    gone: list[str] = field(default_factory=list)
    rows: list[str] = field(default_factory=list)
    columns: list[str] = field(default_factory=list)
    has_shrunk: bool = False

    def losses(self, during: str) -> Iterator[str]:
        """Yield messages about deleted rows and changed columns.

        :param during: a stage, such as ``the build``.
        """
        if self.rows:
            yield f"rows were deleted during {during}: {abbreviate_names(self.rows)}"
        if self.columns:
            yield f"columns changed during {during}, and may have lost values: " + abbreviate_names(
                self.columns
            )


def compare_table_stats(
    databases: Iterable[tuple[TableStats, TableStats]], share: float = HALF
) -> TableChanges:
    """Return the tables, columns and rows that databases have lost.

    Rows deleted from session and migration tables are ignored.

    :param databases: the statistics of each database before and after.
    :param share: the fraction of a table's rows whose deletion counts as a loss.
    """
    changes = TableChanges()
    for before, after in databases:
        _compare_schema(before, after, changes)
        _compare_rows(before, after, changes, share)
    return changes


def _compare_schema(before: TableStats, after: TableStats, changes: TableChanges) -> None:
    changes.gone += sorted(
        table for table in before.tables - after.tables if not is_migrations_table(table)
    )
    described = {table for table, _ in after.columns if not is_migrations_table(table)}
    for (table, column), old in before.columns.items():
        new = after.columns.get((table, column))
        if table not in described or new == old:
            continue
        if new is None:
            changes.gone.append(f"{table}.{column}")
        if before.rows.get(table):
            change = "removed" if new is None else f"from {old} to {new}"
            changes.columns.append(f"{table}.{column} ({change})")


def _compare_rows(
    before: TableStats, after: TableStats, changes: TableChanges, share: float
) -> None:
    present = after.tables
    sessions = {
        table
        for table, column in before.columns
        if "session" in table.lower() and "expir" in column.lower()
    }
    is_exact = before.is_exact and after.is_exact
    for table, counted in before.rows.items():
        old = counted if is_exact else min(counted, ROWS_COUNTED_MAX)
        new = after.rows.get(table, old if table in present else 0)
        if new >= old or table in sessions or not has_own_tables([table.rpartition(".")[2]]):
            continue
        changes.has_shrunk = True
        if (old - new) / old >= share:
            more = " or more" if old == ROWS_COUNTED_MAX and not is_exact else ""
            changes.rows.append(f"{table} (from {old:,}{more} to {new:,})")
