"""Tells an app's own tables from those of its tools."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

NAMES_SHOWN = 8
"""Tables, columns or files that fit into a message."""
ROWS_COUNTED_MAX = 10_000
"""Rows to count in each table while a command waits: a few milliseconds, however large it is."""

_MIGRATIONS_TABLE = re.compile(
    r"migrat|SequelizeMeta|typeorm_metadata|schema_?version"
    r"|^prisma(?:\.|_(?:ledger|signatures|config)$)",
    re.IGNORECASE,
)
_SESSIONS = re.compile(r"[sS]essions?")
"""The usual names in express-mysql-session, connect-session-knex and the like."""


def is_migrations_table(table: str) -> bool:
    """Whether a table is one in which a tool records the migrations that it has applied."""
    return _MIGRATIONS_TABLE.search(table) is not None


def has_own_tables(tables: Iterable[str]) -> bool:
    """Whether a database has tables other than a migrations table and a session store."""
    return any(not (is_migrations_table(table) or _SESSIONS.fullmatch(table)) for table in tables)


def any_case(name: str) -> str:
    """Make camel case and snake case alike, since an ORM's options may convert names."""
    return name.lower().replace("_", "")


def abbreviate_names(names: Sequence[str]) -> str:
    """Join names with commas, ending in "and others" if there are too many."""
    return ", ".join(names[:NAMES_SHOWN]) + " and others" * (len(names) > NAMES_SHOWN)
