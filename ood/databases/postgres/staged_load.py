"""Loads a dump into a new PostgreSQL database, and exchanges it with an app's by renaming both.

The names hold the state. A database is *loading* until it is complete, and then *staged*. One
transaction gives it the app's name, and makes the app's database *replaced*, which is dropped, or
*old*, which stays.

The settings of the app's role belong to the content, too. Those of the staged database wait in the
comment of ood's own role, where the switch leaves those of the old one.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TypeVar

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.databases.clients import DatabaseError, undo_on_failure
from ood.databases.postgres.core import properties, sql
from ood.databases.postgres.core.outline import DumpSummary
from ood.databases.postgres.core.properties import (
    AdminObjects,
    DatabaseProperties,
    DumpMetadata,
    Locale,
)
from ood.databases.postgres.core.sql import identifier, literal
from ood.databases.postgres.dumps import PostgresDump
from ood.databases.postgres.extensions import install_extensions
from ood.databases.postgres.server import SuperuserSession
from ood.databases.service import SCRATCH
from ood.model.data.snapshots import AdaptationRemark
from ood.model.logins import Login

T = TypeVar("T")

TEMPLATE = "template1"
"""Where an administrator creates the extensions for databases that don't exist yet."""
OLD_PREFIX = "ood-old-"
END_SESSIONS = """\
SELECT pg_terminate_backend(pid) FROM pg_stat_activity JOIN pg_database ON oid = datid
WHERE (oid, pg_database.datname) IN ({databases});
SELECT pg_sleep(0.05);
"""
"""Goes by id and name, so that it spares those who connect once the names have changed."""


class StagedLoad:
    """Loads a dump into a temporary PostgreSQL database, then swaps it with the live one."""

    def __init__(self, superuser: SuperuserSession, login: Login) -> None:
        self._superuser = superuser
        self._login = login
        self._loading, self._staged, self._replaced, self._old = (
            sql.auxiliary_name(purpose, login.database)
            for purpose in ("loading", "staged", "replaced", "old")
        )

    async def _existing(self) -> Mapping[str, str]:
        """Return the object ids of all databases by name."""
        query = "SELECT jsonb_object_agg(datname, oid::text) FROM pg_database"
        return await self._superuser.read(dict[str, str], query) or {}

    async def _drop(self, *names: str) -> None:
        await self._superuser.run("".join(map(sql.drop_database, names)))

    async def drop_all(self) -> None:
        old = [name for name in await self._existing() if name.startswith(f"{self._old}-")]
        await self._drop(self._loading, self._staged, self._replaced, *old, self._login.database)

    async def discard(self) -> None:
        await self._drop(self._loading, self._staged)

    async def describe(self) -> DumpMetadata:
        """Return the metadata of the live database, or of the last old one."""
        login, found = self._login, await self._properties()
        noted = await self._noted_settings() if login.database.startswith(OLD_PREFIX) else None
        if found is not None and noted is not None:
            found = replace(found, role_settings=noted)
        additions = await self._additions(login.database)
        return DumpMetadata(role=login.user, properties=found, additions=additions)

    async def _properties(self) -> DatabaseProperties | None:
        login = self._login
        names = {"role": literal(login.user), "database": literal(login.database)}
        return await self._superuser.read(DatabaseProperties, properties.PROPERTIES.format(**names))

    async def _additions(self, database: str) -> AdminObjects:
        return (
            await self._superuser.read(AdminObjects, properties.ADDITIONS, database)
            or AdminObjects()
        )

    async def stage(self, dump: PostgresDump) -> Sequence[str]:
        await self.discard()
        with suppress(DatabaseError):  # left by an interrupted switch, and in nobody's way yet
            await self._drop(self._replaced)
        summary = await dump.summary()
        async with undo_on_failure(self.discard, "can't clean up the temporary database"):
            return await self._fill(dump, summary)

    async def _fill(self, dump: PostgresDump, summary: DumpSummary) -> Sequence[str]:
        login, live = self._login, await self._properties()
        saved = dump.metadata.properties if dump.metadata else None
        wanted = saved or live
        additions = await self._wanted_additions(dump, summary)
        roles = await self._roles(dump.former_role(summary), live)
        grants = [grant for known in (saved, live) if known for grant in known.grants]
        granting = [
            *properties.grant_statements([*grants, *additions.grants], self._loading, roles)
        ]

        remarks = await self._create(_wanted_locale(saved, live, summary), live)
        preparation = (  # the app can't enter before the extensions' scripts have run
            "BEGIN;",
            sql.transfer_ownership(replace(login, database=self._loading)),
            *properties.create_admin_objects(additions, login.user),
            properties.set_extension_table_access(login.user, writable=True),
            *granting,
            "COMMIT;",
        )
        await self._superuser.run_with_extensions("\n".join(preparation), self._loading)
        if wanted is not None:
            remarks += await self._configure(wanted, roles)
        remarks += await self._postpone(saved)
        loader = replace(login, database=self._loading, user=sql.maintenance_role(login))
        remarks += await dump.load(summary, loader, self._superuser)
        await self._in_loading(
            properties.set_extension_table_access(login.user, writable=False),
            *granting,
            *await self._search_path(dump, summary),
            f"ALTER DATABASE {identifier(self._loading)}"
            f" CONNECTION LIMIT {wanted.connection_limit if wanted else -1};",
        )
        await self._rename([self._loading], _renaming(self._loading, self._staged))

        missing = {grant.role for grant in grants} - {*roles, properties.EVERYBODY}
        remarks += (AdaptationRemark(sql.missing_role_remark(role)) for role in sorted(missing))
        remarks += [
            f"the replication slot {slot} can't follow the new content: create it again"
            for slot in (live.slots if live else ())
        ]
        return list(dict.fromkeys(remarks))

    async def _search_path(self, dump: PostgresDump, summary: DumpSummary) -> list[str]:
        """Return SQL that lets the app find its tables in the schemas where the dump's role did."""
        former, schemas = (
            dump.former_role(summary),
            dump.metadata.schemas if dump.metadata else (),
        )
        if {*schemas} - {"public"}:
            setting = f"search_path={', '.join(map(identifier, schemas))}"
        else:
            query = properties.SEARCH_PATH.format(schema=literal(former))
            found = await self._superuser.read(tuple[str, bool], query, self._loading)
            if found is None or not found[1] or former == self._login.user:
                return []
            setting = found[0].replace('"$user"', identifier(former))
        return [properties.set_setting(setting, database=self._loading)]

    async def _in_loading(self, *statements: str) -> None:
        await self._superuser.run("\n".join(("BEGIN;", *statements, "COMMIT;")), self._loading)

    async def _refused(self, statements: Sequence[str], ending: str) -> set[int]:
        """Return the indexes of the statements that fail: another server may lack a setting."""
        if not statements:
            return set()
        return set(map(int, await self._superuser.run(sql.try_each(statements, ending))))

    async def _configure(self, wanted: DatabaseProperties, roles: Mapping[str, str]) -> list[str]:
        """Give the new database its comment and settings; return remarks."""
        if wanted.comment is not None:
            name = identifier(self._loading)
            await self._superuser.run(f"COMMENT ON DATABASE {name} IS {literal(wanted.comment)};")
        names = {properties.EVERYBODY: properties.EVERYBODY, **roles}
        settings = [(names[role], setting) for role, setting in wanted.settings if role in names]
        statements = [
            properties.set_setting(setting, role=role, database=self._loading)
            for role, setting in settings
        ]
        return [
            _left_out(settings[index][1]) for index in await self._refused(statements, "COMMIT")
        ]

    async def _postpone(self, saved: DatabaseProperties | None) -> list[str]:
        """Try the settings of the app's role, and note them for the switch; return remarks."""
        settings = saved.role_settings if saved else ()
        statements = [
            properties.set_setting(setting, role=self._login.user) for setting in settings
        ]
        refused = await self._refused(statements, "ROLLBACK")
        valid = [setting for index, setting in enumerate(settings) if index not in refused]
        note = "NULL" if saved is None else literal(json.dumps(valid))
        own = identifier(sql.maintenance_role(self._login))
        await self._superuser.run(f"COMMENT ON ROLE {own} IS {note};")
        return [_left_out(settings[index]) for index in refused]

    async def _create(self, wanted: Locale | None, live: DatabaseProperties | None) -> list[str]:
        """Create the database in the wanted locale, or else in the usual one; return remarks."""
        superuser = self._superuser
        for locale in filter(None, (wanted, live.locale if live else None)):
            with suppress(DatabaseError):  # the last attempt reports other causes
                await superuser.run(
                    sql.create_database(self._loading, properties.locale_options(locale))
                )
                if locale == wanted:
                    return []
                break
        else:
            await superuser.run(
                sql.create_database(self._loading, await superuser.default_locale())
            )
        if wanted is None:
            return []
        return [
            AdaptationRemark(
                f"this server lacks the locale {wanted.name or wanted.collate}, so text may be "
                "sorted differently; to add locales: sudo dpkg-reconfigure locales"
            )
        ]

    async def _wanted_additions(self, dump: PostgresDump, summary: DumpSummary) -> AdminObjects:
        """Return what the administrator has added, now or when ood made the dump.

        :raises OodError: an extension can't be installed.
        """
        found = [dump.metadata.additions] if dump.metadata else []
        with suppress(DatabaseError):  # it is damaged or gone
            found.append(await self._additions(self._origin(dump, summary)))
        if summary.extensions:
            offered = (await self._additions(TEMPLATE)).extensions
            needed = [extension for extension in offered if extension.name in summary.extensions]
            found.append(AdminObjects(extensions=tuple(needed)))
        additions = properties.merge_admin_objects(found)
        if additions.extensions:
            names = (extension.name for extension in additions.extensions)
            await install_extensions(names, await self._superuser.version())
        return additions

    def _origin(self, dump: PostgresDump, summary: DumpSummary) -> str:
        """Return the live database. A test stands in for a restore over the one in the dump."""
        is_test = self._login.database.startswith(SCRATCH.replace("-", "_"))
        unknown = is_test and dump.metadata is None and summary.database.isidentifier()
        return summary.database if unknown else self._login.database

    async def _roles(self, former: str, live: DatabaseProperties | None) -> Mapping[str, str]:
        """Return the present names of the roles that may get access.

        A role of the dump may share its name with another app's on this machine, which only counts
        if it has access already.
        """
        query = "SELECT jsonb_agg(rolname) FROM pg_roles"
        names = {*(await self._superuser.read(list[str], query) or ())}
        admitted = {self._login.user, *(grant.role for grant in (live.grants if live else ()))}
        app_roles = {name for name in names if sql.auxiliary_name(sql.OWN_ROLE, name) in names}
        return {name: name for name in names - (app_roles - admitted)} | {former: self._login.user}

    def _kept(self, existing: Mapping[str, str]) -> str:
        """Name the old database after its successor, so that a repeated switch finds it."""
        return f"{self._old}-{existing.get(self._staged) or existing.get(self._login.database)}"

    async def retained_name(self) -> str:
        existing = await self._existing()
        return self._kept(existing) if {self._staged, self._login.database} <= {*existing} else ""

    async def switch(self, *, keep_old: bool) -> str:
        live, existing = self._login.database, await self._existing()
        kept = self._kept(existing)
        if self._staged in existing:
            text = await self._role_settings() + _renaming(self._staged, live)
            if live in existing:
                aside = kept if keep_old or self._replaced in existing else self._replaced
                text = _renaming(live, aside) + text
            await self._rename([name for name in (live, self._staged) if name in existing], text)
        with suppress(DatabaseError):  # the switch is complete, and the next load tries again
            await self._drop(self._replaced)
        return kept if kept in await self._existing() else ""

    async def _noted_settings(self) -> tuple[str, ...] | None:
        own = literal(identifier(sql.maintenance_role(self._login)))
        query = f"SELECT shobj_description(to_regrole({own}), 'pg_authid')"
        return await self._superuser.read(tuple[str, ...], query)

    async def _role_settings(self) -> str:
        """Return the statements that exchange the role's settings with the noted ones."""
        settings = await self._noted_settings()
        if settings is None:
            return ""
        role, live = self._login.user, await self._properties()
        note = "NULL" if live is None else literal(json.dumps(live.role_settings))
        statements = (
            f"COMMENT ON ROLE {identifier(sql.maintenance_role(self._login))} IS {note};",
            f"ALTER ROLE {identifier(role)} RESET ALL;",
            *(properties.set_setting(setting, role=role) for setting in settings),
        )
        return "".join(f"{statement}\n" for statement in statements)

    async def _rename(self, names: Sequence[str], text: str) -> None:
        """Run a transaction that renames databases, and end their sessions while it waits for that.

        Its lock keeps new sessions out, so there is no state that a crash could leave behind.
        """
        existing = await self._existing()
        databases = ", ".join(f"({existing.get(name, 0)}, {literal(name)})" for name in names)
        ended: list[object] = []
        renaming = Deferred.fromCoroutine(self._superuser.run(f"BEGIN;\n{text}COMMIT;\n"))

        def note(result: T) -> T:
            ended.append(result)
            return result

        _ = renaming.addBoth(note)
        try:
            while not ended:
                await self._superuser.run(END_SESSIONS.format(databases=databases))
        except BaseException:
            _ = renaming.addErrback(lambda _: None)
            renaming.cancel()
            raise
        await renaming


def _left_out(setting: str) -> str:
    return f"this server refuses the setting {setting.partition('=')[0]}, so it was left out"


def _renaming(old: str, new: str) -> str:
    return f"ALTER DATABASE {identifier(old)} RENAME TO {identifier(new)};\n"


def _wanted_locale(
    saved: DatabaseProperties | None, live: DatabaseProperties | None, summary: DumpSummary
) -> Locale | None:
    """Choose the locale of the database that a dump is loaded into.

    A foreign dump doesn't change a database to an encoding with fewer characters.
    """
    if saved is not None:
        return saved.locale
    present = live.locale if live else None
    encodings = {"UTF8", present.encoding if present else ""}
    return summary.locale if summary.locale and summary.locale.encoding in encodings else present
