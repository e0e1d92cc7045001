"""Finds the tables in which session stores keep their data, beside those of an app's ORM."""

from __future__ import annotations

import re

from ood.detect.source.index import SourceIndex
from ood.detect.source.scopes import definition_of

DEFAULT_TABLES = {
    "connect-pg-simple": "session",
    "connect-session-knex": "sessions",
    "express-mysql-session": "sessions",
    "better-sqlite3-session-store": "sessions",
}
_IDENTIFIER = re.compile(r"\w{1,50}")


def session_table(index: SourceIndex, store: str) -> str:
    """Return the table of one of the packages in :data:`DEFAULT_TABLES`."""
    files = (index.file(found.node.path) for found in index.imports(store))
    values = (definition_of(value) for file in files for value in file.properties("tableName"))
    names = ((value.field("right") or value).string or "" for value in values)
    return next(filter(_IDENTIFIER.fullmatch, names), DEFAULT_TABLES[store])
