"""Loads a dump beside a MariaDB database, and moves its tables into the database's place.

MariaDB can't rename a database. It can move tables and sequences between databases in one atomic
statement, but nothing else, so views, triggers, routines and events are created again afterwards.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import BinaryIO

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import DeferredLock
from twisted.internet.threads import deferToThread

from ood.common.atomic import replace_file, sync_directory
from ood.databases.clients import ClientRunner, DatabaseError, open_dump, undo_on_failure
from ood.databases.logins import new_password
from ood.databases.mariadb.core import catalog as objects
from ood.databases.mariadb.core import sql
from ood.databases.mariadb.core.catalog import DEFINITIONS, PENDING, PROGRAMS, STORED, Catalog
from ood.databases.mariadb.core.translation import EventPolicy
from ood.databases.mariadb.dumps import (
    FILE,
    UNCHECKED,
    DumpMetadata,
    MariadbSession,
    inspect_dump,
    run_dump_job,
)
from ood.databases.mariadb.server import AdminSession
from ood.model.logins import Login
from ood.system.services import has_mysql

PLAN = "plan.json"
PRIVATE_DIRECTORY = 0o700
SMALL_STATEMENT_BYTES = 2 << 20
"""Twice the size at which dumps start a new statement, and far below the server's usual limit."""


class StagedLoadRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored state of a dump that is loaded and waits to replace a live database.

    A dump of its views, triggers, routines and events is stored beside this record.

    :ivar charset: character set and collation of the database.
    :ivar defaults: SQL that restores the column defaults which use a sequence, after the switch.
    :ivar old: the database for the previous tables; it is chosen when the switch begins.
    :ivar damaged: previous tables that the server couldn't open.
    """

    charset: tuple[str, str]
    defaults: list[str]
    old: str = ""
    damaged: list[str] = []


_decode = msgspec.json.Decoder(StagedLoadRecord).decode  # noqa: TID251 - ood's own file


class StagedLoad:
    """Loads a dump into a temporary MariaDB database, then swaps it with the live one.

    :param login: the live database.
    :param directory: for the records of all staged loads.
    :param packets: the lock to hold while the server's global ``max_allowed_packet`` is raised for
        a dump with large statements.
    """

    def __init__(
        self,
        clients: ClientRunner,
        administrator: AdminSession,
        login: Login,
        directory: Path,
        packets: DeferredLock,
    ) -> None:
        self._clients = clients
        self._admin = administrator
        self._login = login
        self._name = sql.auxiliary_name(login, "new")
        self._user = sql.auxiliary_name(login, "new", short=has_mysql())
        self._directory = directory / login.database
        self._packets = packets

    async def stage(self, directory: Path) -> Sequence[str]:
        await self.discard()
        details = DumpMetadata.read(directory)
        login = self._new_login()
        session = MariadbSession(self._clients, login)
        with open_dump(directory / FILE) as dump:
            async with undo_on_failure(self.discard, "can't clean up the temporary database"):
                remarks = await self._load(session, login, dump, details)
                return [*details.remarks(), *remarks, *await self._prepare(session)]

    def _new_login(self) -> Login:
        return replace(self._login, database=self._name, user=self._user, password=new_password())

    async def _load(
        self, session: MariadbSession, login: Login, dump: BinaryIO, details: DumpMetadata
    ) -> Sequence[str]:
        found = await inspect_dump(self._clients, dump)
        await self._admin.run(sql.create_database(login, is_mysql=has_mysql()))
        await self._admin.copy_read_grants(self._login, login.user)
        live = Catalog(await self._admin.run(objects.charset_query(self._login.database)))
        charset = details.charset if all(details.charset) else live.charset
        first = [objects.alter_charset(self._name, charset)] if all(charset) else []
        first += [UNCHECKED] if all(details.charset) else []
        async with self._packets_of(found.longest_bytes):
            job = await session.load_job(
                found.names or [self._login.database.encode()], EventPolicy.SUSPEND
            )
            job = replace(
                job, first=first, optional_views=all(details.charset), spellings=details.spellings
            )
            return await session.load(dump, job, details)

    @asynccontextmanager
    async def _packets_of(self, size: int) -> AsyncIterator[None]:
        """Let new connections send statements of a size; the server has no limit for just one."""
        if size <= SMALL_STATEMENT_BYTES:
            yield
            return
        async with self._packets:
            (usual,) = await self._admin.run("SELECT @@max_allowed_packet;")
            try:
                await self._admin.run(f"SET GLOBAL max_allowed_packet = {sql.PACKET_BYTES_MAX};")
                yield
            finally:
                with suppress(DatabaseError):  # a server that has ended has forgotten it
                    await self._admin.run(f"SET GLOBAL max_allowed_packet = {usual};")

    async def _prepare(self, session: MariadbSession) -> Sequence[str]:
        """Record all that can't be moved, and remove it from the staged database."""
        self._directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True)
        details = await session.dump(self._directory, "--no-data", "--skip-lock-tables")
        with open_dump(self._directory / FILE) as programs:
            await deferToThread(os.fsync, programs.fileno())
        staged = await session.catalog()
        found = await session.query(objects.sequence_defaults_query(self._name))
        taking, giving = objects.drop_and_restore_defaults(found, self._name, self._login.database)
        marker = (
            f"CREATE TABLE IF NOT EXISTS {objects.qualified_name(self._name, PENDING)} (id int)"
        )
        await session.query(
            objects.join_statements(
                [*staged.drop_statements(self._name, *PROGRAMS), *taking, marker]
            )
        )
        self._write(StagedLoadRecord(charset=staged.charset, defaults=giving))
        sync_directory(self._directory.parent)
        return [
            f"the view {name} is left out, because it uses something that the dump doesn't have"
            for name in details.broken_views
        ]

    async def retained_name(self) -> str:
        """Return the database that will keep the old tables; empty if that would lose data.

        Only plain, sound tables move without a loss; a column's default may name a sequence.
        """
        live = await self._catalog(self._login.database)
        if live.of(*PROGRAMS, "SEQUENCE") or live.damaged_tables or not all(live.charset):
            return ""
        return await self._free_name()

    async def damaged_tables(self) -> Sequence[str]:
        try:
            return (await self._catalog(self._login.database)).damaged_tables
        finally:
            if self._read() is None:
                await self.discard()  # the user that has looked

    async def drop_own_tables(self, old: str) -> None:
        """Leave only the app's tables in the database to which a switch has moved them."""
        tables = (objects.qualified_name(old, table) for table in (PENDING, DEFINITIONS))
        await self._admin.run(f"DROP TABLE IF EXISTS {', '.join(tables)};")

    async def switch(self, events: EventPolicy, *, keep_old: bool) -> str:
        plan = self._read()
        if plan is None:
            kept = await self._kept() if keep_old else []
            return kept[-1] if kept else ""
        await self._admin.run(objects.acquire_lock(self._name))
        staged = await self._catalog(self._name)
        pending = PENDING in staged.names(*STORED)
        if not plan.old:
            if not pending:
                raise DatabaseError(f"the database {self._name} with the loaded dump is gone")
            plan = replace(plan, old=await self._free_name())
            self._write(plan)
        await self._admin.disconnect(self._login.user, database=self._login.database)
        if pending:
            live = await self._catalog(self._login.database)
            plan = replace(plan, damaged=sorted({*plan.damaged, *live.damaged_tables}))
            self._write(plan)
            await self._move_tables(staged, live, plan.old)
        await self._create_programs(plan, events)
        place = await self._place_of_old(plan) if keep_old else ""
        spent = [self._name] if keep_old else [self._name, plan.old]
        await self._admin.run(sql.drop_databases(spent, [self._user]))
        self._forget()
        return place

    async def _place_of_old(self, plan: StagedLoadRecord) -> str:
        moved = (await self._catalog(plan.old)).names(*STORED) if plan.damaged else []
        lost = ", ".join(table for table in plan.damaged if table not in moved)
        return (
            f"{plan.old}, but these tables were too damaged, and are lost: {lost}"
            if lost
            else plan.old
        )

    async def _move_tables(self, staged: Catalog, live: Catalog, old: str) -> None:
        name = self._login.database
        tables = [table for table in staged.names(*STORED) if table != PENDING]
        damaged = live.damaged_tables
        intact = [table for table in live.names(*STORED) if table not in damaged]
        statements = [
            objects.acquire_lock(self._name),
            f"TRUNCATE {objects.qualified_name(self._name, PENDING)}",  # fails if the move is done
            "SET foreign_key_checks = 0",
            f"CREATE DATABASE IF NOT EXISTS {sql.identifier(name)}",
            f"CREATE DATABASE IF NOT EXISTS {sql.identifier(old)} CHARACTER SET utf8mb4",
            objects.save_definitions(live, name, old, is_mysql=has_mysql()),
            *([objects.alter_charset(old, live.charset)] if all(live.charset) else []),
            *live.drop_statements(name, *PROGRAMS),
            *(objects.move_or_drop_table(table, name, old) for table in damaged),
            # InnoDB keeps the name of a table whose definition is lost.
            *(
                f"DROP TABLE IF EXISTS {objects.qualified_name(name, table)}"
                for table in sorted({*tables} - {*intact})
            ),
            objects.rename_tables(
                (intact, name, old),
                (tables, self._name, name),
                ([PENDING], self._name, old),
            ),
        ]
        await self._admin.run(objects.join_statements(statements))

    async def _create_programs(self, plan: StagedLoadRecord, events: EventPolicy) -> None:
        """Create views, triggers, routines and events, with the app's user as their definer."""
        name = self._login.database
        earlier = (await self._catalog(name)).drop_statements(name, *PROGRAMS)
        await self._admin.run(
            objects.join_statements([*earlier, objects.alter_charset(name, plan.charset)])
        )
        job = await MariadbSession(self._clients, self._login).load_job(
            [self._name.encode()], events
        )
        with open_dump(self._directory / FILE) as programs:
            await run_dump_job(
                self._clients, programs, replace(job, first=plan.defaults, only_programs=True)
            )

    async def unstage(self) -> None:
        plan = self._read()
        if plan is None or not plan.old:
            await self.discard()

    async def discard(self) -> None:
        """Remove the staged database; previous tables that a switch has put aside stay."""
        self._forget()
        await self._admin.disconnect(self._user, database=self._name)
        await self._admin.run(sql.drop_databases([self._name], [self._user]))

    async def _kept(self) -> list[str]:
        """Return the databases with previous tables, oldest first."""
        names = await self._admin.run(sql.list_auxiliary_databases(self._login))
        return sorted((name for name in names if name != self._name), key=lambda n: (len(n), n))

    async def _free_name(self) -> str:
        kept = await self._kept()
        last = int(kept[-1].rpartition("old")[2]) if kept else 0
        return sql.auxiliary_name(self._login, f"old{last + 1}")

    async def _catalog(self, database: str) -> Catalog:
        """Look at a database as the staging user, never as the administrator."""
        login = replace(self._new_login(), database=database)
        await self._admin.run(sql.create_owner(login, is_mysql=has_mysql()))
        outside = replace(login, database="information_schema")  # the database may be gone
        session = MariadbSession(self._clients, outside, self._admin.server_user)
        return Catalog(await session.query(objects.catalog_query(database)))

    def _read(self) -> StagedLoadRecord | None:
        try:
            return _decode((self._directory / PLAN).read_bytes())
        except FileNotFoundError:
            return None

    def _write(self, plan: StagedLoadRecord) -> None:
        replace_file(self._directory / PLAN, msgspec.json.encode(plan))

    def _forget(self) -> None:
        if self._directory.exists():
            (self._directory / PLAN).unlink(missing_ok=True)
            sync_directory(self._directory)
            shutil.rmtree(self._directory)
