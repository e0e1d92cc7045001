"""A PostgreSQL dump on disk, which a separate program reads."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec
from twisted.internet.defer import Deferred

from ood.databases.clients import (
    CONNECT_SECONDS,
    LOCK_SECONDS,
    ClientRunner,
    DatabaseError,
    InterruptedLoadError,
    account_of,
    client_user,
    open_dump,
)
from ood.databases.postgres.core import sql
from ood.databases.postgres.core.outline import DumpSummary
from ood.databases.postgres.core.properties import DumpMetadata
from ood.databases.postgres.dump_program import PROGRAM, DumpJob, DumpJobResult
from ood.databases.postgres.loader import LoadOptions
from ood.databases.postgres.server import SuperuserSession, program_path
from ood.model.data.snapshots import AdaptationRemark
from ood.model.logins import ClientProgram, Login
from ood.system.programs.calling import ProgramCrashError
from ood.system.programs.protocol import HelperProgramError

DUMP, METADATA = "postgres.dump", "postgres.json"
KEEPALIVE_SECONDS = 60
"""Silence after which TCP probes a server, so that a load notices one that has vanished."""


def write_metadata(directory: Path, metadata: DumpMetadata) -> None:
    """Write the metadata file beside a PostgreSQL dump."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    with open(os.open(directory / METADATA, flags, 0o600), "wb") as file:
        file.write(msgspec.json.encode(metadata))


class PostgresDump:
    """A PostgreSQL dump on disk, which can be checked, checksummed and loaded.

    :param login: the app's database; the dump is read as that app's system user.
    :ivar metadata: the facts stored beside the dump; None for dumps by other tools or an older ood.
    """

    def __init__(self, clients: ClientRunner, login: Login, directory: Path) -> None:
        self._clients = clients
        self._login = login
        self._path = directory / DUMP
        self.metadata = None
        if (path := directory / METADATA).exists():
            try:
                self.metadata = msgspec.json.decode(path.read_bytes(), type=DumpMetadata)  # noqa: TID251 - ood's own record
            except (OSError, msgspec.MsgspecError) as error:
                raise DatabaseError(f"the dump's {METADATA} is damaged: {error}") from None

    async def summary(self) -> DumpSummary:
        """Read the whole dump without a server.

        :raises DatabaseError: it isn't the whole dump of one database.
        """
        summary = (await self._read(DumpJob(restore=program_path("pg_restore")))).summary
        assert summary is not None
        return summary

    def former_role(self, summary: DumpSummary) -> str:
        """Return the role in the dump whose place the app's role takes."""
        if self.metadata is not None:
            return self.metadata.role
        known = self._login.user in summary.owners or not summary.owners
        return self._login.user if known else summary.owners[0]

    async def load(
        self, summary: DumpSummary, target: Login, superuser: SuperuserSession | None = None
    ) -> Sequence[str]:
        """Run the dump; return remarks.

        :param superuser: has prepared ``target`` as a new database; None: it is the live one.
        """
        load = LoadOptions(
            connection=sql.connection_string(
                target,
                password=target.password,
                connect_timeout=str(CONNECT_SECONDS),
                keepalives_idle=str(KEEPALIVE_SECONDS),
            ),
            summary=summary,
            former_role=self.former_role(summary),
            in_place=superuser is None,
            lock_seconds=LOCK_SECONDS,
            name=self._login.database,
            has_properties=bool(superuser and self.metadata and self.metadata.properties),
            administrator="psql" if superuser is None else superuser.command,
        )
        answer = await self._read(DumpJob(restore=program_path("pg_restore"), load=load))
        return [*map(AdaptationRemark, answer.adaptations), *answer.omissions]

    async def digest(self) -> Mapping[str, str]:
        return (await self._read(self._digest_job())).digest

    async def digest_of(
        self, dumping: ClientProgram, superuser: SuperuserSession | None
    ) -> Mapping[str, str]:
        """Return the digest, comparable to :meth:`digest`, of the SQL that a program prints."""
        user = client_user(self._login) if superuser is None else superuser.user
        reading, writing = os.pipe2(os.O_CLOEXEC)
        try:
            writer = Deferred.fromCoroutine(self._clients.run(dumping, user=user, stdout=writing))
            reader = Deferred.fromCoroutine(self._run(self._digest_job(), reading))
        finally:
            os.close(reading)
            os.close(writing)
        try:
            await writer
        except BaseException:
            _ = reader.addErrback(lambda _: None)  # it has only seen the output end early
            reader.cancel()
            raise
        return (await reader).digest

    def _digest_job(self) -> DumpJob:
        return DumpJob(
            restore=program_path("pg_restore"), digest=True, zoned=self.metadata is not None
        )

    async def _read(self, job: DumpJob) -> DumpJobResult:
        with open_dump(self._path, "loading the dump" if job.load else "checking the dump") as dump:
            return await self._run(job, dump.fileno())

    async def _run(self, job: DumpJob, stdin: int) -> DumpJobResult:
        account = account_of(client_user(self._login))
        try:
            return await self._clients.call(PROGRAM, job, account, stdin=stdin)
        except HelperProgramError as error:
            if isinstance(error, ProgramCrashError) and job.load and job.load.in_place:
                raise InterruptedLoadError(f"the load was interrupted: {error.message}") from None
            raise DatabaseError(error.message, error.hint) from None
