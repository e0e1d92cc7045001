"""Unpacks and checks a dump file that a user has supplied."""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

from ood.common import userfiles
from ood.databases.clients import ClientRunner, DatabaseError, account_of, client_user
from ood.databases.core.dump_formats import TITLES
from ood.errors import ConflictError, NotFoundError
from ood.model.logins import Login
from ood.system.programs.calling import ProgramCrashError
from ood.system.programs.protocol import HelperProgram, HelperProgramError

PROGRAM = HelperProgram("unpacking the dump", "ood.databases.unpack_program", str, type(None))


class DumpUnpacker:
    """Turns a user's dump, which may be compressed or archived, into a plain file.

    :param directory: for the unpacked files, which are unnamed so that nothing is left if ood is
        killed.
    """

    def __init__(self, clients: ClientRunner, directory: Path) -> None:
        self._clients = clients
        self._directory = directory

    @asynccontextmanager
    async def unpacked(self, path: str, login: Login, name: str) -> AsyncIterator[Path]:
        """Unpack the dump at ``path``; yield a temporary directory that has it as ``name``.

        :raises OodError: it is damaged, or isn't a dump for this database's engine.
        """
        with ExitStack() as stack:
            dump = _open(path, login.engine)
            stack.callback(os.close, dump)
            if login.engine in TITLES:
                plain = stack.enter_context(tempfile.TemporaryFile(dir=self._directory)).fileno()
                await self._unpack(dump, plain, login)
                dump = plain if os.fstat(plain).st_size else dump
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ood-load")))
            (directory / name).symlink_to(f"/proc/self/fd/{dump}")
            yield directory

    async def _unpack(self, dump: int, plain: int, login: Login) -> None:
        account = account_of(client_user(login))
        try:
            await self._clients.call(PROGRAM, login.engine, account, stdin=dump, stdout=plain)
        except ProgramCrashError as error:
            raise DatabaseError(error.message) from None
        except HelperProgramError as error:
            raise ConflictError(f"the file can't be loaded: {error.message}", error.hint) from None


def _open(path: str, engine: str) -> int:
    try:
        return userfiles.open_file(path)
    except OSError as error:
        hint = ""
        if userfiles.is_file(f"{path}/toc.dat"):
            hint = "run pg_restore --file dump.sql DIRECTORY, and load dump.sql"
        elif engine == "mongodb" and userfiles.is_directory(path):
            hint = "load the directory that mongodump wrote, or a tar archive of it"
        raise NotFoundError(f"can't read {path}: {error.strerror}", hint) from None
