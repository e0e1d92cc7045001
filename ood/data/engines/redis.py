"""Redis, or Valkey if Debian has it.

Each site has its own server. On a shared one, all sites would have to use key prefixes, and could
still exhaust each other's memory and processor time.
"""

from __future__ import annotations

import os
import pwd
import re
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.common.atomic import PRIVATE_MODE, write_file
from ood.common.daemons import running_in
from ood.common.system import SYSTEM_PATH
from ood.data.clients import (
    Clients,
    DatabaseError,
    NotLoadableError,
    TakenError,
    open_dump,
    undoing,
)
from ood.data.logins import new_login
from ood.data.serverprocess import DATA, ServerProcess, account, make_data
from ood.errors import MissingPackagesError
from ood.interfaces.data import IDatabaseEngine
from ood.model.logins import ClientProgram, Login
from ood.net.listen import port_is_free

NAMES = ("valkey", "redis")
"""Names of programs, packages and users; the first is preferred."""
USUAL_PORT = 6379
CONFIGURATION = "redis.conf"
SNAPSHOT, BEFORE = "dump.rdb", "before.rdb"
FORBIDDEN = ("ACL", "CONFIG", "DEBUG", "MODULE", "REPLICAOF", "SHUTDOWN", "SLAVEOF")
"""Commands with which a site could access others' files, or reconfigure its server."""
_KEYS = re.compile(r"(db\d+):keys=(\d+),expires=(\d+)")


def find(program: str) -> str:
    """Return the path of a program such as ``cli``.

    :raises MissingPackagesError: it isn't installed.
    """
    found = (shutil.which(f"{name}-{program}", path=SYSTEM_PATH) for name in NAMES)
    path = next(filter(None, found), None)
    if path is None:
        raise MissingPackagesError("Redis", tuple(f"{name}-server" for name in NAMES))
    return path


@implementer(IDatabaseEngine)
class RedisEngine:
    """:param directory: directory of the servers; each has a subdirectory named after its port.
    :param user: their user; None means the service's user, or for root the package's.
    """

    name = "redis"
    title = "Redis"
    packages = tuple(f"{name}-server" for name in NAMES)
    schemes = ("redis",)
    port = USUAL_PORT
    file = "redis.rdb"

    def __init__(
        self, reactor: Any, clock: IReactorTime, directory: Path, user: str | None = None
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._directory = directory
        self._user_name = user
        self._clients = Clients(reactor)
        self._servers: dict[int, ServerProcess] = {}

    def _user(self) -> pwd.struct_passwd | None:
        if os.geteuid() != 0:
            return None
        name = self._user_name or os.path.basename(find("server")).partition("-")[0]
        return account(name, self.title, self.packages)

    # -- servers

    def start(self, logins: Sequence[Login]) -> None:
        for login in logins:
            if not login.external:
                self._undo_load(self._server_directory(login))
                self._server(login).start()

    def _undo_load(self, server_directory: Path) -> None:
        """Restore the previous data if ood was killed before the server had loaded a dump."""
        before = server_directory / BEFORE
        if before.exists() and running_in(self._reactor, server_directory) is None:
            before.replace(server_directory / DATA / SNAPSHOT)
        before.unlink(missing_ok=True)

    async def leave(self) -> None:
        for server in self._servers.values():
            await server.leave()

    async def end(self) -> None:
        """Stop the servers; each saves its data first."""
        for server in self._servers.values():
            await server.end()

    def _server_directory(self, login: Login) -> Path:
        return self._directory / str(login.port)

    def _server(self, login: Login) -> ServerProcess:
        if login.port not in self._servers:
            self._servers[login.port] = ServerProcess(
                self._reactor,
                self._clock,
                self._server_directory(login),
                lambda: (find("server"), CONFIGURATION),
                user=self._user,
            )
        return self._servers[login.port]

    async def _ready(self, login: Login) -> None:
        if login.external:
            return
        if not (self._server_directory(login) / CONFIGURATION).exists():
            raise DatabaseError(f"there is no server for port {login.port}")
        await self._server(login).ready(partial(self._responds, login))

    async def _responds(self, login: Login) -> bool:
        with suppress(DatabaseError):
            lines = await self._query(login, "PING")
            return bool(lines) and not lines[0].startswith("LOADING")
        return False

    # -- databases

    async def login(self, name: str) -> Login:  # noqa: ARG002 - they have numbers
        find("server")
        ports = range(USUAL_PORT, 65536)
        port = next(
            one for one in ports if not (self._directory / str(one)).exists() and port_is_free(one)
        )
        return new_login(self.name, port, "0", "")

    async def create(self, login: Login) -> None:
        """Create a server for a site."""
        server_directory, user = self._server_directory(login), self._user()
        if server_directory.exists():
            raise TakenError(f"there is already a server on port {login.port}")
        async with undoing(lambda: self.drop(login)):
            make_data(server_directory, user)
            configuration = server_directory / CONFIGURATION
            write_file(configuration, _configuration(login).encode(), mode=PRIVATE_MODE)
            if user is not None:
                os.chown(configuration, user.pw_uid, user.pw_gid)
            await self._ready(login)

    async def drop(self, login: Login) -> None:
        """Remove a site's server, if it exists and was created by ood."""
        if not login.external:
            await self._server(login).end()
            del self._servers[login.port]
            shutil.rmtree(self._server_directory(login), ignore_errors=True)

    def shell(self, login: Login) -> ClientProgram:
        connection = ("-h", login.host, "-p", str(login.port), "-n", login.database or "0")
        user = ("--user", login.user) if login.user else ()
        return ClientProgram(
            arguments=(find("cli"), *connection, *user), env={"REDISCLI_AUTH": login.password}
        )

    def dumping(self, login: Login) -> ClientProgram:
        shell = self.shell(login)
        return ClientProgram(arguments=(*shell.arguments, "--rdb", "-"), env=shell.env)

    async def _query(self, login: Login, command: str) -> list[str]:
        """Run a query as the servers' user, so that no site sees the password; return its lines."""
        client = self.shell(login)
        return await self._clients.query(client, command, self._user())

    async def check(self, login: Login) -> None:
        await self._ready(login)
        lines = await self._query(login, "PING")
        if lines != ["PONG"]:
            raise DatabaseError(f"Redis: {' '.join(lines) or 'no answer'}")

    async def counts(self, login: Login) -> Mapping[str, int]:
        """Return the number of keys that don't expire, by database."""
        await self.check(login)
        found = filter(None, map(_KEYS.match, await self._query(login, "INFO keyspace")))
        return {one[1]: int(one[2]) - int(one[3]) for one in found}

    async def dump(self, login: Login, directory: Path) -> None:
        await self.check(login)
        await self._clients.dump_to(self.dumping(login), directory / self.file, user=self._user())

    async def load(self, login: Login, directory: Path) -> None:
        """Restart a site's server with a dump; if that fails, with its previous data."""
        if login.external:
            raise NotLoadableError(
                "a dump can't be loaded into an external Redis server",
                "copy the file to its server, and start it there",
            )
        server_directory, server = self._server_directory(login), self._server(login)
        new = self._copied(directory / self.file, server_directory)
        checking = ClientProgram(arguments=(find("check-rdb"), str(new)))
        await self._clients.run(checking, user=self._user())
        await server.end()  # the server saves its data first
        snapshot, before = server_directory / DATA / SNAPSHOT, server_directory / BEFORE
        before.unlink(missing_ok=True)
        with suppress(FileNotFoundError):
            os.link(snapshot, before)  # one always exists, even if ood is killed
        new.replace(snapshot)
        try:
            await self._ready(login)
        except BaseException:
            await server.end()
            snapshot.unlink(missing_ok=True)
            with suppress(FileNotFoundError):
                before.replace(snapshot)
            await self._ready(login)
            raise
        before.unlink(missing_ok=True)

    def _copied(self, path: Path, server_directory: Path) -> Path:
        """Return a copy of a dump that the site's server can read."""
        new, user = server_directory / f"{SNAPSHOT}.new", self._user()
        with open_dump(path) as dump, new.open("wb") as target:
            shutil.copyfileobj(dump, target)
            target.flush()
            os.fsync(target.fileno())
        if user is not None:
            os.chown(new, user.pw_uid, user.pw_gid)
        return new


def _configuration(login: Login) -> str:
    """Return the configuration of a site's server, for a file that only it can read."""
    lines = (
        f"bind {login.host}",
        f"port {login.port}",
        f"requirepass {login.password}",
        "dir data",
        "save 300 1 60 1000",
        *(f'rename-command {command} ""' for command in FORBIDDEN),
    )
    return "".join(f"{line}\n" for line in lines)
