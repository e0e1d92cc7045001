"""The PostgreSQL servers for clones."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from zope.interface import implementer

from ood.databases.clients import ClientRunner
from ood.databases.postgres.core import sql
from ood.databases.postgres.core.properties import ADDITIONS, AdminObjects, create_admin_objects
from ood.databases.postgres.engine import PostgresEngine
from ood.databases.postgres.server import (
    ManagedPostgres,
    SuperuserSession,
    SystemPostgres,
    nearest_installed_version,
    program_path,
)
from ood.databases.postgres.staged_load import TEMPLATE
from ood.databases.shared_server import CloneServer
from ood.interfaces.data import IActivityEngine, ICloneEngine, ISharedEngine
from ood.model.logins import STANDBY_INSTANCE, Login, ServerProfile

FIRST_PORT = 15450
"""Far from the ports that Debian gives to further clusters."""
SMALL = {"shared_buffers": "32MB", "min_wal_size": "8MB", "max_wal_size": "256MB"}
LIBRARIES = "shared_preload_libraries"
COUNTERS = "pg_stat_statements"

SETTINGS = """\
SELECT jsonb_object_agg(lower(name), setting ORDER BY seqno) FROM pg_file_settings
WHERE applied AND lower(name) IN (
    SELECT lower(name) FROM pg_settings
    WHERE context = 'user' AND category ~ '^(Client Connection|Version and Platform)'
            AND name !~ 'tablespace'
        OR name IN ('shared_preload_libraries', 'max_connections', 'max_locks_per_transaction',
            'max_prepared_transactions'))
"""
"""The settings that decide what a statement does, or whether it works."""
LOCALE = "SELECT datcollate FROM pg_database WHERE datname = 'template1' AND encoding = 6;"
"""Finds nothing unless the encoding is UTF-8."""
ROLES = "SELECT jsonb_agg(rolname) FROM pg_roles WHERE rolname !~ '^pg_'"
STATEMENTS = """\
SELECT coalesce(sum(calls), 0) FROM public.pg_stat_statements WHERE userid = to_regrole({role})
    AND NOT starts_with(query, 'SELECT pg_catalog.current_setting(');
"""
"""Leaves out the check of a login, which is all that ood runs without its own role."""


class PostgresCloneServer(CloneServer, ManagedPostgres):
    """A small PostgreSQL server for the databases of clones, with production's settings."""

    usual_port = FIRST_PORT

    def init_command(self) -> tuple[str, ...]:
        profile, (_, *options) = self.profile, super().init_command()
        locale = [f"--locale={profile.locale}"] if profile.locale else []
        return (program_path("initdb", profile.version), *options, *locale, "--wal-segsize=4")

    def command(self) -> Sequence[str]:
        settings = {**self.profile.settings, **SMALL}
        settings[LIBRARIES] = ",".join(filter(None, (settings.get(LIBRARIES), COUNTERS)))
        return (*super().command(), *(f"--{name}={value}" for name, value in settings.items()))


@implementer(ICloneEngine)
class PostgresInstanceEngine(PostgresEngine):
    """The engine of a separate PostgreSQL instance that resembles production's."""

    _server: PostgresCloneServer

    async def set_up(self, profile: ServerProfile) -> None:
        await self._server.adopt(profile)
        superuser = await self._superuser()
        async with self._roles_lock:
            await superuser.run(profile.script, TEMPLATE)


@implementer(IActivityEngine)
class PostgresCloneEngine(PostgresInstanceEngine):
    """The PostgreSQL engine for the databases of clones."""

    async def set_up(self, profile: ServerProfile) -> None:
        await super().set_up(profile)
        superuser = await self._superuser()
        await superuser.run(f"CREATE EXTENSION IF NOT EXISTS {COUNTERS} SCHEMA public;")

    async def activity(self, login: Login) -> int:
        superuser = await self._prepare(login)
        own, role = (
            sql.identifier(sql.maintenance_role(login)),
            sql.literal(sql.identifier(login.user)),
        )
        async with self._roles_lock:
            (calls,) = await superuser.run(
                f"ALTER ROLE {own} SET {COUNTERS}.track = 'none';\n{STATEMENTS.format(role=role)}"
            )
        return int(calls)


@implementer(ISharedEngine)
class PostgresProductionEngine(PostgresEngine):
    """The PostgreSQL engine for production databases; it creates the engines for clones.

    :param for_clones: creates the server for clones, given its directory.
    :param for_standby: the same for an app with a standby.
    """

    def __init__(
        self,
        clients: ClientRunner,
        server: SystemPostgres | ManagedPostgres,
        for_clones: Callable[[Path], PostgresCloneServer],
        for_standby: Callable[[Path], PostgresCloneServer] | None = None,
    ) -> None:
        super().__init__(clients, server)
        self._for_clones = for_clones
        self._for_standby = for_standby or for_clones

    def instance(self, directory: Path) -> ICloneEngine:
        if directory.name.startswith(STANDBY_INSTANCE):
            return PostgresInstanceEngine(self._clients, self._for_standby(directory))
        return PostgresCloneEngine(self._clients, self._for_clones(directory))

    async def profile(self, original: Login | None) -> ServerProfile:
        ports = self._server.ports()
        port = original.port if original and original.port in ports else 0
        local = await self._superuser(port) if ports else None
        version = local_version = await local.version() if local else 0
        if original is not None and (original.external or not port):
            version = int((await self._query(original, sql.VERSION))[0])
        version = nearest_installed_version(version)
        if local is None or version != local_version:
            return ServerProfile(version=str(version))
        return ServerProfile(
            version=str(version),
            locale="".join(await local.run(LOCALE)),
            settings=await local.read(dict[str, str], SETTINGS) or {},
            script=await self._additions(local),
        )

    async def _additions(self, local: SuperuserSession) -> str:
        """Return statements for the administrator's extensions, and the roles that grants name."""
        roles = await local.read(set[str], ROLES) or set()
        pairs = [{role, sql.auxiliary_name(sql.OWN_ROLE, role)} for role in roles]
        by_hand = roles.difference(*(pair for pair in pairs if pair <= roles))
        offered = await local.read(AdminObjects, ADDITIONS, TEMPLATE) or AdminObjects()
        statements = (
            *(sql.create_role_if_missing(role, "NOLOGIN") for role in sorted(by_hand)),
            *create_admin_objects(AdminObjects(extensions=offered.extensions), self._server.role),
        )
        return "\n".join(statements)
