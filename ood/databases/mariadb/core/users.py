"""SQL that saves and recreates the user of a database that ood didn't create."""
# ruff: noqa: S608 - every name and text is quoted

from __future__ import annotations

from collections.abc import Iterable

from ood.databases.mariadb.core.sql import (
    HOSTS,
    accounts,
    grant_pattern,
    identifier,
    literal,
    password_hash,
)
from ood.model.logins import Login

Privilege = tuple[str, str]
"""A table, or an empty name for the whole database, and a privilege."""

IN_DATABASE = frozenset(
    {"SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "DROP", "REFERENCES", "INDEX", "ALTER"}
    | {"CREATE TEMPORARY TABLES", "LOCK TABLES", "EXECUTE", "CREATE VIEW", "SHOW VIEW"}
    | {"CREATE ROUTINE", "ALTER ROUTINE", "EVENT", "TRIGGER", "DELETE HISTORY"}
)
"""The privileges that reach no further than one database."""
OWN_PRIVILEGES = """\
SELECT CONCAT(HEX(name), ':', privilege_type) FROM (
    SELECT grantee, '' AS name, privilege_type FROM information_schema.user_privileges
    UNION SELECT grantee, '', privilege_type FROM information_schema.schema_privileges
        WHERE DATABASE() LIKE table_schema
    UNION SELECT grantee, table_name, privilege_type FROM information_schema.table_privileges
        WHERE table_schema = DATABASE()
) AS granted
WHERE REPLACE(grantee, CHAR(39), '') = CURRENT_USER() AND IFNULL(CURRENT_ROLE(), 'NONE') = 'NONE'
ORDER BY 1;
"""
"""Prints the session's privileges in its database; none if a role adds unknown ones."""


def parse_privileges(lines: Iterable[str]) -> list[Privilege]:
    found = (line.partition(":") for line in lines)
    return [
        (bytes.fromhex(table).decode(), name) for table, _, name in found if name in IN_DATABASE
    ]


def database_query(login: Login) -> str:
    """Return a query that prints a line if a login's database exists, in any case of letters."""
    name = literal(login.database.lower())
    return f"SELECT 1 FROM information_schema.schemata WHERE LOWER(schema_name) = {name};"


def namesakes_query(login: Login) -> str:
    """Return a query for the accounts with a login's name that have another host or password."""
    return (
        f"SELECT host FROM mysql.user WHERE user = {literal(login.user)} "
        f"AND NOT (host IN ({', '.join(map(literal, HOSTS))}) "
        f"AND authentication_string <=> {literal(password_hash(login.password))});"
    )


def set_privileges(login: Login, privileges: Iterable[Privilege]) -> str:
    """Return SQL that leaves a user only these privileges in its database."""
    user, pattern = literal(login.user), grant_pattern(login.database)
    statements = [
        f"DELETE FROM mysql.db WHERE user = {user} AND db = {literal(pattern)};",
        f"DELETE FROM mysql.tables_priv WHERE user = {user} AND db = {literal(login.database)};",
        "FLUSH PRIVILEGES;",
    ]
    for table, name in privileges:
        whole, part = identifier(pattern), identifier(login.database)
        target = f"{part}.{identifier(table)}" if table else f"{whole}.*"
        if name in IN_DATABASE:
            statements.append(f"GRANT {name} ON {target} TO {', '.join(accounts(login.user))};")
    return "\n".join(statements)
