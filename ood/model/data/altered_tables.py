"""Finds the tables that were altered during a dump, as by a migration.

A dump reads the rows as of one moment, but finds each table as it is later on. PostgreSQL then
shows a rewritten table as empty, and MariaDB a new column without its values. Neither fails.
"""

from __future__ import annotations

from collections.abc import Iterable

ATTEMPTS = 3
"""Dumps to try: a migration ends, but an app may empty or replace a table all the time."""


def altered_tables(before: Iterable[str], after: Iterable[str]) -> list[str]:
    """Return the names of the tables whose structure changed between two listings.

    Each line of a listing has a table's name in hex, a space, and its state.
    """
    names = {bytes.fromhex(line.partition(" ")[0]) for line in {*before} - {*after}}
    return sorted(name.decode(errors="replace") for name in names)


def altered_table_warnings(altered: Iterable[str]) -> list[str]:
    """Return a warning for each table that was altered during every attempt to dump it."""
    return [
        f"the table {name} was altered or emptied during each of {ATTEMPTS} dumps, so its rows may "
        "be incomplete"
        for name in altered
    ]
