"""A PostgreSQL dump on disk, which a separate program reads."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec
from twisted.internet.defer import Deferred

from ood.data.clients import (
    CONNECT_SECONDS,
    LOCK_SECONDS,
    Clients,
    DatabaseError,
    UncertainError,
    account_of,
    client_user,
    open_dump,
)
from ood.data.core import postgres as sql
from ood.data.core.postgres_outline import Summary
from ood.data.core.postgres_properties import Companion
from ood.data.engines.postgres_loader import Load
from ood.data.engines.postgres_program import PROGRAM, Answer, Job
from ood.data.engines.postgres_server import Superuser, program
from ood.model.copies import Adaptation
from ood.model.logins import ClientProgram, Login
from ood.system.program_protocol import HelperProgramError
from ood.system.subprograms import ProgramCrashError

DUMP, COMPANION = "postgres.dump", "postgres.json"
KEEPALIVE_SECONDS = 60
"""Silence after which TCP probes a server, so that a load notices one that has vanished."""


def write_companion(directory: Path, companion: Companion) -> None:
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    with open(os.open(directory / COMPANION, flags, 0o600), "wb") as file:
        file.write(msgspec.json.encode(companion))


class Dump:
    """:param login: of the site that it is read for.
    :ivar companion: None unless ood has written the dump, and is new enough.
    """

    def __init__(self, clients: Clients, login: Login, directory: Path) -> None:
        self._clients = clients
        self._login = login
        self._path = directory / DUMP
        self.companion = None
        if (path := directory / COMPANION).exists():
            try:
                self.companion = msgspec.json.decode(path.read_bytes(), type=Companion)  # noqa: TID251 - ood's own record
            except (OSError, msgspec.MsgspecError) as error:
                raise DatabaseError(f"the dump's {COMPANION} is damaged: {error}") from None

    async def summary(self) -> Summary:
        """Read the whole dump without a server.

        :raises DatabaseError: it isn't the whole dump of one database.
        """
        summary = (await self._read(Job(restore=program("pg_restore")))).summary
        assert summary is not None
        return summary

    def former_role(self, summary: Summary) -> str:
        """Return the role in the dump whose place the site's role takes."""
        if self.companion is not None:
            return self.companion.role
        known = self._login.user in summary.owners or not summary.owners
        return self._login.user if known else summary.owners[0]

    async def load(
        self, summary: Summary, target: Login, superuser: Superuser | None = None
    ) -> Sequence[str]:
        """Run the dump; return remarks.

        :param superuser: has prepared ``target`` as a new database; None: it is the live one.
        """
        load = Load(
            connection=sql.connection(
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
            has_properties=bool(superuser and self.companion and self.companion.properties),
            administrator="psql" if superuser is None else superuser.command,
        )
        answer = await self._read(Job(restore=program("pg_restore"), load=load))
        return [*map(Adaptation, answer.adaptations), *answer.omissions]

    async def digest(self) -> Mapping[str, str]:
        return (await self._read(self._digest_job())).digest

    async def digest_of(
        self, dumping: ClientProgram, superuser: Superuser | None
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

    def _digest_job(self) -> Job:
        return Job(restore=program("pg_restore"), digest=True, zoned=self.companion is not None)

    async def _read(self, job: Job) -> Answer:
        with open_dump(self._path, "loading the dump" if job.load else "checking the dump") as dump:
            return await self._run(job, dump.fileno())

    async def _run(self, job: Job, stdin: int) -> Answer:
        account = account_of(client_user(self._login))
        try:
            return await self._clients.call(PROGRAM, job, account, stdin=stdin)
        except HelperProgramError as error:
            if isinstance(error, ProgramCrashError) and job.load and job.load.in_place:
                raise UncertainError(f"the load was interrupted: {error.message}") from None
            raise DatabaseError(error.message, error.hint) from None
