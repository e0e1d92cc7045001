"""Base classes for engines with one server for all apps: the system's, or one that ood runs."""

from __future__ import annotations

import os
import pwd
import signal
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import Any, ClassVar, Generic, TypeVar

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common.atomic import replace_file
from ood.common.ports import first_port_to_try
from ood.databases.clients import ClientRunner, DatabaseError
from ood.databases.server_process import DATA, ServerProcess, create_server_directory, package_user
from ood.errors import UnavailableError
from ood.model.logins import ClientProgram, Login, ServerProfile
from ood.net.listen import port_is_free

PORT = "port"
"""File with the port, which exists once the data directory is complete."""
PROFILE = "profile.json"
PORT_ATTEMPTS = 3
"""Ports to try for a new server: another program may take one before the server listens."""


class SharedServer:
    """Base class for a database server that all apps share.

    These methods do nothing, which suits a server that systemd manages.
    """

    def start(self) -> None:
        """Start the server if it has data; return at once."""

    async def leave(self) -> None:
        """Leave the server running while ood is replaced."""

    async def end(self) -> None:
        """Stop the server."""


class ManagedServer(SharedServer, ABC):
    """A shared database server that ood runs itself, in its state directory.

    :param directory: directory of all its files.
    :param user: the system user to run as; None means the service's, which must not be root.
    """

    title: ClassVar[str]
    packages: ClassVar[tuple[str, ...]]
    usual_port: ClassVar[int]
    stop: ClassVar[signal.Signals] = signal.SIGTERM

    def __init__(
        self, reactor: Any, clock: IReactorTime, directory: Path, user: str | None = None
    ) -> None:
        self._clients = ClientRunner(reactor)
        self._user = user
        self.directory = directory
        self.data = directory / DATA
        self.role = user or pwd.getpwuid(os.geteuid()).pw_name
        self._server = ServerProcess(
            reactor,
            clock,
            directory,
            self.command,
            title=self.title,
            user=lambda: self.user,
            stop=self.stop,
        )

    @property
    def user(self) -> pwd.struct_passwd | None:
        return None if self._user is None else package_user(self._user, self.title, self.packages)

    @property
    def port(self) -> int:
        return int((self.directory / PORT).read_text("ascii"))

    def exists(self) -> bool:
        return (self.directory / PORT).exists()

    def start(self) -> None:
        if self.exists():
            self._server.start()

    async def leave(self) -> None:
        await self._server.leave()

    async def end(self) -> None:
        await self._server.end()

    async def reach(self, port: int = 0) -> int:  # noqa: ARG002 - it has only one
        """Start the server if necessary; return its port."""
        if not self.exists():
            await self._initialise()
        await self._server.ready(self._responds)
        return self.port

    async def _initialise(self) -> None:
        creation = self.init_command()
        user = self.user
        create_server_directory(self.directory, user)
        await self._clients.run(ClientProgram(arguments=creation), user=user)
        for _ in range(PORT_ATTEMPTS):
            port = self._free_port()
            replace_file(self.directory / PORT, b"%d" % port)
            try:
                await self._server.ready(self._responds)
            except UnavailableError:
                await self._server.end()
                if port_is_free(port):
                    raise
            else:
                return

    def _free_port(self) -> int:
        """Return a port that isn't that of another server, even a stopped one."""
        others = (path for path in self.directory.parent.iterdir() if path != self.directory)
        taken = {(path / PORT).read_bytes() for path in others if os.path.isfile(path / PORT)}
        ports = filter(port_is_free, range(first_port_to_try(self.usual_port), 65536))
        return next(port for port in ports if b"%d" % port not in taken)

    async def _responds(self) -> bool:
        try:
            await self._clients.query(ClientProgram(arguments=self.ping_command()), "", self.user)
        except DatabaseError:
            return False
        return True

    @abstractmethod
    def init_command(self) -> tuple[str, ...]:
        """Return the command that creates the data directory.

        :raises MissingPackagesError: the program isn't installed.
        """

    @abstractmethod
    def command(self) -> Sequence[str]:
        """Return the server's command."""

    @abstractmethod
    def ping_command(self) -> tuple[str, ...]:
        """Return a command that succeeds if the server responds."""


class CloneServer(ManagedServer):
    """A small database server that keeps the databases of clones apart from production."""

    @property
    def profile(self) -> ServerProfile:
        try:
            return msgspec.json.decode((self.directory / PROFILE).read_bytes(), type=ServerProfile)  # noqa: TID251 - ood's own record
        except (FileNotFoundError, msgspec.DecodeError):  # the next clone writes it again
            return ServerProfile()

    async def adopt(self, profile: ServerProfile) -> None:
        """Run with a profile; other settings take a restart."""
        if self.exists() and not profile.settings:  # production's server isn't running
            profile = self.profile
        if profile.settings != self.profile.settings:
            await self.end()
        try:
            self.directory.mkdir(mode=0o711, parents=True, exist_ok=True)
            replace_file(self.directory / PROFILE, msgspec.json.encode(profile))
        finally:
            self.start()
        await self.reach()


S = TypeVar("S", bound=SharedServer)


class SharedServerEngine(Generic[S]):
    """Base class for database engines that keep all apps' databases on one server."""

    def __init__(self, clients: ClientRunner, server: S) -> None:
        self._clients = clients
        self._server = server

    def start(self, logins: Sequence[Login]) -> None:  # noqa: ARG002 - one server has all
        self._server.start()

    async def leave(self) -> None:
        await self._server.leave()

    async def end(self) -> None:
        await self._server.end()
