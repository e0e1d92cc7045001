"""Finds the data that a site's variables point to."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote

SCHEMES: Mapping[str, str] = {
    **dict.fromkeys(("postgres", "postgresql", "pg"), "postgres"),
    **dict.fromkeys(("mysql", "mysql2", "mariadb"), "mariadb"),
    **dict.fromkeys(("redis", "rediss", "valkey"), "redis"),
    **dict.fromkeys(("mongodb", "mongodb+srv"), "mongodb"),
    **{name: name for name in ("mssql", "sqlserver", "libsql", "couchdb", "neo4j", "clickhouse")},
}
"""Database engines by URL scheme."""
WORDS: Mapping[str, str] = {
    **dict.fromkeys(("PG", "PSQL", "POSTGRES", "POSTGRESQL", "POSTGRESDB"), "postgres"),
    **dict.fromkeys(("MYSQL", "MYSQLDB", "MARIADB"), "mariadb"),
    **dict.fromkeys(("REDIS", "VALKEY"), "redis"),
    **dict.fromkeys(("MONGO", "MONGODB"), "mongodb"),
    **dict.fromkeys(("DB", "DATABASE", "SQL", "TYPEORM"), ""),
}
"""Database engines by the word in a variable's name; empty for any."""
LOCAL_HOSTS = frozenset({"", "localhost", "127.0.0.1", "::1"})
SYSTEM_DIRECTORIES = (
    *("/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/share"),
    *("/etc/ssl/certs", "/dev", "/proc", "/sys", "/run", "/var/run", "/tmp", "/var/tmp"),  # noqa: S108
    *("/var/log", "/var/cache"),
)
"""Directories whose content belongs to packages, or isn't meant to last."""

_URL = re.compile(r"(?:jdbc:)?([a-z0-9+]+)://(?:.*@)?(\[[^]]*\]|[^:/?;]*)[^/?]*/?([^?]*)", re.I)
_HOST = re.compile(
    rf"(?:.*_)?({'|'.join(WORDS)})_?(?:_CONNECTION__)?(?:HOST|HOSTNAME|SERVER)", re.I
)
_PATH = re.compile(r"(?:--[\w-]+=)?(?:(?:file|sqlite3?):(?://)?)?(/[^?\0\n]*)(?:\?.*)?")


class Reference(NamedTuple):
    """A variable that leads to a database.

    :ivar engine: empty if unknown; so is ``database``.
    """

    variable: str
    engine: str
    host: str
    database: str

    def leads_to(self, engine: str, host: str, database: str) -> bool:
        same_host = self.host == host or {self.host, host} <= LOCAL_HOSTS
        return same_host and self.engine in {"", engine} and self.database in {"", database}


def references(env: Mapping[str, str]) -> Iterator[Reference]:
    """Yield the variables that name a database themselves, instead of by a placeholder."""
    for variable, value in env.items():
        url, named = _URL.match(value), _HOST.fullmatch(variable)
        if url is not None and url[1].lower() in SCHEMES and "{" not in url[2]:
            host = url[2].strip("[]").lower()
            yield Reference(variable, SCHEMES[url[1].lower()], host, unquote(url[3]))
        elif named is not None and value and "{" not in value:
            host = "" if value.startswith("/") else value.lower()  # a socket
            yield Reference(variable, WORDS[named[1].upper()], host, "")


def path_in(value: str) -> str:
    """Return the absolute path that a variable or an argument names; empty if there is none."""
    found = _PATH.fullmatch(value)
    return "" if found is None else found[1].rstrip("/")


def is_within(path: str, directory: str) -> bool:
    """Whether a normalized path is the directory, or below it."""
    return path == directory or path.startswith(f"{directory.rstrip('/')}/")


def is_system_path(path: str) -> bool:
    return any(is_within(path, directory) for directory in SYSTEM_DIRECTORIES)
