"""Turns what an SSH client asks for into a command of the app."""

from __future__ import annotations

import os
import re
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from shlex import quote

from msgspec.structs import replace

from ood.api.commands.sshd import sftp_server, ssh_host
from ood.api.downloads import Downloads
from ood.common.descriptors import create_memfd
from ood.errors import ConflictError, NotFoundError
from ood.interfaces import IRunningCommands, LaunchCommand
from ood.interfaces.data import IDatabaseAdmin
from ood.model.apps.run_protocol import (
    KEY_COMMANDS,
    WHEN_IDLE,
    RunRequest,
    RunResult,
    SshLogin,
    as_shell,
    ssh_options,
)
from ood.model.logins import NO_FILES
from ood.net.command_socket import CommandClient

INCOMPLETE = 3
"""Exit status of a dump that lacks something, as on the command line."""
SHELL = ("/bin/bash", "--norc")
_SFTP = re.compile(r"(?:internal-sftp|/\S*/sftp-server)(?: .*)?")
_OOD = re.compile(r"""(?:sudo +)?ood((?: (?:[^;&|<>()$`\n'"\\]|'[^']*'|"[^"$`\\]*"|\\.)*)?)""")
"""One command of ood's, with nothing for a shell to do."""
_DATABASE = re.compile(r" +(?:database|db) +(shell|dump)(?: +([\w-]+))?")
OOD_FUNCTION = r"""() {
  case "$1 $2" in
    "restart "* | "log "* | "logs "* | "status "* | "database shell" | "database dump")
      local words terminal=
      printf -v words ' %q' "$@"
      words=ood$words
      [[ $words == *\\* ]] && words=${words@Q}
      [[ $2 == shell ]] && terminal=" -t"
      echo "ood: this works only on its own, not in a shell. On your own computer, run:"
      echo "  ssh$terminal $OOD_SSH $words";;
    *)
      echo "ood: $OOD_SSH_COMMANDS. Run them on your own computer, as in:"
      echo "  ssh $OOD_SSH ood restart";;
  esac >&2
  return 1
}"""
"""Replaces ``ood`` in bash. A working one would give the app, too, the key's access."""
SUDO_FUNCTION = '() { if [[ $1 == ood ]]; then "$@"; else command sudo "$@"; fi; }'


def ood_arguments(login: SshLogin) -> str | None:
    """Return what follows ``ood`` if the client has asked for one of its commands."""
    own = _OOD.fullmatch(os.fsdecode(login.command).strip())
    return own[1] if own else None


@dataclass(frozen=True)
class SshSession:
    """A session that has been admitted to an app.

    :ivar grants: those of its key at that time.
    :ivar user: the SSH account.
    """

    app: str
    grants: tuple[str, ...]
    user: str
    login: SshLogin
    client: CommandClient
    databases: IDatabaseAdmin
    downloads: Downloads

    @property
    def _command(self) -> str:
        return os.fsdecode(self.login.command)

    @property
    def uses_api(self) -> bool:
        """Whether it runs the ``ood`` command, which reaches all of its key's apps."""
        words = ood_arguments(self.login)
        return words is not None and not _DATABASE.fullmatch(words)

    def describe(self) -> str:
        """Return its line in the history. That never has the command, which may contain secrets."""
        if not self._command:
            return f"Open a shell as {self.app}"
        if _SFTP.fullmatch(self._command) or re.match(r"(rsync|scp) ", self._command):
            return f"Transfer files of {self.app}"
        if self.uses_api:
            return f"Use ood for {self.app}"
        if ood_arguments(self.login) is not None:
            return f"Use the database of {self.app}"
        return f"Run a command as {self.app}"

    async def run(
        self, commands: IRunningCommands, ood: AbstractContextManager[LaunchCommand]
    ) -> RunResult:
        """Run it as the app, or through ``ood``, which also works if the app can't start."""
        login, command, words = self.login, self._command, ood_arguments(self.login) or ""
        order = RunRequest(app=self.app, arguments=SHELL, env=login.env, terminal=login.terminal)
        if self.uses_api:
            with ood as launch:
                return await self.client.run(launch, replace(order, arguments=(words,)))
        launch = await commands.prepare(self.app)
        if wanted := _DATABASE.fullmatch(words):
            return await self._use_database(launch, order, wanted)
        order = replace(order, env={**order.env, **self._shell_functions()})
        if _SFTP.fullmatch(command):
            order = replace(order, arguments=(sftp_server(),), yields=WHEN_IDLE)
        elif command:
            order = replace(order, arguments=(*SHELL, "-c", "--", command))
        else:
            order = as_shell(order)
        return await self.client.run(launch, order)

    def _shell_functions(self) -> dict[str, str]:
        options = ssh_options(self.login.port, self.login.app and self.app)
        return {
            "BASH_FUNC_ood%%": OOD_FUNCTION,
            "BASH_FUNC_sudo%%": SUDO_FUNCTION,
            "OOD_SSH": f"{options} {self.user}@{ssh_host([self.app])}".lstrip(),
            "OOD_SSH_COMMANDS": KEY_COMMANDS,
        }

    async def _use_database(
        self, launch: LaunchCommand, order: RunRequest, wanted: re.Match[str]
    ) -> RunResult:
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
