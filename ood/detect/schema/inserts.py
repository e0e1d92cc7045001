"""Compares the ``INSERT`` statements in a server's code with the tables that its database has."""

from __future__ import annotations

import re
from collections.abc import Collection

from ood.detect.databases.connections import MARIADB
from ood.detect.orms.tools import Sources
from ood.detect.schema.guards import unguarded

_NAME = r"(?:\\?[`\"]\w{1,64}\\?[`\"]|\w{1,64})"
_INSERT = re.compile(
    rf"\bINSERT\s+(?:IGNORE\s+)?INTO\s+(?:(?P<outer>{_NAME})\.)?(?P<table>{_NAME})\s*"
    rf"(?:\(\s*(?P<columns>{_NAME}(?:\s*,\s*{_NAME}){{0,200}})\s*\)|SET\s|VALUES\b)",
    re.IGNORECASE,
)
_CREATED = re.compile(rf"(?i)\bTABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:\w+\.)?({_NAME}|\$)")
"""A table that the code creates; ``$`` stands for one whose name it computes."""
_RUN_BY_HAND = re.compile(r"(?i)migrat|seed|populate")
_MAY_MIGRATE = re.compile(r"(?i)migrat|\.sync\(|synchronize|\.sql\b|\.schema\b|\bALTER\s+TABLE\b")
"""Code that may still be changing the tables."""
_RESPELLED = re.compile(r"the table (\w+), which its database spells (\w+)")
_SQLITE = re.compile(r"sqlite|libsql")


Columns = Collection[tuple[str, str]]
"""Those of a database, each after its table."""


class Inserts:
    """:ivar are_known: whether the server has any, and they are meant for this engine."""

    def __init__(self, sources: Sources, engine: str) -> None:
        self._engine = engine
        loaded = {path: text for path, text in sources.code.items() if not sources.is_script(path)}
        self._server = "\n".join(loaded.values())
        self._code = {path: loaded[path] for path in loaded if not _RUN_BY_HAND.search(path)}
        self.are_known = not _SQLITE.search(self._server) and any(
            map(_INSERT.search, self._code.values())
        )

    def failing(self, database: str, columns: Columns) -> dict[str, str]:
        """Return what the server writes to in vain, each with a file and line."""
        engine = self._engine
        found: dict[str, str] = {}
        may_migrate = _MAY_MIGRATE.search(unguarded(self._server))
        created = {_plain(name, engine) for name in _CREATED.findall(self._server)}
        present: dict[str, set[str]] = {}
        for table, column in columns:
            names = present.setdefault(table.rpartition(".")[2], set())
            names.add(column.lower() if engine == MARIADB else column)
        for path, text in self._code.items():
            for insert in _INSERT.finditer(text):
                outer, table = (_plain(insert[part] or "", engine) for part in ("outer", "table"))
                if engine == MARIADB and outer not in ("", database):
                    missing = f"the database {outer} instead of its own"
                elif may_migrate:
                    continue
                elif table in present:
                    missing = _missing_column(
                        insert["columns"] or "", table, present[table], engine
                    )
                else:
                    missing = "" if created & {table, "$"} else _missing_table(table, present)
                if missing and missing not in found:
                    line = text.count("\n", 0, insert.start()) + 1
                    found[missing] = f"{path}, line {line}"
        return found


def _plain(name: str, engine: str) -> str:
    """Return a name as the server reads it; PostgreSQL turns unquoted ones to lower case."""
    bare = name.strip().strip('\\`"')
    return bare if engine == MARIADB or '"' in name else bare.lower()


def _missing_table(table: str, present: Collection[str]) -> str:
    similar = next((name for name in present if name.lower() == table.lower()), "")
    return f"the table {table}, which its database " + (f"spells {similar}" if similar else "lacks")


def renaming(missing: str, engine: str) -> str:
    """Return the statement that helps if a missing table is only spelled otherwise."""
    found = _RESPELLED.fullmatch(missing)
    mark = "`" if engine == MARIADB else '"'
    return f"ALTER TABLE {mark}{found[2]}{mark} RENAME TO {mark}{found[1]}{mark}" if found else ""


def _missing_column(written: str, table: str, present: Collection[str], engine: str) -> str:
    names = (_plain(name, engine) for name in written.split(",") if name)
    lacking = (
        name for name in names if (name.lower() if engine == MARIADB else name) not in present
    )
    return next((f"the column {table}.{name}, which its database lacks" for name in lacking), "")
