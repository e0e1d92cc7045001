"""The server of one app's MongoDB, and the exchange of its data directory.

``key``        lets ood set up the server's users; no app gets it
``ready``      exists while the server's replica set and users are known to be set up
``trial/``     a second server, which a dump is being loaded into
``staged/``    its data, once that is complete
``previous/``  the replaced data; while ``staged`` exists too, a switch has begun
"""

from __future__ import annotations

import os
import platform
import secrets
import shutil
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from pwd import struct_passwd
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread

from ood.common.atomic import PRIVATE_MODE, sync_directory, write_file
from ood.common.system import SYSTEM_PATH
from ood.databases.clients import CONNECT_SECONDS, DatabaseError
from ood.databases.logins import LOOPBACK, PASSWORD_BYTES
from ood.databases.mongodb import core as settings
from ood.databases.server_process import DATA, ServerProcess, create_server_directory, unused_port
from ood.errors import MissingPackagesError
from ood.model.logins import Login

KEY, READY, TRIAL, STAGED, PREVIOUS = "key", "ready", "trial", "staged", "previous"
REPLACED = "replaced-{}"
"""Previous data that no dump has, by the time of the load that replaced it."""

SetUp = Callable[[Login, str], Awaitable[object]]
"""Sets up the server of a login, given its key."""


def program_path(name: str, title: str) -> str:
    """Return the path of one of MongoDB's programs.

    :param title: the program's name in the error message.
    :raises MissingPackagesError: it isn't installed.
    """
    found = shutil.which(name, path=SYSTEM_PATH)
    if found is not None:
        return found
    release: dict[str, str] = {}
    with suppress(OSError):
        release = platform.freedesktop_os_release()
    raise MissingPackagesError(
        title, (), settings.install_instructions(release, platform.machine())
    )


def mongod_path() -> str:
    return program_path("mongod", "MongoDB")


class MongodbServer:
    """The mongod process of one app, with its data directory.

    :param directory: holds the server's files; its name is the port number.
    :param user: returns the system user to run as; None means the service's.
    :param set_up: creates the replica set and the app's user, given a login and the server's key.
    :param options: further arguments of mongod.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        directory: Path,
        *,
        user: Callable[[], struct_passwd | None],
        set_up: SetUp,
        options: Sequence[str],
    ) -> None:
        self.directory = directory
        self._user, self._set_up = user, set_up
        self._run = partial(
            ServerProcess, reactor, clock, title="MongoDB", cause=settings.exit_cause, user=user
        )
        live = partial(self._command, int(directory.name), *settings.REPLICATION_OPTIONS, *options)
        self._process = self._run(directory, live)
        self._trial = self._run(directory / TRIAL, tuple)  # an earlier ood may have left one
        self._lock = DeferredLock()

    def _command(self, port: int, *options: str) -> Sequence[str]:
        key = (self.directory / KEY).absolute()
        place = (f"--dbpath={DATA}", f"--bind_ip={LOOPBACK}", f"--port={port}", f"--keyFile={key}")
        return (mongod_path(), *place, *settings.SETTINGS, *options)

    def create(self) -> None:
        user = self._user()
        create_server_directory(self.directory, user)
        key = secrets.token_hex(PASSWORD_BYTES).encode()
        write_file(self.directory / KEY, key, mode=PRIVATE_MODE)
        if user is not None:
            os.chown(self.directory / KEY, user.pw_uid, user.pw_gid)
        sync_directory(self.directory)
        sync_directory(self.directory.parent)

    def start(self) -> None:
        self._finish_switch()
        self._process.start()

    async def leave(self) -> None:
        await self._trial.end()
        await self._process.leave()

    async def end(self) -> None:
        await self._trial.end()
        await self._process.end()

    async def remove(self) -> None:
        async with self._lock:
            await self.end()
            await _remove(self.directory)

    async def ready(self, login: Login, *, set_password: bool = False, stays: bool = True) -> None:
        """Wait until an app can use the server.

        :param set_password: whether to set the login's password even if the server has been set up.
        :param stays: False if a failure removes the server.
        """
        async with self._lock:
            key = self.key()
            self._finish_switch()
            await self._process.ready(partial(_is_listening, login.port), stays=stays)
            if set_password or not (self.directory / READY).exists():
                await self._set_up(login, key)
                with suppress(OSError):  # the disk is full, and setting it up again does no harm
                    (self.directory / READY).touch()

    def key(self) -> str:
        try:
            return (self.directory / KEY).read_text("ascii")
        except FileNotFoundError:
            raise DatabaseError(f"there is no server for port {self.directory.name}") from None

    @asynccontextmanager
    async def staging(self, login: Login) -> AsyncIterator[Login]:
        """Provide an empty second server, whose data is staged if the block succeeds."""
        key, directory = self.key(), self.directory / TRIAL
        await self.unstage()
        await _remove(self.directory / PREVIOUS)
        trial = replace(login, port=unused_port())
        try:
            create_server_directory(directory, self._user())
            command = partial(self._command, trial.port, settings.WITHOUT_EXPIRY)
            self._trial = self._run(directory, command)
            await self._trial.ready(partial(_is_listening, trial.port), stays=False)
            await self._set_up(trial, key)
            yield trial
            await self._trial.end()
            (directory / DATA).rename(self.directory / STAGED)
            sync_directory(self.directory)
        finally:
            await self.discard_trial()

    async def discard_trial(self) -> None:
        await self._trial.end()
        await _remove(self.directory / TRIAL)

    async def unstage(self) -> None:
        await self.discard_trial()
        self._finish_switch()
        with suppress(FileNotFoundError):  # half of it must never count as staged
            (self.directory / STAGED).rename(self.directory / TRIAL)
            await _remove(self.directory / TRIAL)

    async def switch(self, login: Login, *, keep_old: bool) -> str:
        """Restart the server with the staged data; return where the previous data stays."""
        data, previous = self.directory / DATA, self.directory / PREVIOUS
        async with self._lock:
            if (self.directory / STAGED).exists() and not previous.exists():
                await self._process.end()
                if await _is_listening(login.port):
                    raise DatabaseError(
                        f"ood has lost track of the MongoDB on port {login.port}, and can't "
                        "restart it",
                        "stop that process",
                    )
                (self.directory / READY).unlink(missing_ok=True)
                data.mkdir(exist_ok=True)
                data.rename(previous)
                self._finish_switch()
        await self.ready(login)
        if not keep_old:
            await _remove(previous)
            return ""
        if previous.exists():
            previous.rename(self.directory / REPLACED.format(previous.stat().st_ctime_ns))
            sync_directory(self.directory)
        return str(max(self.directory.glob(REPLACED.format("*")), default=""))

    def _finish_switch(self) -> None:
        staged = self.directory / STAGED
        if staged.exists() and (self.directory / PREVIOUS).exists():
            staged.rename(self.directory / DATA)
            sync_directory(self.directory)


async def _remove(directory: Path) -> None:
    if directory.exists():
        await deferToThread(shutil.rmtree, directory)


async def _is_listening(port: int) -> bool:
    try:
        connection = await deferToThread(
            socket.create_connection, (LOOPBACK, port), CONNECT_SECONDS
        )
    except OSError:
        return False
    connection.close()
    return True
