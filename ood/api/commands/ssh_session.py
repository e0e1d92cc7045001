"""Turns what an SSH client asks for into a command of the app."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from functools import partial
from shlex import quote

from msgspec.structs import replace

from ood.api.commands.sshd import sftp_server
from ood.api.downloads import Downloads
from ood.common.descriptors import create_memfd
from ood.errors import ConflictError, NotFoundError
from ood.interfaces import LaunchCommand
from ood.interfaces.data import IDatabaseAdmin
from ood.model.apps.run_protocol import WHEN_IDLE, RunRequest, RunResult, SshLogin, as_shell
from ood.model.logins import NO_FILES
from ood.net.command_socket import CommandClient

INCOMPLETE = 3
"""Exit status of a dump that lacks something, as on the command line."""
SHELL = ("/bin/bash", "--norc")
_SFTP = re.compile(r"(?:internal-sftp|/\S*/sftp-server)(?: .*)?")
_OOD = re.compile(r"\s*(?:sudo +)?ood(?:\s+(.*))?", re.DOTALL)
_DATABASE = re.compile(r"database +(shell|dump)(?: +([\w-]+))?\s*")


@dataclass(frozen=True)
class SshSession:
    """A session that has been admitted to an app."""

    app: str
    login: SshLogin
    client: CommandClient
    databases: IDatabaseAdmin
    downloads: Downloads

    @property
    def _command(self) -> str:
        return os.fsdecode(self.login.command)

    def describe(self) -> str:
        """Return its line in the history. That never has the command, which may contain secrets."""
        if not self._command:
            return f"Open a shell as {self.app}"
        if _SFTP.fullmatch(self._command) or re.match(r"(rsync|scp) ", self._command):
            return f"Transfer files of {self.app}"
        if _OOD.fullmatch(self._command):
            return f"Use the database of {self.app}"
        return f"Run a command as {self.app}"

    async def run(self, launch: LaunchCommand) -> RunResult:
        login, command = self.login, self._command
        order = RunRequest(app=self.app, arguments=SHELL, env=login.env, terminal=login.terminal)
        if own := _OOD.fullmatch(command):
            return await self._use_database(launch, order, own[1] or "")
        if _SFTP.fullmatch(command):
            order = replace(order, arguments=(sftp_server(),), yields=WHEN_IDLE)
        elif command:
            order = replace(order, arguments=(*SHELL, "-c", "--", command))
        else:
            order = as_shell(order)
        return await self.client.run(launch, order)

    async def _use_database(
        self, launch: LaunchCommand, order: RunRequest, words: str
    ) -> RunResult:
        wanted = _DATABASE.fullmatch(words)
        if wanted is None:
            raise ConflictError(
                "an SSH key can't use that command of ood",
                "it can use only database shell and database dump, without an app's name",
            )
        engine = self._engine(wanted[2])
        if wanted[1] == "dump":
            return await self._dump(launch, order, engine)
        program = await self.databases.program(self.app, engine, dumps=False)
        overrides = {**dict.fromkeys(NO_FILES, os.devnull), **program.env}
        order = replace(order, arguments=program.arguments, overrides=overrides)
        with open(create_memfd(program.secret.encode()), "rb") as secret:
            os.fchmod(secret.fileno(), 0o600)
            return await self.client.run(launch, order, (*self.client.descriptors, secret.fileno()))

    def _engine(self, named: str | None) -> str:
        engines = [
            database.engine
            for database in self.databases.databases()
            if database.app == self.app and not database.replaced
        ]
        if named in engines or (named is None and len(engines) == 1):
            return named or engines[0]
        if not engines:
            raise NotFoundError(f"ood manages no database for {self.app}")
        raise ConflictError(f"add the engine of one of its databases: {', '.join(engines)}")

    async def _dump(self, launch: LaunchCommand, order: RunRequest, engine: str) -> RunResult:
        """Send a dump once it is complete and checked, as for the web interface."""
        if order.terminal:
            hint = f"leave out -t, and add: > {quote(self.app)}.dump"
            raise ConflictError("a terminal would corrupt the dump", hint)
        file, dump = await self.downloads.create(partial(self.databases.dump, self.app, engine))
        with file:
            streams = (file.fileno(), *self.client.descriptors[1:])
            result = await self.client.run(launch, replace(order, arguments=("/bin/cat",)), streams)
        if dump.gaps and result == RunResult():
            return RunResult(status=INCOMPLETE, error=f"not in the dump: {'; '.join(dump.gaps)}")
        return result
