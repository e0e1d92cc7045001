"""SQL and option files for MariaDB."""
# ruff: noqa: S608 - every name and text is quoted

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from ood.model.logins import Login

NAME_LENGTH_MAX = 64
"""Longest name of a database."""
MYSQL_USER_LENGTH_MAX = 32
"""Longest name of a user in MySQL."""
HOSTS = ("localhost", "127.0.0.1")
"""Host names of local connections, with and without name resolution."""

SIZE = """\
/*!80003 SET information_schema_stats_expiry = 0 */;
SELECT COALESCE(SUM(data_length + index_length), 0)
FROM information_schema.tables WHERE table_schema = DATABASE();
"""
IDENTITY = """\
SHOW VARIABLES WHERE Variable_name IN ('hostname', 'server_uid', 'server_uuid');
"""
TAKEN = """\
SELECT schema_name FROM information_schema.schemata UNION SELECT user FROM mysql.user;
"""
KNOWN_MODE = "SET sql_mode = 'NO_ENGINE_SUBSTITUTION';\n"
"""Makes quotes mean the same, whatever the server's ``sql_mode`` is."""
LAST_ZONE = "SELECT name FROM mysql.time_zone_name WHERE name IN ('Zulu', 'Etc/Zulu');\n"
"""Finds a zone near the end of the list, so that an interrupted load is repeated."""
SERVER = """\
SELECT @@version; SELECT @@max_allowed_packet; SELECT COLLATION(CONVERT('' USING utf8mb4));
SELECT * FROM information_schema.collation_character_set_applicability;
"""
PACKET_BYTES_MAX = 1 << 30
"""The largest value of ``max_allowed_packet``."""
PROBES = {
    "CREATE": "CREATE TABLE `ood$probe` LIKE `ood$missing`;",
    "DROP": "DROP TABLE IF EXISTS `ood$missing`;",
    "ALTER": "ALTER TABLE `ood$missing` DISABLE KEYS;",
    "INSERT": "INSERT INTO `ood$missing` VALUES (1);",
    "LOCK TABLES": "LOCK TABLES `ood$missing` WRITE;",
}
"""The privileges that every dump needs. The server checks them before it misses the table."""
TRIGGER_PROBE = "CREATE TRIGGER `ood$probe` BEFORE INSERT ON `ood$missing` FOR EACH ROW DO 1;"
"""Tells in the same way whether the binary log rules out triggers and functions."""
SPARE_CONNECTIONS = 100
"""Connections that remain for other apps and for ood when an app has all of its own."""
USUAL_CONNECTIONS = 151
"""The default of ``max_connections``."""
CONNECTION_ROOM = """\
SELECT COUNT(*) FROM information_schema.processlist WHERE user = SUBSTRING_INDEX(USER(), '@', 1);
SELECT @@max_user_connections;
SELECT @@max_connections;
SHOW GLOBAL STATUS LIKE 'Threads_connected';
"""
"""Prints the user's connections, its limit or 0, the server's limit, and all connections."""


def identifier(name: str) -> str:
    """Quote a name for SQL."""
    return "`" + name.replace("`", "``") + "`"


def literal(value: str) -> str:
    """Quote a text for SQL."""
    return "'" + value.replace("\\", "\\\\").replace("'", "''") + "'"


def auxiliary_name(login: Login, purpose: str, *, short: bool = False) -> str:
    """Return the name of a helper database or user that ood keeps for an app's database.

    The name contains ``$``, so it can't match an app's database or grants.

    :param purpose: the end of the name, such as ``new`` or ``dump``.
    :param short: whether to stay within ``MYSQL_USER_LENGTH_MAX``.
    """
    digest = hashlib.sha256(login.database.encode()).hexdigest()[:10]
    return f"ood${login.database[: 8 if short else 32]}${digest}${purpose}"


def password_hash(password: str) -> str:
    """Return the ``mysql_native_password`` hash of a password."""
    inner = hashlib.sha1(password.encode()).digest()  # noqa: S324 - its protocol
    return "*" + hashlib.sha1(inner).hexdigest().upper()  # noqa: S324


def accounts(user: str) -> list[str]:
    return [f"{literal(user)}@'{host}'" for host in HOSTS]


def grant_pattern(database: str) -> str:
    return database.replace("_", r"\_")  # it is a wildcard in grants


def _user(login: Login, privileges: str, *, is_mysql: bool) -> str:
    pattern, grantees = identifier(grant_pattern(login.database)), ", ".join(accounts(login.user))
    grant = f"GRANT {privileges} ON {pattern}.* TO {grantees};\n"
    return create_user(login, is_mysql=is_mysql) + grant


def create_user(login: Login, *, is_mysql: bool) -> str:
    """Return the statements that set up a user; the server's logs won't show the password."""
    authentication = f"IDENTIFIED VIA mysql_native_password USING '{password_hash(login.password)}'"
    if is_mysql:  # which masks it, and no longer has that plugin
        authentication = f"IDENTIFIED BY {literal(login.password)}"
    return "".join(
        f"CREATE USER IF NOT EXISTS {account} {authentication};\n"
        f"ALTER USER {account} {authentication};\n"
        for account in accounts(login.user)
    )


def create_database(login: Login, *, is_mysql: bool) -> str:
    """Return the statements that create a database and its user."""
    database = f"CREATE DATABASE {identifier(login.database)} CHARACTER SET utf8mb4;\n"
    return database + create_owner(login, is_mysql=is_mysql)


def create_owner(login: Login, *, is_mysql: bool) -> str:
    """Return the statements that set up a user with all privileges on a database."""
    return _user(login, "ALL PRIVILEGES", is_mysql=is_mysql)


def read_grants_query(login: Login, user: str) -> str:
    """Return a query for the statements, in hex, that let a user read what an app may elsewhere."""
    name, own = literal(login.user), literal(grant_pattern(login.database))
    database, table = (f"'`', REPLACE({column}, '`', '``'), '`'" for column in ("db", "table_name"))
    grantees = literal(" TO " + ", ".join(accounts(user)))
    return f"""\
SELECT HEX(CONCAT('GRANT SELECT ON ', target, {grantees})) FROM (
    SELECT CONCAT({database}, '.*') AS target FROM mysql.db
    WHERE user = {name} AND select_priv = 'Y' AND db NOT IN ({own}, {literal(login.database)})
    UNION SELECT CONCAT({database}, '.', {table}) FROM mysql.tables_priv
    WHERE user = {name} AND FIND_IN_SET('Select', table_priv) AND db != {literal(login.database)}
) AS granted;
"""


def create_dump_users(login: Login, of_routines: str, *, is_mysql: bool) -> str:
    """Return SQL that sets up the two users with which ood dumps a database.

    ``login.user`` reads tables and views. It has no privilege that the app lacks, because
    describing a view can run the app's functions.

    :param of_routines: the name of the user that reads stored routines. That privilege covers the
        routines of all apps, so this user sees no table or view.
    """
    privileges = "SELECT, SHOW VIEW, EXECUTE, TRIGGER, EVENT, LOCK TABLES, CREATE TEMPORARY TABLES"
    other = replace(login, user=of_routines)
    routines = "SHOW_ROUTINE ON *.*" if is_mysql else "SELECT ON mysql.proc"
    return (
        _user(login, privileges, is_mysql=is_mysql)
        + _user(other, "CREATE TEMPORARY TABLES", is_mysql=is_mysql)  # lets it connect
        + f"GRANT {routines} TO {', '.join(accounts(of_routines))};\n"
    )


def drop_databases(databases: Iterable[str], users: Iterable[str] = ()) -> str:
    """Return the statements that drop databases and users, if they exist."""
    return "".join(
        (
            "SET foreign_key_checks = 0;\n",
            *(f"DROP DATABASE IF EXISTS {identifier(name)};\n" for name in databases),
            *(f"DROP USER IF EXISTS {', '.join(accounts(user))};\n" for user in users),
        )
    )


def list_auxiliary_databases(login: Login) -> str:
    """Return a query that lists ood's helper databases for an app's database."""
    return (
        "SELECT schema_name FROM information_schema.schemata "
        f"WHERE LOCATE(BINARY {literal(auxiliary_name(login, ''))}, schema_name) = 1;\n"
    )


def kills_query(users: Sequence[str], database: str) -> str:
    """Return a query for the statements, in hex, that end the sessions of users and a database."""
    return f"""\
SELECT HEX(CONCAT('KILL CONNECTION ', id)) FROM information_schema.processlist
WHERE id != CONNECTION_ID()
    AND (BINARY db = {literal(database)} OR BINARY user IN ({", ".join(map(literal, users))}));
"""


def limit_connections(users: Iterable[str]) -> str:
    """Return SQL that caps each user's connections, and raises the server's global limit.

    Each user may open the configured ``max_connections``, but at least ``USUAL_CONNECTIONS``. The
    global limit becomes ``SPARE_CONNECTIONS`` higher than that until the server restarts, so that
    one app can't lock out the others. A user's existing limit below ``USUAL_CONNECTIONS`` is kept.
    """
    return f"""\
SELECT CAST(GREATEST({USUAL_CONNECTIONS},
        @@max_connections + 0.0 - IF(global_value_origin = 'SQL', {SPARE_CONNECTIONS}, 0))
        AS SIGNED)
    INTO @allowed FROM information_schema.system_variables WHERE variable_name = 'MAX_CONNECTIONS';
SET GLOBAL max_connections = @allowed + {SPARE_CONNECTIONS};
DELIMITER //
FOR account IN (
    SELECT user, host FROM mysql.user WHERE user IN ({", ".join(map(literal, users)) or "NULL"})
    AND max_user_connections NOT BETWEEN 1 AND {USUAL_CONNECTIONS - 1}
    AND max_user_connections != @allowed
) DO EXECUTE IMMEDIATE CONCAT('ALTER USER ', QUOTE(account.user), '@', QUOTE(account.host),
    ' WITH MAX_USER_CONNECTIONS ', @allowed);
END FOR//
"""


def count_rows(tables: Iterable[str], limit: int | None = None) -> str:
    """Return a query that prints the number of rows of each table.

    :param limit: the count at which to stop; None counts all rows, in one transaction.
    """
    if limit is not None:
        return "".join(
            f"SELECT COUNT(*) FROM (SELECT 1 FROM {identifier(table)} LIMIT {limit:d}) AS head;\n"
            for table in tables
        )
    queries = (f"SELECT COUNT(*) FROM {identifier(table)};\n" for table in tables)
    return "".join(("START TRANSACTION WITH CONSISTENT SNAPSHOT;\n", *queries))


def option_file(login: Login) -> str:
    """Return the content of a MariaDB client option file with the login's password."""
    escaped = login.password.replace("\\", "\\\\").replace('"', '\\"')
    return f'[client]\npassword="{escaped}"\n'
