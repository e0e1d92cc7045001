"""SQL, connection strings and password verifiers for PostgreSQL."""

from __future__ import annotations

import hashlib
import hmac
from base64 import b64encode
from collections.abc import Collection, Iterator, Mapping
from urllib.parse import parse_qsl

from ood.model.logins import Login

NAME_BYTES_MAX = 63
"""Longest name in PostgreSQL."""
PARAMETERS = frozenset({"sslmode", "sslrootcert", "sslnegotiation", "channel_binding"})
"""Parameters in URLs that PostgreSQL's own programs support; Prisma and others have more."""
NO_VERIFY = "no-verify"
"""The Node driver's equivalent of ``sslmode=require``."""

TAKEN = """\
SELECT datname FROM pg_database UNION SELECT rolname FROM pg_roles;
"""

ENCODING = """\
SELECT pg_encoding_to_char(encoding) FROM pg_database WHERE datname = 'template1';
"""

GRANT_SCHEMA = """\
ALTER SCHEMA public OWNER TO {name};
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
"""
"""Gives the site's role its schema, which the administrator owns before PostgreSQL 15."""

_KEPT = """\
WITH RECURSIVE extensions(id) AS (
    SELECT oid FROM pg_extension WHERE extname <> 'plpgsql' AND NOT pg_has_role(extowner, 'USAGE')
    UNION SELECT refobjid FROM pg_depend JOIN extensions ON objid = id
        WHERE classid = 'pg_extension'::regclass AND refclassid = classid
), schemas(id) AS (
    SELECT extnamespace FROM pg_extension JOIN extensions ON oid = id
    UNION SELECT objid FROM pg_depend JOIN extensions ON refobjid = id
        WHERE classid = 'pg_namespace'::regclass AND refclassid = 'pg_extension'::regclass
)
"""
"""Extensions that an administrator has created, those that they need, and their schemas. A load
keeps them, because the site's role may be unable to create them again.
"""

KEPT_ENTRIES = f"""{_KEPT}\
SELECT 'COMMENT - EXTENSION ' || extname FROM pg_extension JOIN extensions ON oid = id
UNION ALL SELECT kind || nspname FROM pg_namespace JOIN schemas ON oid = id,
    unnest(ARRAY['SCHEMA - ', 'COMMENT - SCHEMA ']) AS kind
UNION ALL SELECT 'TABLE DATA ' || nspname || ' ' || relname
    FROM pg_extension JOIN extensions ON pg_extension.oid = id
    JOIN pg_class ON pg_class.oid = ANY(extconfig)
    JOIN pg_namespace ON pg_namespace.oid = relnamespace;
"""  # noqa: S608 - constants
"""Prints the entries of a dump that belong to those extensions, as pg_restore lists them."""

EMPTY = f"""\
BEGIN;
SET LOCAL lock_timeout = '{{seconds}}s';
SET client_min_messages = error;
DO $$
DECLARE one record; kept_extensions oid[]; kept_schemas oid[];
BEGIN
    {_KEPT} SELECT ARRAY(TABLE extensions), ARRAY(TABLE schemas) INTO kept_extensions, kept_schemas;
    FOR one IN SELECT nspname FROM pg_namespace WHERE oid <> ALL(kept_schemas)
        AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    LOOP
        EXECUTE format('DROP SCHEMA IF EXISTS %I CASCADE', one.nspname);
    END LOOP;
    FOR one IN SELECT classid, objid FROM pg_depend AS member
        WHERE refclassid = 'pg_namespace'::regclass AND refobjid = ANY(kept_schemas)
        AND deptype = 'n'
        AND NOT (classid = 'pg_extension'::regclass AND objid = ANY(kept_extensions))
        AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = member.classid
            AND objid = member.objid AND deptype IN ('e', 'i')
            AND (refclassid, refobjid) <> (classid, objid))
    LOOP
        CONTINUE WHEN NOT EXISTS (SELECT FROM pg_depend
            WHERE classid = one.classid AND objid = one.objid);
        EXECUTE (SELECT format('DROP %s %s CASCADE', replace(type, ' object', ''), identity)
            FROM pg_identify_object(one.classid, one.objid, 0));
    END LOOP;
    PERFORM lo_unlink(oid) FROM pg_largeobject_metadata;
    IF to_regnamespace('public') IS NULL THEN
        CREATE SCHEMA public;
    END IF;
END $$;
"""  # noqa: S608 - constants
"""Starts a transaction that replaces all content."""

WITHOUT_OWNERS = (
    "/usr/bin/awk",
    r"""
/^COPY .* FROM stdin;$/ { data = 1 }
/^\\\.$/ { data = 0 }
!data && /^(ALTER .* OWNER TO |GRANT |REVOKE |ALTER DEFAULT PRIVILEGES |BEGIN;|COMMIT;)/ { next }
!data && /^COMMENT ON EXTENSION .*';$/ { next }
{ print }
""",
)
"""Filters a dump in SQL: removes rights of unknown users."""

COUNTS = """\
BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
SET LOCAL lock_timeout = '{seconds}s';
SELECT format('SELECT json_build_array(%L, count(*)) FROM ONLY %I.%I',
    CASE nspname WHEN 'public' THEN relname ELSE nspname || '.' || relname END, nspname, relname)
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE relkind = 'r' AND relpersistence <> 't'
    AND nspname NOT LIKE 'pg\\_%' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = pg_class.oid AND deptype = 'e')
ORDER BY nspname, relname \\gexec
"""
"""Prints ``[table, rows]`` on each line, without tables of extensions."""
ITERATIONS = 4096
"""PostgreSQL's default; more would not protect random passwords any better."""


def identifier(name: str) -> str:
    """Quote a name for SQL."""
    return '"' + name.replace('"', '""') + '"'


def new_role(login: Login, verifier: str) -> str:
    """Return the statement that creates a user without revealing its password."""
    return f"CREATE ROLE {identifier(login.user)} LOGIN PASSWORD '{verifier}';\n"


def new_database(login: Login, encoding: str) -> str:
    """Return the statements that create a database that only its user can access.

    :param encoding: encoding of the server's locale, which is used if it can represent all
        characters.
    """
    name = identifier(login.database)
    locale = "" if encoding == "UTF8" else " LOCALE 'C.UTF-8'"
    owner = f"OWNER {identifier(login.user)} TEMPLATE template0 ENCODING 'UTF8'{locale}"
    return f"CREATE DATABASE {name} {owner};\nREVOKE ALL ON DATABASE {name} FROM PUBLIC;\n"


def grant_schema(login: Login) -> str:
    return GRANT_SCHEMA.replace("{name}", identifier(login.user))


def emptying(lock_seconds: int) -> str:
    return EMPTY.replace("{seconds}", str(lock_seconds))


def without_entries(listing: str, entries: Collection[str]) -> str:
    """Remove entries from a dump's table of contents, in which they follow three numbers."""
    starts = tuple(f"{entry} " for entry in entries)
    lines = (f"{line} \n" for line in listing.splitlines())
    return "".join(line for line in lines if not line.split(" ", 3)[-1].startswith(starts))


def counts(lock_seconds: int) -> str:
    return COUNTS.replace("{seconds}", str(lock_seconds))


def removal(login: Login) -> str:
    return (
        f"DROP DATABASE IF EXISTS {identifier(login.database)} WITH (FORCE);\n"
        f"DROP ROLE IF EXISTS {identifier(login.user)};\n"
    )


def connection(login: Login) -> str:
    """Return libpq's connection string without the password, for a command line."""
    values = {
        "host": login.host,
        "port": str(login.port),
        "dbname": login.database,
        "user": login.user,
        **dict(_parameters(login)),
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
    """Return PostgreSQL's SCRAM verifier of an ASCII password."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode("ascii"), salt, ITERATIONS)
    client = hmac.digest(salted, b"Client Key", "sha256")
    stored = hashlib.sha256(client).digest()
    server = hmac.digest(salted, b"Server Key", "sha256")
    keys = ":".join(b64encode(key).decode() for key in (stored, server))
    return f"SCRAM-SHA-256${ITERATIONS}:{b64encode(salt).decode()}${keys}"
