"""SQL and option files for MariaDB."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from ood.model.logins import Login

NAME_LENGTH_MAX = 64
"""Longest name of a database."""
HOSTS = ("localhost", "127.0.0.1")
"""Host names of local connections, with and without name resolution."""

TAKEN = """\
SELECT schema_name FROM information_schema.schemata UNION SELECT user FROM mysql.user;
"""
CONTENTS = """\
SELECT CONCAT('DROP ', IF(table_type = 'VIEW', 'VIEW', 'TABLE'), ' `',
        REPLACE(table_name, '`', '``'), '`;')
    FROM information_schema.tables WHERE table_schema = DATABASE()
UNION ALL SELECT CONCAT('DROP ', routine_type, ' `', REPLACE(routine_name, '`', '``'), '`;')
    FROM information_schema.routines WHERE routine_schema = DATABASE()
UNION ALL SELECT CONCAT('DROP EVENT `', REPLACE(event_name, '`', '``'), '`;')
    FROM information_schema.events WHERE event_schema = DATABASE();
"""
"""A query that prints the statements to empty a database, one per line."""
WITHOUT_KEYS = "SET foreign_key_checks = 0;\n"

TABLES = """\
SELECT JSON_QUOTE(table_name) FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE' ORDER BY table_name;
"""

WITHOUT_OWNERS = (
    "/usr/bin/sed",
    "-E",
    r"/^(\/\*!5[0-9]{4}|CREATE) /s/DEFINER ?= ?`[^`]*`@`[^`]*`//g;/^(USE|CREATE DATABASE) /d",
)
"""Filters a dump: removes unknown users, and the database's previous name."""


def identifier(name: str) -> str:
    """Quote a name for SQL."""
    return "`" + name.replace("`", "``") + "`"


def verifier(password: str) -> str:
    """Return the server's hash of a password."""
    inner = hashlib.sha1(password.encode()).digest()  # noqa: S324 - its protocol
    return "*" + hashlib.sha1(inner).hexdigest().upper()  # noqa: S324


def creation(login: Login) -> str:
    """Return the statements that create a database and its user, without revealing the password."""
    name = identifier(login.database)
    pattern = name.replace("_", r"\_")  # it is a wildcard in grants
    users = [f"'{login.user}'@'{host}'" for host in HOSTS]
    authentication = f"IDENTIFIED VIA mysql_native_password USING '{verifier(login.password)}'"
    return "".join(
        (
            f"CREATE DATABASE {name} CHARACTER SET utf8mb4;\n",
            *(f"CREATE USER {user} {authentication};\n" for user in users),
            *(f"GRANT ALL PRIVILEGES ON {pattern}.* TO {user};\n" for user in users),
        )
    )


def removal(login: Login) -> str:
    users = ", ".join(f"'{login.user}'@'{host}'" for host in HOSTS)
    return f"DROP DATABASE IF EXISTS {identifier(login.database)};\nDROP USER IF EXISTS {users};\n"


def counts(tables: Iterable[str]) -> str:
    """Return a query that prints ``[table, rows]`` on each line."""
    queries = (
        f"SELECT JSON_ARRAY('{_text(table)}', COUNT(*)) FROM {identifier(table)};\n"  # noqa: S608 - quoted
        for table in tables
    )
    return "".join(("START TRANSACTION WITH CONSISTENT SNAPSHOT;\n", *queries))


def _text(value: str) -> str:
    return value.replace("\\", "\\\\").replace("'", "''")


def option_file(login: Login) -> str:
    """Return the content of a file with the password."""
    escaped = login.password.replace("\\", "\\\\").replace('"', '\\"')
    return f'[client]\npassword="{escaped}"\n'
