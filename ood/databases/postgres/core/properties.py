"""The properties of a PostgreSQL database that only a superuser can restore.

All of it is read from the catalogs and reaches the superuser as quoted names and values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from ood.databases.postgres.core.sql import identifier, literal

EVERYBODY = ""
"""In place of a role."""
LIST_SETTINGS = frozenset(
    {"search_path", "temp_tablespaces", "local_preload_libraries", "session_preload_libraries"}
)
"""Settings that are stored as lists of quoted names."""
_ELEMENT = re.compile(r'"((?:[^"]|"")*)"|([^,\s]+)')


class Locale(msgspec.Struct, frozen=True, kw_only=True):
    """The encoding and locale of a PostgreSQL database.

    :ivar provider: ``c`` for libc, ``i`` for ICU, ``b`` for built in.
    :ivar name: the locale of a provider other than libc.
    """

    encoding: str
    collate: str
    ctype: str
    provider: str = "c"
    name: str = ""


class Extension(msgspec.Struct, frozen=True):
    """A PostgreSQL extension, and the schema that it is installed in.

    :ivar of_site: whether the app's role owns the extension. Such an extension is recorded only if
        an administrator's extension depends on it.
    """

    name: str
    schema: str
    of_site: bool = False


class PrivilegeGrant(msgspec.Struct, frozen=True):
    """A privilege granted to a PostgreSQL role.

    :ivar role: empty for PUBLIC.
    :ivar target: an object of an extension, as SQL; empty for the database.
    """

    role: str
    privilege: str
    target: str = ""


class Publication(msgspec.Struct, frozen=True):
    """A PostgreSQL publication of all tables, for logical replication.

    :ivar publish: the published operations, such as ``insert,update``.
    :ivar via_root: the option ``publish_via_partition_root``.
    """

    name: str
    publish: str
    via_root: bool


class AdminObjects(msgspec.Struct, frozen=True, kw_only=True):
    """The extensions, grants and publications that an administrator added to a database."""

    extensions: tuple[Extension, ...] = ()
    grants: tuple[PrivilegeGrant, ...] = ()
    publications: tuple[Publication, ...] = ()


class DatabaseProperties(msgspec.Struct, frozen=True, kw_only=True):
    """The locale, settings, grants and other attributes of a PostgreSQL database.

    :ivar settings: the role and ``name=value`` of each setting in the database.
    :ivar role_settings: ``name=value`` of the app's role in all databases.
    :ivar slots: replication slots, which can't be carried over.
    """

    locale: Locale
    comment: str | None
    connection_limit: int
    settings: tuple[tuple[str, str], ...]
    role_settings: tuple[str, ...]
    grants: tuple[PrivilegeGrant, ...]
    slots: tuple[str, ...]


class SavedRole(msgspec.Struct, frozen=True, kw_only=True):
    """A role that had access to a database.

    :ivar verifier: the hash of its password; empty if it has none, or if that is unknown.
    :ivar groups: the database's other roles of which it is a member.
    """

    name: str
    can_log_in: bool = True
    verifier: str = ""
    groups: tuple[str, ...] = ()


class OriginalDatabase(msgspec.Struct, frozen=True, kw_only=True):
    """An external database as the superuser sees it.

    :ivar server: the identifier of its server.
    """

    owner: str
    users: tuple[SavedRole, ...]
    server: str = ""
    properties: DatabaseProperties | None = None
    additions: AdminObjects = AdminObjects()


class DumpMetadata(msgspec.Struct, frozen=True, kw_only=True):
    """Facts about a PostgreSQL database that are stored in a file beside its dump.

    :ivar role: the app's role when the dump was made.
    :ivar properties: None for an external database, whose administrator isn't this machine's.
    :ivar additions: the extensions, grants and publications that an administrator added.
    :ivar schemas: the search path that the app had in an external database.
    :ivar original: for recreating an external database that is on the server of ood's own ones.
    """

    role: str
    properties: DatabaseProperties | None = None
    additions: AdminObjects = AdminObjects()
    schemas: tuple[str, ...] = ()
    original: OriginalDatabase | None = None


SCHEMAS = "SELECT pg_catalog.to_json(pg_catalog.current_schemas(false));"
SEARCH_PATH = """\
SELECT jsonb_build_array(
    coalesce((SELECT setting FROM pg_db_role_setting, pg_database AS d, unnest(setconfig) AS setting
        WHERE (setdatabase, setrole, datname) = (d.oid, 0, current_database())
            AND starts_with(setting, 'search_path=')), 'search_path="$user", public'),
    EXISTS (SELECT FROM pg_namespace WHERE nspname = {schema}))
"""
"""A database's setting, and whether it has a schema."""

PROPERTIES = """\
SELECT jsonb_build_object(
    'locale', jsonb_build_object(
        'encoding', pg_encoding_to_char(encoding), 'collate', datcollate, 'ctype', datctype,
        'provider', coalesce(to_jsonb(d) ->> 'datlocprovider', 'c'),
        'name', coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale', '')),
    'comment', shobj_description(d.oid, 'pg_database'),
    'connection_limit', greatest(datconnlimit, -1),
    'settings', ARRAY(SELECT jsonb_build_array(coalesce(rolname, ''), unnest(setconfig))
        FROM pg_db_role_setting LEFT JOIN pg_roles ON oid = setrole WHERE setdatabase = d.oid),
    'role_settings', ARRAY(SELECT unnest(rolconfig) FROM pg_roles WHERE rolname = {role}),
    'grants', ARRAY(
        SELECT jsonb_build_object('role', coalesce(rolname, ''), 'privilege', privilege_type)
        FROM aclexplode(datacl) LEFT JOIN pg_roles ON oid = grantee WHERE grantee <> datdba),
    'slots', ARRAY(SELECT slot_name FROM pg_replication_slots WHERE datoid = d.oid))
FROM pg_database AS d WHERE datname = {database}
"""

ADDITIONS = """\
WITH RECURSIVE site AS (
    SELECT oid FROM pg_roles WHERE NOT rolsuper
        AND oid = (SELECT datdba FROM pg_database WHERE datname = current_database())
), needed(id, depth) AS (
    SELECT oid, 0 FROM pg_extension WHERE extname <> 'plpgsql' AND extowner NOT IN (TABLE site)
    UNION SELECT refobjid, depth + 1 FROM pg_depend JOIN needed ON objid = id
        WHERE classid = 'pg_extension'::regclass AND refclassid = classid
), members AS (
    SELECT classid, objid, kind, acl FROM pg_depend JOIN (
        SELECT tableoid, oid, 'TABLE', relacl FROM pg_class
        UNION ALL SELECT tableoid, oid, 'ROUTINE', proacl FROM pg_proc
        UNION ALL SELECT tableoid, oid, 'SCHEMA', nspacl FROM pg_namespace
        UNION ALL SELECT tableoid, oid, 'FOREIGN DATA WRAPPER', fdwacl FROM pg_foreign_data_wrapper
    ) AS objects(catalog, id, kind, acl) ON (catalog, id) = (classid, objid)
    WHERE deptype = 'e' AND refobjid IN (SELECT id FROM needed WHERE depth = 0)
        AND objid IN (SELECT objid FROM pg_shdepend WHERE deptype = 'a')
)
SELECT jsonb_build_object(
    'extensions', ARRAY(
        SELECT jsonb_build_object('name', extname, 'schema', nspname,
            'of_site', extowner IN (TABLE site))
        FROM (SELECT id, max(depth) AS depth FROM needed GROUP BY id) AS deepest
        JOIN pg_extension ON pg_extension.oid = id
        JOIN pg_namespace ON pg_namespace.oid = extnamespace ORDER BY depth DESC, id),
    'grants', ARRAY(
        SELECT jsonb_build_object('role', rolname, 'privilege', privilege_type,
            'target', kind || ' ' || (pg_identify_object(classid, objid, 0)).identity)
        FROM members, aclexplode(acl) JOIN pg_roles ON oid = grantee WHERE NOT rolsuper),
    'publications', ARRAY(
        SELECT jsonb_build_object('name', pubname, 'via_root', pubviaroot, 'publish',
            concat_ws(',', CASE WHEN pubinsert THEN 'insert' END,
                CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END,
                CASE WHEN pubtruncate THEN 'truncate' END))
        FROM pg_publication WHERE puballtables))
"""

CONFIGURATION_TABLES = """\
SELECT format('{change}', CASE relkind WHEN 'S' THEN 'UPDATE' ELSE 'INSERT' END,
    oid::regclass, {role})
FROM pg_class WHERE oid IN (SELECT unnest(extconfig) FROM pg_extension
    WHERE pg_get_userbyid(extowner) <> {role}) \\gexec
"""


def set_extension_table_access(role: str, *, writable: bool) -> str:
    """Return SQL that grants or revokes write access to extensions' configuration tables.

    Dumps have rows for these tables.
    """
    change = "GRANT %s ON %s TO %I" if writable else "REVOKE %s ON %s FROM %I"
    return CONFIGURATION_TABLES.format(change=change, role=literal(role))


def locale_options(locale: Locale) -> str:
    """Return the options of CREATE DATABASE that select a locale."""
    provider = {"i": "icu", "b": "builtin"}.get(locale.provider)
    other = f" LOCALE_PROVIDER {provider} {provider}_LOCALE {literal(locale.name)}"
    return (
        f"ENCODING {literal(locale.encoding)} LC_COLLATE {literal(locale.collate)}"
        f" LC_CTYPE {literal(locale.ctype)}{other if provider else ''}"
    )


def merge_admin_objects(additions: Iterable[AdminObjects]) -> AdminObjects:
    """Merge sets of extensions, grants and publications; for a duplicate name, the first wins."""
    extensions: dict[str, Extension] = {}
    publications: dict[str, Publication] = {}
    grants: list[PrivilegeGrant] = []
    for added in additions:
        for extension in added.extensions:
            extensions.setdefault(extension.name, extension)
        for publication in added.publications:
            publications.setdefault(publication.name, publication)
        grants += added.grants
    return AdminObjects(
        extensions=tuple(extensions.values()),
        grants=tuple(grants),
        publications=tuple(publications.values()),
    )


def create_admin_objects(additions: AdminObjects, role: str) -> Iterator[str]:
    """Yield SQL that creates extensions and publications in a database that is still empty.

    :param role: the app's role, which owns any schemas that are created for the extensions.
    """
    owner = identifier(role)
    for extension in additions.extensions:
        schema = identifier(extension.schema)
        if not extension.schema.startswith("pg_"):
            yield f"CREATE SCHEMA IF NOT EXISTS {schema} AUTHORIZATION {owner};"
        create = f"CREATE EXTENSION IF NOT EXISTS {identifier(extension.name)} SCHEMA {schema};"
        yield f"SET ROLE {owner}; {create} SET ROLE NONE;" if extension.of_site else create
    for publication in additions.publications:
        yield (
            f"CREATE PUBLICATION {identifier(publication.name)} FOR ALL TABLES"
            f" WITH (publish = {literal(publication.publish)},"
            f" publish_via_partition_root = {publication.via_root});"
        )


def grant_statements(
    grants: Iterable[PrivilegeGrant], database: str, roles: Mapping[str, str]
) -> Iterator[str]:
    """Yield a GRANT statement for each privilege of a known role, or of PUBLIC.

    :param roles: maps the roles in ``grants`` to their names on this server; others are skipped.
    """
    for granted in grants:
        if granted.role == EVERYBODY or granted.role in roles:
            target = granted.target or f"DATABASE {identifier(database)}"
            role = identifier(roles[granted.role]) if granted.role else "PUBLIC"
            yield f"GRANT {granted.privilege} ON {target} TO {role};"


def set_setting(setting: str, *, role: str = EVERYBODY, database: str = "") -> str:
    """Return the ALTER statement that sets ``name=value`` for a role, a database or both."""
    name, _, value = setting.partition("=")
    values = [value]
    if name in LIST_SETTINGS:
        values = [bare or quoted.replace('""', '"') for quoted, bare in _ELEMENT.findall(value)]
    scope = [f"ROLE {identifier(role)}"] if role else []
    scope += [f"DATABASE {identifier(database)}"] if database else []
    listed = ", ".join(map(literal, values or [""]))
    return f"ALTER {' IN '.join(scope)} SET {identifier(name)} TO {listed};"
