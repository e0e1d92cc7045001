"""Dumps a database for a snapshot, a backup or a move."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.atomic import unreserved_bytes
from ood.common.background import Background
from ood.common.clock import run_with_checks
from ood.common.progress import ProgressMeter, track_progress
from ood.databases.clients import server_identity
from ood.databases.dumps.output import DumpOutput, IDumpStreamingEngine
from ood.errors import OodError
from ood.interfaces.data import IDatabaseEngine, IDatabases, IMeasuringEngine, IStagingEngine
from ood.model.data.database_origins import DatabaseOrigin
from ood.model.data.dumps import DumpOptions
from ood.model.logins import Login
from ood.snapshots.copying.tree_copier import NoRoomError
from ood.snapshots.interruption import Interruption
from ood.snapshots.saved_app import SavedDatabase

SPACE_CHECK_SECONDS = 0.25
"""Interval between checks of free space during a dump, which writes a few hundred MB/s."""
ESTIMATE_SECONDS = 2.0
"""Time after which a dump is worth a query for its total size."""
STAGED_SHARE_MAX = 0.5
"""Share of the free space above which a database is streamed."""


@dataclass(frozen=True)
class DatabaseDumper:
    """Dumps a database for a snapshot or backup, while watching the free disk space."""

    databases: IDatabases
    clock: IReactorTime

    async def dump(
        self,
        login: Login,
        directory: Path,
        interrupt: Interruption,
        options: DumpOptions | None = None,
    ) -> SavedDatabase:
        """Dump a database into a new directory, but leave enough space on the disk for apps.

        :raises NoRoomError: the dump doesn't fit.
        """
        directory.mkdir(parents=True, mode=0o700)
        return await interrupt.run(self._dump, login, directory, options or DumpOptions())

    async def _dump(self, login: Login, directory: Path, options: DumpOptions) -> SavedDatabase:
        engine = self.databases.engine_of(login)
        counted = not IStagingEngine.providedBy(engine)  # others compare the content
        before = await engine.counts(login) if counted else {}
        omitted = await self._stage_or_stream(engine, login, directory / engine.file, options)
        after = await engine.counts(login) if counted else {}
        return SavedDatabase(
            engine=login.engine,
            name=login.database,
            rows={table: (count, after.get(table, 0)) for table, count in before.items()},
            external=login.stored() if login.external else None,
            server=await server_identity(engine, login) if login.external else "",
            omitted=tuple(omitted),
            managed=None if login.external else DatabaseOrigin.of(login),
        )

    async def _stage_or_stream(
        self, engine: IDatabaseEngine, login: Login, file: Path, options: DumpOptions
    ) -> Sequence[str]:
        """Dump to a file if there is room, or else stream the dump.

        A file is better, because a stream holds its locks for as long as the upload.
        """
        staged = DumpOutput(file, replace(options, sink=None))
        if options.sink is None or not IDumpStreamingEngine.providedBy(engine):
            return await self._write(engine, login, staged)
        if await database_bytes(engine, login) < _room(file) * STAGED_SHARE_MAX:
            try:
                return await self._write(engine, login, staged)
            except NoRoomError:  # a dump can be much larger than its database
                for path in file.parent.iterdir():
                    path.unlink()
        return await self._write(engine, login, DumpOutput(file, options))

    async def _write(
        self, engine: IDatabaseEngine, login: Login, output: DumpOutput
    ) -> Sequence[str]:
        def check_space() -> None:
            takes_space = output.options.sink is None or output.file.exists()
            if takes_space and _room(output.file) < 0:
                what = f"a dump of the database {login.database}"
                hint = "free some space, then try again"
                raise NoRoomError(f"there isn't enough disk space for {what}", hint, 0)

        check_space()
        work = self._run(engine, login, output)
        try:
            omitted = await run_with_checks(self.clock, SPACE_CHECK_SECONDS, check_space, work)
        except OodError:
            check_space()  # the disk may have filled up between two checks
            raise
        check_space()
        return omitted

    async def _run(
        self, engine: IDatabaseEngine, login: Login, output: DumpOutput
    ) -> Sequence[str]:
        async def estimate(meter: ProgressMeter) -> None:
            await deferLater(self.clock, ESTIMATE_SECONDS)
            meter.total_bytes = await database_bytes(engine, login)

        background = Background()
        with track_progress(f"dumping {engine.title}", poll=output.written) as meter:
            background.run("estimating the size of a dump", estimate(meter))
            try:
                if IDumpStreamingEngine.providedBy(engine):
                    return await IDumpStreamingEngine(engine).dump_into(login, output)
                return await engine.dump(login, output.file.parent) or ()
            finally:
                await background.stop()


def _room(file: Path) -> float:
    return unreserved_bytes(os.statvfs(file.parent))


async def database_bytes(engine: IDatabaseEngine, login: Login) -> int:
    """Return the bytes that a database takes in its server; 0 if unknown."""
    if IMeasuringEngine.providedBy(engine):
        with suppress(OodError):
            return await IMeasuringEngine(engine).size(login)
    return 0
