"""Lets a PostgreSQL dump finish in the background, once its point in time is fixed.

A transaction snapshot isn't enough: a table that is truncated or rewritten before pg_dump has
locked it looks empty, and definitions and sequences are read as they are at the moment. But an
archive begins with its table of contents, so by its first byte pg_dump has all locks, and only rows
are left to read.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pwd import struct_passwd

from msgspec.structs import replace
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.task import deferLater

from ood.common.background import Background
from ood.databases.clients import ClientRunner
from ood.databases.dumps.output import DumpOutput
from ood.databases.dumps.retry import dump_until_schema_stable
from ood.databases.postgres.core import sql
from ood.databases.postgres.core.properties import DumpMetadata
from ood.errors import OodError
from ood.model.data.altered_tables import altered_tables
from ood.model.logins import ClientProgram

WAIT_SECONDS = 1.0
"""A dump that ends within this time is waited for, so that it can't block the new workers."""
OUTPUT_POLL_SECONDS = 0.05
LOCK_POLL_SECONDS = 1.0
"""Interval between checks for blocked queries; each one starts a client."""

UNLOCKED = """\
SELECT encode(textsend('schema ' || nspname), 'hex') || ' n' || oid FROM pg_namespace;
SELECT encode(textsend('table ' || relname), 'hex') || ' t' || oid || ' ' || relfilenode
FROM pg_class WHERE relkind = 'r' AND oid IN (SELECT unnest(extconfig) FROM pg_extension);
"""
"""Prints a layout of what pg_dump relies on without a lock: names of schemas, and extensions'
tables. The second word of a line identifies its object.
"""
BLOCKED = """\
SELECT waiting.pid FROM pg_catalog.pg_locks AS waiting, pg_catalog.pg_stat_activity AS dump
WHERE NOT waiting.granted AND dump.application_name = {name}
    AND dump.pid = ANY(pg_catalog.pg_blocking_pids(waiting.pid));
"""


class BackgroundDump:
    """A pg_dump run that can finish in the background once its point in time is fixed.

    :param dumper: the ``pg_dump --format=custom`` command, with its query for schema changes.
    :param describe: reads the properties of the database that a dump lacks.
    """

    def __init__(
        self,
        clients: ClientRunner,
        dumper: ClientProgram,
        user: struct_passwd | None,
        output: DumpOutput,
        describe: Callable[[], Awaitable[DumpMetadata]],
    ) -> None:
        assert dumper.layout is not None
        self._clients, self._user, self._output, self._describe = clients, user, output, describe
        self._name = f"pg_dump for ood {secrets.token_hex(4)}"
        self._dumper = replace(dumper, env={**dumper.env, "PGAPPNAME": self._name})
        self._psql = replace(dumper, arguments=dumper.layout.arguments)
        self._calls: list[IDelayedCall] = []
        self._tables: Sequence[str] = ()
        self._fixed: tuple[DumpMetadata, Sequence[str]] | None = None

    async def run(self) -> tuple[DumpMetadata, list[str]]:
        """Write the dump; return the properties that go with it, and what it may lack."""
        _, doubts = await dump_until_schema_stable(self._attempt, self._output.file, self._layout)
        if self._fixed is None:
            return await self._describe(), doubts
        (metadata, before), after = self._fixed, await self._query(UNLOCKED)
        # A DROP SCHEMA has waited for the locks on its tables.
        remaining = {line.split()[1] for line in after}
        altered = altered_tables((line for line in before if line.split()[1] in remaining), after)
        return metadata, [
            f"the {name} was altered during the dump, so its rows may be incomplete"
            for name in altered
        ]

    async def _layout(self) -> Sequence[str]:
        """Ignore changes after the fixed point: another attempt would dump the later data."""
        if self._fixed is None:
            self._tables = await self._query(sql.LAYOUT)
        return self._tables

    async def _attempt(self) -> None:
        watch = Background()
        if self._output.options.fixed is not None:
            watch.run("watching a dump", self._watch())
        try:
            await self._output.write(self._clients, self._dumper, self._user, streams=True)
        finally:
            for call in self._calls:
                if call.active():
                    call.cancel()
            await watch.stop()

    async def _watch(self) -> None:
        await deferLater(self._clients.clock, WAIT_SECONDS)
        while not self._output.written():
            await deferLater(self._clients.clock, OUTPUT_POLL_SECONDS)
        with suppress(OodError):  # then the dump is waited for
            unlocked = await self._query(UNLOCKED)
            if not altered_tables(self._tables, await self._query(sql.LAYOUT)):
                self._fixed = await self._describe(), unlocked
        if self._fixed is not None:
            self._notify(self._output.detach)
            if (blocking := self._output.options.blocking) is not None:
                await self._wait_until_blocking()
                self._notify(blocking)

    def _notify(self, callback: Callable[[], None]) -> None:
        """Call from the reactor: a callback may cancel the dump, and with it this coroutine."""
        self._calls.append(self._clients.clock.callLater(0, callback))

    async def _wait_until_blocking(self) -> None:
        while True:
            await deferLater(self._clients.clock, LOCK_POLL_SECONDS)
            with suppress(OodError):
                if await self._query(BLOCKED.format(name=sql.literal(self._name))):
                    return

    async def _query(self, text: str) -> Sequence[str]:
        return await self._clients.query(self._psql, text, self._user)
