"""Prepares a file that a user has brought for an engine."""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

from ood.common import userfiles
from ood.data.clients import Clients, DatabaseError, client_user
from ood.data.core.dumpfiles import AS_MONGODB_ARCHIVE, TITLES
from ood.errors import ConflictError, NotFoundError, OodError
from ood.model.logins import ClientProgram, Login
from ood.system import accounts
from ood.system.subprograms import separate
from ood.text.jsontext import parse_json

PROGRAM = "ood.data.unpackprogram"


class DumpUnpacker:
    """:param directory: on the disk that takes unpacked dumps. They have no name, so that nothing
    is left if ood is killed.
    """

    def __init__(self, clients: Clients, directory: Path) -> None:
        self._clients = clients
        self._directory = directory

    @asynccontextmanager
    async def unpacked(self, path: str, login: Login, name: str) -> AsyncIterator[Path]:
        """Provide a directory in which ``name`` is the plain dump that the file at ``path`` has.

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
        user = client_user(login)
        command = separate(PROGRAM, accounts.find(user and user.pw_name, None), login.engine)
        try:
            await self._clients.run(ClientProgram(arguments=command.argv), stdin=dump, stdout=plain)
        except DatabaseError as error:
            raise _explained(error) from None


def _open(path: str, engine: str) -> int:
    try:
        return userfiles.open_file(path)
    except OSError as error:
        hint = ""
        if userfiles.is_file(f"{path}/toc.dat"):
            hint = "run pg_restore --file dump.sql DIRECTORY, and load dump.sql"
        elif engine == "mongodb" and userfiles.is_directory(path):
            hint = f"ood loads archives; {AS_MONGODB_ARCHIVE}"
        raise NotFoundError(f"can't read {path}: {error.strerror}", hint) from None


def _explained(error: DatabaseError) -> OodError:
    """Return the problem that the program has reported, or ``error`` if it has died."""
    try:
        problem, hint = parse_json(error.stderr.rpartition("\n")[2].encode())
    except (OodError, ValueError, TypeError):
        return error
    return ConflictError(f"the file can't be loaded: {problem}", hint)
