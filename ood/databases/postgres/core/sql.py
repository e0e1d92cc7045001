"""SQL, connection strings and password verifiers for PostgreSQL."""

from __future__ import annotations

import hashlib
import hmac
import unicodedata
from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import parse_qsl

from ood.model.logins import Login

NAME_BYTES_MAX = 63
"""Longest name in PostgreSQL."""
PARAMETERS = frozenset({"sslmode", "sslrootcert", "sslnegotiation", "channel_binding"})
"""Parameters in URLs that PostgreSQL's own programs support; Prisma and others have more."""
NO_VERIFY = "no-verify"
"""The Node driver's equivalent of ``sslmode=require``."""

RESERVED_ROLES = ("public", "none")
RESERVED_PREFIX = "pg_"
"""Names that PostgreSQL refuses for roles."""
OWN_ROLE = "for"
OWN_CONNECTIONS_MAX = 5
"""Limit for ood's work on one app: a dump, a load and a query may overlap."""
CONNECTIONS_PERCENT = 85
"""An app's share of the server's connections. Of the usual 100 it leaves enough for eight workers
with the usual pool of 10, and 15 for all others.
"""
SESSION = {
    "statement_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "default_transaction_read_only": "off",
    "client_encoding": "UTF8",
    "standard_conforming_strings": "on",
    "array_nulls": "on",
}
"""Settings of ood's sessions, whatever an app has set for its database."""
ADMINISTRATION = {
    **SESSION,
    "search_path": "pg_catalog",
    "role": "none",
    "client_min_messages": "error",
    "local_preload_libraries": "",
    "lock_timeout": "0",
}
"""Settings of the superuser's sessions, which must never find an app's functions."""

TAKEN = """\
SELECT datname FROM pg_database UNION SELECT rolname FROM pg_roles;
"""

DATABASES = "SELECT datname FROM pg_database;\n"

VERSION = "SELECT pg_catalog.current_setting('server_version_num')::int / 10000;\n"

LAYOUT = """\
SELECT encode(textsend(oid::regclass::text), 'hex') || ' ' || relfilenode || ' ' || ARRAY(
    SELECT attnum FROM pg_attribute WHERE attrelid = pg_class.oid AND NOT attisdropped ORDER BY 1
)::text FROM pg_class WHERE relkind = 'r' AND relpersistence != 't' AND oid >= 16384;
"""
"""Prints a line for each table, which changes when it is rewritten or gets other columns."""

ENCODING = """\
SELECT pg_encoding_to_char(encoding) FROM pg_database WHERE datname = 'template1';
"""

GRANT_SCHEMA = """\
ALTER SCHEMA public OWNER TO {name};
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
"""
"""Gives the app's role its schema, which the administrator owns before PostgreSQL 15."""

_BOOTSTRAP_ROLE = 10
"""The first superuser, which pg_shdepend doesn't record as an owner."""

_KEPT = """\
WITH RECURSIVE extensions(id) AS (
    SELECT oid FROM pg_extension WHERE extname <> 'plpgsql' AND NOT pg_has_role(extowner, 'USAGE')
    UNION SELECT refobjid FROM pg_depend JOIN extensions ON objid = id
        WHERE classid = 'pg_extension'::regclass AND refclassid = classid
), schemas(id) AS (
    SELECT extnamespace FROM pg_extension JOIN extensions ON oid = id
    UNION SELECT oid FROM pg_namespace WHERE NOT pg_has_role(nspowner, 'USAGE')
        AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    UNION SELECT objid FROM pg_depend JOIN extensions ON refobjid = id
        WHERE classid = 'pg_namespace'::regclass AND refclassid = 'pg_extension'::regclass
)
"""
"""Extensions that an administrator has created, those that they need, and the schemas of these or
of other roles. A load in place keeps them, because the app's role may be unable to create them.
"""

KEPT_TABLES = f"""{_KEPT}\
SELECT format('%I.%I', nspname, relname) FROM pg_extension JOIN extensions ON oid = id
    JOIN pg_class ON pg_class.oid = ANY(extconfig)
    JOIN pg_namespace ON pg_namespace.oid = relnamespace
"""  # noqa: S608 - constants
"""The tables of those extensions for which dumps have rows."""

_IN_KEPT = """\
SELECT classid, objid, refobjid FROM pg_depend AS member
    WHERE refclassid = 'pg_namespace'::regclass AND refobjid = ANY({schemas}) AND deptype = 'n'
    AND NOT (classid = 'pg_extension'::regclass AND objid = ANY({extensions}))
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = member.classid
        AND objid = member.objid AND deptype IN ('e', 'i')
        AND (refclassid, refobjid) <> (classid, objid))"""
"""The objects in those schemas, which a load in place drops one by one."""

EMPTY = f"""\
DO $$
DECLARE entry record; kept_extensions oid[]; kept_schemas oid[];
BEGIN
    {_KEPT} SELECT ARRAY(TABLE extensions), ARRAY(TABLE schemas) INTO kept_extensions, kept_schemas;
    FOR entry IN SELECT nspname FROM pg_namespace WHERE oid <> ALL(kept_schemas)
        AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    LOOP
        EXECUTE format('DROP SCHEMA IF EXISTS %I CASCADE', entry.nspname);
    END LOOP;
    FOR entry IN {_IN_KEPT.format(schemas="kept_schemas", extensions="kept_extensions")}
    LOOP
        CONTINUE WHEN NOT EXISTS (SELECT FROM pg_depend
            WHERE classid = entry.classid AND objid = entry.objid);
        EXECUTE (SELECT format('DROP %s %s CASCADE', replace(type, ' object', ''), identity)
            FROM pg_identify_object(entry.classid, entry.objid, 0));
    END LOOP;
    FOR entry IN SELECT pubname FROM pg_publication WHERE pg_has_role(pubowner, 'USAGE') LOOP
        EXECUTE format('DROP PUBLICATION %I', entry.pubname);
    END LOOP;
    IF to_regnamespace('public') IS NULL THEN
        CREATE SCHEMA public;
        GRANT USAGE ON SCHEMA public TO PUBLIC;  -- as initdb does; no dump has it
    END IF;
END $$
"""  # noqa: S608 - constants
"""Removes all content but large objects."""

LOAD_OBSTACLE = f"""{_KEPT}, members AS (
{_IN_KEPT.format(schemas="ARRAY(TABLE schemas)", extensions="ARRAY(TABLE extensions)")}
)
SELECT 'its server is a read-only replica' WHERE pg_is_in_recovery()
UNION ALL SELECT format('the role %I doesn''t own the %s %s', current_user, type, identity)
    FROM members JOIN pg_namespace ON pg_namespace.oid = refobjid,
        pg_identify_object(classid, objid, 0)
    WHERE NOT pg_has_role(nspowner, 'USAGE') AND NOT pg_has_role(coalesce((
        SELECT owner.refobjid FROM pg_shdepend AS owner JOIN pg_database ON pg_database.oid = dbid
        WHERE (owner.classid, owner.objid) = (members.classid, members.objid)
            AND datname = current_database() AND deptype = 'o'
    ), {_BOOTSTRAP_ROLE}), 'USAGE')
UNION ALL SELECT format('the role %I can''t create objects in the schema %s', current_user,
    refobjid::regnamespace) FROM members WHERE NOT has_schema_privilege(refobjid, 'CREATE')
UNION ALL SELECT format('the role %I can''t create the schema %I', current_user, nspname)
    FROM pg_namespace WHERE oid NOT IN (TABLE schemas)
    AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    AND NOT has_database_privilege(current_database(), 'CREATE')
LIMIT 1;
"""  # noqa: S608 - constants
"""Why the role couldn't run :data:`EMPTY` and create the content again; no row if it could."""

FULL_PATH = """\
SELECT set_config('search_path', string_agg(quote_ident(nspname), ',' ORDER BY nspname <> 'public'),
    false)
FROM pg_namespace WHERE nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
"""

LIMIT_CONNECTIONS = """\
SELECT format('ALTER ROLE %I CONNECTION LIMIT %s', rolname, greatest(usable * {percent} / 100,
    least((SELECT count(*) FROM pg_stat_activity WHERE usename = rolname), usable - {own})))
FROM pg_roles, (SELECT current_setting('max_connections')::int
    - current_setting('superuser_reserved_connections')::int AS usable) AS server
WHERE rolname = {role} AND rolconnlimit = -1 \\gexec
"""
"""Sets a limit unless there is one; an app that uses more at the moment keeps these if it can."""

FINGERPRINT = """\
SELECT pg_catalog.pg_postmaster_start_time(), pg_catalog.txid_current_snapshot(),
    pg_catalog.md5(pg_catalog.array_agg(last_value ORDER BY schemaname, sequencename)::text)
FROM pg_catalog.pg_sequences;
"""
"""The snapshot changes with each commit of a write in the whole server, even to an unlogged table.
Only sequences change outside transactions. Statistics wouldn't do: they lag, and can be lost.
"""
SIZE = "SELECT pg_catalog.pg_database_size(pg_catalog.current_database());\n"
IDENTITY = "SELECT system_identifier FROM pg_catalog.pg_control_system();\n"
CONNECTIONS = """\
SELECT count(*) FROM pg_stat_activity WHERE usename = {role} AND backend_type = 'client backend';
SELECT coalesce(max(greatest(rolconnlimit, 0)), 0) FROM pg_roles WHERE rolname = {role};
"""
CONNECTION_ROOM = """\
SELECT unnest(ARRAY[own, least(
    current_setting('max_connections')::int
        - current_setting('superuser_reserved_connections')::int - total,
    (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = {role}) - own,
    (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database()) - own)])
FROM (SELECT count(*) FILTER (WHERE usename = {role}) AS own, count(*) AS total
    FROM pg_stat_activity WHERE datid IS NOT NULL AND pid <> pg_backend_pid()) AS sessions;
"""
"""Prints a role's connections, and how many more it could open. Needs no privileges."""

COUNTS = """\
SELECT format($$SET LOCAL lock_timeout = '{seconds}s';
    SELECT json_build_array(%L, count(*)) FROM (SELECT FROM ONLY %I.%I LIMIT {limit}) AS head$$,
    CASE nspname WHEN 'public' THEN relname ELSE nspname || '.' || relname END, nspname, relname)
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE relkind = 'r' AND relpersistence <> 't'
    AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(pg_class.oid, 'SELECT')
    AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = pg_class.oid AND deptype = 'e')
ORDER BY nspname, relname \\gexec
"""
"""Prints ``[table, rows]`` on each line, without tables of extensions."""
COLUMN_TYPES = """\
SELECT json_build_array(CASE nspname WHEN 'public' THEN relname ELSE nspname || '.' || relname END,
    attname, format_type(atttypid, atttypmod))
FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid
    JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE relkind IN ('r', 'p', 'v', 'f') AND attnum > 0 AND NOT attisdropped
    AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema';
"""
"""Prints ``[table, column, type]`` on each line."""
ITERATIONS = 4096
"""PostgreSQL's default; more would not protect random passwords any better."""


def identifier(name: str) -> str:
    """Quote a name for SQL."""
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """Quote a string for SQL, whatever the session's settings are."""
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def auxiliary_name(purpose: str, name: str) -> str:
    """Return a name for a role or database of ood's own; apps' names never have its hyphens.

    No app's name has a hyphen, and the hash tells apart long names that begin alike.
    """
    return f"ood-{purpose}-{name[:28]}-{hashlib.sha256(name.encode()).hexdigest()[:10]}"


def maintenance_role(login: Login) -> str:
    """Return the name of the role with which ood works on an app's database.

    It has the app's privileges and password, but a connection limit of its own.
    """
    return auxiliary_name(OWN_ROLE, login.user)


def create_role(login: Login, verifier: str) -> str:
    """Return a psql script that creates a login's role unless it exists.

    :param verifier: the SCRAM hash of the password, which keeps the password out of the SQL.
    """
    return create_role_if_missing(login.user, f"LOGIN PASSWORD '{verifier}'")


def create_role_if_missing(role: str, options: str) -> str:
    """Return a psql script that creates a role unless it exists."""
    create = literal(f"CREATE ROLE {identifier(role)} {options}")
    return f"SELECT {create} WHERE to_regrole({literal(identifier(role))}) IS NULL \\gexec\n"


def prepare_roles(login: Login, verifier: str) -> str:
    """Return SQL that limits an app's connections and sets up ood's maintenance role.

    An existing limit is kept. The maintenance role acts as the app's, but has its own connections.

    :param verifier: the SCRAM hash of the maintenance role's password.
    """
    role, own = identifier(login.user), identifier(maintenance_role(login))
    options = f"LOGIN CONNECTION LIMIT {OWN_CONNECTIONS_MAX} PASSWORD '{verifier}'"
    limit = LIMIT_CONNECTIONS.format(
        role=literal(login.user), percent=CONNECTIONS_PERCENT, own=OWN_CONNECTIONS_MAX
    )
    return (
        f"BEGIN;\n{create_role_if_missing(maintenance_role(login), '')}"
        f"ALTER ROLE {own} {options};\n"
        f"GRANT {role} TO {own};\nALTER ROLE {own} SET role = {role};\n{limit}COMMIT;\n"
    )


def default_locale(encoding: str) -> str:
    """Return the locale options of CREATE DATABASE for a new UTF-8 database.

    :param encoding: the server's default encoding. If it is UTF-8, the server's locale is kept;
        otherwise ``C.UTF-8`` is used.
    """
    return "ENCODING 'UTF8'" if encoding == "UTF8" else "ENCODING 'UTF8' LOCALE 'C.UTF-8'"


def create_database(name: str, locale: str) -> str:
    """Return the statements that create a database that only the administrator can enter.

    :param locale: the encoding and locale options, as SQL.
    """
    name = identifier(name)
    return (
        f"CREATE DATABASE {name} TEMPLATE template0 ALLOW_CONNECTIONS false {locale};\n"
        f"REVOKE ALL ON DATABASE {name} FROM PUBLIC;\n"
        f"ALTER DATABASE {name} ALLOW_CONNECTIONS true;\n"
    )


def transfer_ownership(login: Login) -> str:
    """Return SQL that makes the app's role own a new database and its ``public`` schema.

    Run it in that database.
    """
    role = identifier(login.user)
    owner = f"ALTER DATABASE {identifier(login.database)} OWNER TO {role};\n"
    return GRANT_SCHEMA.format(name=role) + owner


def drop_database(name: str) -> str:
    """Return SQL that drops a database, even if the app has made it a template.

    Open connections to the database are terminated.
    """
    ordinary = literal(f"ALTER DATABASE {identifier(name)} IS_TEMPLATE false")
    return (
        f"SELECT {ordinary} FROM pg_database WHERE datname = {literal(name)} AND datistemplate"  # noqa: S608 - quoted
        f" \\gexec\nDROP DATABASE IF EXISTS {identifier(name)} WITH (FORCE);\n"
    )


def drop_roles(login: Login) -> str:
    """Return SQL that drops an app's role and ood's maintenance role for it.

    A role that has objects or privileges in another database is kept, but can no longer log in.
    """
    blocks = (
        f"BEGIN DROP ROLE IF EXISTS {role}; EXCEPTION WHEN dependent_objects_still_exist "
        f"THEN ALTER ROLE {role} NOLOGIN PASSWORD NULL; END"
        for role in map(identifier, (maintenance_role(login), login.user))
    )
    return "".join(f"DO {literal(block)};\n" for block in blocks)


def drop_maintenance_role(login: Login) -> str:
    return f"DROP ROLE IF EXISTS {identifier(maintenance_role(login))};\n"


def as_hex(query: str) -> str:
    """Wrap a query so that it prints its only value in hex, and thus on one line."""
    return f"SELECT encode(convert_to(({query})::text, 'UTF8'), 'hex');\n"


def try_each(statements: Iterable[str], ending: str) -> str:
    """Return a psql script that tries statements, and prints the indexes of failed ones.

    Each statement runs in a transaction of its own.

    :param ending: ``COMMIT``, or ``ROLLBACK`` for a dry run.
    """
    return "\\set ON_ERROR_STOP off\n" + "".join(
        f"BEGIN;\n{statement}\n\\if :ERROR\n\\echo {index}\n\\endif\n{ending};\n"
        for index, statement in enumerate(statements)
    )


def format_pgoptions(settings: Mapping[str, str]) -> str:
    """Return the value of ``PGOPTIONS``."""
    return " ".join(f"-c {name}={value}" for name, value in settings.items())


def load_session_statements(lock_seconds: int) -> Iterator[str]:
    """Yield the SET statements that prepare a session for loading a dump.

    Older servers lack some of these settings, so the caller has to tolerate that error.
    """
    newer = {"transaction_timeout": "0", "idle_session_timeout": "0"}
    waiting = {"lock_timeout": f"{lock_seconds}s", "client_connection_check_interval": "1s"}
    for name, value in {**SESSION, **newer, **waiting}.items():
        yield f"SET {name} = '{value}'"


def empty_database(lock_seconds: int) -> str:
    """Return a psql script that drops a database's content, including large objects.

    An administrator's extensions and other roles' schemas remain.

    :param lock_seconds: the timeout for each lock.
    """
    return f"""\
SET lock_timeout = '{lock_seconds}s';
{EMPTY};
SELECT format('SELECT lo_unlink(%s)', oid) FROM pg_largeobject_metadata
WHERE pg_has_role(lomowner, 'USAGE') \\gexec
"""  # noqa: S608 - constants


def truncate_large_object(number: int) -> str:
    """Return SQL that empties the large object with this OID."""
    writing = 0x20000
    return (
        "SELECT pg_catalog.lo_truncate(descriptor, 0), pg_catalog.lo_close(descriptor)"  # noqa: S608 - numbers
        f" FROM pg_catalog.lo_open({number}, {writing}) AS descriptor"
    )


def missing_role_remark(role: str) -> str:
    """Return the message for a role that a dump refers to, but the server lacks."""
    return (
        f"this server has no role {role}, so its privileges, policies and settings were left out;"
        f" to get them, run CREATE ROLE {identifier(role)} and load again"
    )


def count_rows(lock_seconds: int, limit: int | None = None) -> str:
    """Return a psql script that counts the rows of each table, up to ``limit``.

    With a limit, each table has its own transaction, which can't deadlock with a migration.
    """
    begin = "" if limit else "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;\n"
    return begin + COUNTS.format(seconds=lock_seconds, limit=limit or "ALL")


def connection_string(login: Login, **others: str) -> str:
    """Return libpq's connection string for a login, without the password.

    Keyword arguments add or override parameters, such as ``password``.
    """
    values = {
        "host": login.host,
        "port": str(login.port),
        "dbname": login.database,
        "user": login.user,
        **dict(_parameters(login)),
        **others,
    }
    return _words(values)


def _parameters(login: Login) -> Iterator[tuple[str, str]]:
    for key, value in parse_qsl(login.options):
        if key in PARAMETERS:
            yield key, "require" if value == NO_VERIFY else value


def _words(values: Mapping[str, str]) -> str:
    escaped = {
        key: value.replace("\\", "\\\\").replace("'", "\\'") for key, value in values.items()
    }
    return " ".join(f"{key}='{value}'" for key, value in escaped.items())


def password_file(login: Login) -> str:
    """Return the content of a ``PGPASSFILE`` for any server."""
    password = login.password.replace("\\", "\\\\").replace(":", "\\:")
    return f"*:*:*:*:{password}\n"


def scram_verifier(password: str, salt: bytes) -> str:
    """Return PostgreSQL's SCRAM verifier of a printable password."""
    prepared = unicodedata.normalize("NFKC", password).encode()
    salted = hashlib.pbkdf2_hmac("sha256", prepared, salt, ITERATIONS)
    client = hmac.digest(salted, b"Client Key", "sha256")
    stored = hashlib.sha256(client).digest()
    server = hmac.digest(salted, b"Server Key", "sha256")
    keys = ":".join(b64encode(key).decode() for key in (stored, server))
    return f"SCRAM-SHA-256${ITERATIONS}:{b64encode(salt).decode()}${keys}"
