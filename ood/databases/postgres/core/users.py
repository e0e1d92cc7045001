"""The roles of a database that ood didn't create, with which another server can recreate it."""

from __future__ import annotations

import hmac
import re
from base64 import b64decode
from collections.abc import Container, Iterator

import msgspec
from msgspec.structs import replace

from ood.databases.postgres.core.properties import (
    EVERYBODY,
    DumpMetadata,
    OriginalDatabase,
    PrivilegeGrant,
    SavedRole,
)
from ood.databases.postgres.core.sql import identifier, literal, scram_verifier
from ood.model.logins import Login

RESTORED = "restored by ood"
"""Begins the comment of a recreated role; the identifier of its former server follows."""
_SALT = re.compile(r"SCRAM-SHA-256\$\d+:([A-Za-z0-9+/=]+)\$.*")

USERS = """\
WITH RECURSIVE here AS (
    SELECT oid, datdba FROM pg_database WHERE datname = current_database()
), owner AS (
    SELECT rolname FROM pg_roles, here
    WHERE rolname = {user} OR NOT rolsuper AND rolname !~ '^pg_'
        AND (pg_roles.oid = datdba OR pg_roles.oid IN (SELECT relowner FROM pg_class))
    ORDER BY rolsuper DESC, (SELECT count(*) FROM pg_class WHERE relowner = pg_roles.oid) DESC,
        pg_roles.oid = datdba DESC LIMIT 1
), admitted(id) AS (
    SELECT refobjid FROM pg_shdepend, here WHERE refclassid = 'pg_authid'::regclass
        AND (dbid = here.oid OR (classid, objid) = ('pg_database'::regclass, here.oid))
        AND refobjid NOT IN (SELECT oid FROM pg_roles WHERE rolname ~ '^pg_')
    UNION SELECT member FROM pg_auth_members JOIN admitted ON roleid = id
), users AS (
    SELECT * FROM pg_authid AS role WHERE rolname IN ({user}, (TABLE owner))
        OR oid IN (TABLE admitted) AND NOT rolsuper AND rolname !~ '^ood-' AND NOT {is_managed}
)
SELECT jsonb_build_object(
    'owner', (TABLE owner),
    'server', (SELECT system_identifier::text FROM pg_control_system()),
    'users', ARRAY(SELECT jsonb_build_object(
        'name', rolname, 'can_log_in', rolcanlogin, 'verifier', coalesce(rolpassword, ''),
        'groups', ARRAY(SELECT parent.rolname FROM pg_auth_members
            JOIN users AS parent ON parent.oid = roleid WHERE member = users.oid)) FROM users))
"""
_IS_MANAGED = """\
EXISTS (SELECT FROM pg_auth_members JOIN pg_roles AS own ON own.oid = member
    WHERE roleid = role.oid AND own.rolname ~ '^ood-for-')"""
PRESENT = f"""\
SELECT jsonb_object_agg(rolname, jsonb_build_object(
    'verifier', coalesce(rolpassword, ''), 'is_superuser', rolsuper, 'is_managed', {_IS_MANAGED},
    'comment', coalesce(shobj_description(oid, 'pg_authid'), '')))
FROM pg_authid AS role
"""  # noqa: S608 - constants


class PresentRole(msgspec.Struct, frozen=True, kw_only=True):
    """A role that the server has.

    :ivar is_managed: whether ood has a maintenance role for it.
    """

    verifier: str
    is_superuser: bool
    is_managed: bool
    comment: str


def users_query(login: Login) -> str:
    """Return the query for a database's :class:`OriginalDatabase`, to run in that database.

    The owner is the role that has most tables. A login that is a superuser takes that place, since
    it won't be one on another server.
    """
    return USERS.format(user=literal(login.user), is_managed=_IS_MANAGED)


def original_of(login: Login, metadata: DumpMetadata | None) -> OriginalDatabase:
    """Return what a dump records of its database; if nothing, the login is its only user."""
    if metadata is not None and metadata.original is not None:
        return metadata.original
    return OriginalDatabase(owner=login.user, users=(SavedRole(name=login.user),))


def is_same_role(
    role: SavedRole, present: PresentRole, login: Login, original: OriginalDatabase
) -> bool:
    """Whether an existing role is the saved one, and not somebody else's of the same name."""
    was_restored = present.comment.startswith(RESTORED)
    if present.is_superuser or (present.is_managed and not was_restored):
        return False
    has_saved_verifier = bool(role.verifier) and role.verifier == present.verifier
    if role.name == login.user:
        return has_saved_verifier or _accepts(present.verifier, login.password)
    return has_saved_verifier or present.comment == _comment(original)


def _accepts(verifier: str, password: str) -> bool:
    salt = _SALT.fullmatch(verifier)
    return salt is not None and hmac.compare_digest(
        verifier, scram_verifier(password, b64decode(salt[1]))
    )


def _comment(original: OriginalDatabase) -> str:
    return f"{RESTORED} {original.server}".strip()


def create_roles(
    original: OriginalDatabase, present: Container[str], login: Login, verifier: str
) -> Iterator[str]:
    """Yield the statements that create the missing roles, without any special attribute.

    :param verifier: that of the login's password, for when the saved one is missing or outdated.
    """
    for role in (role for role in original.users if role.name not in present):
        name, password = identifier(role.name), role.verifier
        if role.name == login.user and not _SALT.fullmatch(password):
            password = verifier
        access = "LOGIN" if role.can_log_in else "NOLOGIN"
        yield f"CREATE ROLE {name} {access} PASSWORD {literal(password) if password else 'NULL'};"
        yield f"COMMENT ON ROLE {name} IS {literal(_comment(original))};"
    for role in original.users:
        yield from (
            f"GRANT {identifier(group)} TO {identifier(role.name)};" for group in role.groups
        )


def as_owned(original: OriginalDatabase) -> DumpMetadata:
    """Return the metadata of a database that only its own users may enter."""
    assert original.properties is not None, "they are recorded with the users"
    grants = (
        *(grant for grant in original.properties.grants if grant.role != EVERYBODY),
        *(
            PrivilegeGrant(role.name, privilege)
            for role in original.users
            for privilege in ("CONNECT", "TEMPORARY")
        ),
    )
    properties = replace(original.properties, grants=grants)
    return DumpMetadata(role=original.owner, properties=properties, additions=original.additions)
