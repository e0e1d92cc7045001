"""The database engines that ood knows by name."""

from __future__ import annotations

from collections.abc import Mapping

from ood.model.values.placeholders import DATA

POSTGRES, MARIADB, REDIS, MONGODB, SQLITE = "postgres", "mariadb", "redis", "mongodb", "sqlite"
SQL = (POSTGRES, MARIADB)
"""The SQL servers; an app that supports both gets the first."""
TITLES: Mapping[str, str] = {
    POSTGRES: "PostgreSQL",
    MARIADB: "MariaDB",
    REDIS: "Redis",
    MONGODB: "MongoDB",
}
"""Display names of the engines that have a server."""
PORTS: Mapping[str, int] = {POSTGRES: 5432, MARIADB: 3306, REDIS: 6379, MONGODB: 27017}
"""The ports that drivers use by default."""
MONGODB_INTERNAL = frozenset({"local", "config"})
"""Databases that belong to a MongoDB server itself."""
DIALECTS: Mapping[str, Mapping[str, str]] = {
    POSTGRES: {"TYPE": "postgres", "DIALECT": "postgres", "CLIENT": "pg"},
    MARIADB: {"TYPE": "mysql", "DIALECT": "mysql", "CLIENT": "mysql2"},
}
"""Values for the variables that select one of several engines, by name suffix."""
LIBPQ: Mapping[str, str] = {
    "PGHOST": "host",
    "PGPORT": "port",
    "PGDATABASE": "database",
    "PGUSER": "user",
    "PGPASSWORD": "password",
}
"""The variables that PostgreSQL's clients read by themselves, with their parts of a login."""
REDIS_LOGIN = "REDIS_AUTO_LOGIN"
"""The variable with the URL by which ood logs in for clients that send no password."""
FILE = f"file:{DATA}/site.db"
"""URL of the SQLite database of an app that lets a variable choose it."""


def default_url_variable(engine: str) -> str:
    """Return the conventional variable for a database's URL."""
    if engine in SQL:
        return "DATABASE_URL"
    return "MONGODB_URI" if engine == MONGODB else f"{engine.upper()}_URL"
