"""The engine for Redis and its fork Valkey.

Each app has its own server. On a shared one, all apps would have to use key prefixes, and could
still exhaust each other's memory and processor time.
"""

from __future__ import annotations

import os
import pwd
import re
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from zope.interface import implementer

from ood.common.atomic import sync_directory
from ood.common.daemons import find_daemon
from ood.common.system import SYSTEM_PATH
from ood.databases.clients import (
    COUNT_SECONDS,
    QUERY_SECONDS,
    ClientRunner,
    DatabaseError,
    DatabaseExistsError,
    IServerIdentityEngine,
    NotLoadableError,
    client_user,
    undo_on_failure,
    unprivileged_user,
)
from ood.databases.logins import new_login
from ood.databases.redis import core as commands
from ood.databases.redis import files
from ood.databases.redis.files import BEFORE, CONFIGURATION, DATA_FILE, STAGED, TRIAL
from ood.databases.server_process import (
    DATA,
    POLL_SECONDS,
    STOP_SECONDS,
    ServerProcess,
    create_server_directory,
    free_server_port,
    package_user,
    unused_port,
)
from ood.errors import MissingPackagesError
from ood.interfaces.data import IMeasuringEngine, IPasswordRotationEngine, IStagingEngine
from ood.model.logins import SECRET_FILE, ClientProgram, Login

NAMES = ("redis", "valkey")
"""Names of programs, packages and users, by preference: Valkey can't read Redis 8's data."""
USUAL_PORT = 6379
FIRST_PORT = USUAL_PORT + 1
"""The usual one belongs to the package's own server, even while that is stopped."""
PROMPT_DUMPS = ("--repl-diskless-sync-delay", "0")
"""By default, each dump waits 5 seconds for other replicas, and visitors may wait for the dump."""
GROUP_PASSAGE_MODE = 0o710
_KEYS = re.compile(r"(db\d+):keys=(\d+),expires=(\d+)")


def program_path(program: str, names: Sequence[str] = NAMES) -> str:
    """Return the path of a Redis or Valkey program, such as ``redis-cli`` for ``cli``.

    :raises MissingPackagesError: it isn't installed.
    """
    found = (shutil.which(f"{name}-{program}", path=SYSTEM_PATH) for name in names)
    path = next(filter(None, found), None)
    if path is None:
        raise MissingPackagesError("Redis", tuple(f"{name}-server" for name in names))
    return path


@implementer(IPasswordRotationEngine, IStagingEngine, IMeasuringEngine, IServerIdentityEngine)
class RedisEngine:
    """Runs one Redis or Valkey server for each app, and dumps and loads its data.

    :param directory: directory of the servers; each has a subdirectory named after its port.
    :param user: the system user that runs the servers if ood is root; None means the package's.
    """

    name = "redis"
    title = "Redis"
    packages = tuple(f"{name}-server" for name in NAMES)
    schemes = ("redis",)
    port = USUAL_PORT
    file = "redis.rdb"
    transactional = True

    def __init__(
        self, reactor: Any, clock: IReactorTime, directory: Path, user: str | None = None
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._directory = directory
        self._user_name = user
        self._clients = ClientRunner(reactor)
        self._servers: dict[int, ServerProcess] = {}
        self._primaries: dict[int, int | None] = {}

    def _program(self) -> str:
        """Return the kind of server whose user owns the data, even if the other is installed."""
        for data in self._directory.glob(f"*/{DATA}"):
            with suppress(OSError, KeyError):
                if (owner := data.owner()) in NAMES:
                    return program_path("server", (owner,))
        return program_path("server", NAMES)

    def _user(self) -> pwd.struct_passwd | None:
        """Return the servers' user, with another group than its usual one.

        The package's own server has the same user and no password, and before Redis 7 any client
        can make it read a file. The group keeps it from these servers' files and processes.
        """
        nobody = unprivileged_user()
        if nobody is None:
            return None
        name = self._user_name or os.path.basename(self._program()).partition("-")[0]
        user = package_user(name, self.title, self.packages)
        return pwd.struct_passwd((*user[:3], nobody.pw_gid, *user[4:]))

    def _close_directory(self) -> None:
        """Let only the servers' group enter their directory."""
        nobody = unprivileged_user()
        if nobody is not None and self._directory.exists():
            os.chown(self._directory, -1, nobody.pw_gid)
            self._directory.chmod(GROUP_PASSAGE_MODE)

    def _client_user(self, login: Login) -> pwd.struct_passwd | None:
        """Return the app's user, or else the servers': a client's environment has the password."""
        return client_user(login) if login.system_user else self._user()

    # -- servers

    def start(self, logins: Sequence[Login]) -> None:
        self._close_directory()
        for login in logins:
            if not login.external:
                self._undo_load(self._server_directory(login))
                self._server(login).start()

    def _undo_load(self, server_directory: Path) -> None:
        """Restore the previous data if ood was killed before the server had loaded a dump."""
        before = server_directory / BEFORE
        if before.exists() and find_daemon(self._reactor, server_directory) is None:
            before.replace(server_directory / DATA / DATA_FILE)
        before.unlink(missing_ok=True)

    async def leave(self) -> None:
        for server in self._servers.values():
            await server.leave()

    async def end(self) -> None:
        """Stop the servers; each saves its data first, and keeps running if it can't."""
        for server in self._servers.values():
            await server.end(kill=False)

    def _server_directory(self, login: Login) -> Path:
        return self._directory / str(login.port)

    def _server(self, login: Login) -> ServerProcess:
        if login.port not in self._servers:
            self._servers[login.port] = ServerProcess(
                self._reactor,
                self._clock,
                self._server_directory(login),
                partial(self._prepare_start, login),
                title=self.title,
                user=self._user,
            )
        return self._servers[login.port]

    def _prepare_start(self, login: Login) -> Sequence[str]:
        """Prepare the files of a server that is about to start; return its command."""
        files.prepare_start(self._server_directory(login), self._user())
        primary = self._primaries.get(login.port)
        role = ("--replicaof", login.host, str(primary)) if primary else ()
        return self._program(), CONFIGURATION, *PROMPT_DUMPS, *role

    async def _ready(self, login: Login, *, stays: bool = True) -> None:
        if login.external:
            return
        if not (self._server_directory(login) / CONFIGURATION).exists():
            raise DatabaseError(f"there is no server for port {login.port}")
        await self._server(login).ready(partial(self._responds, login), stays=stays)

    async def _responds(self, login: Login) -> bool:
        """Whether a server is ready, and isn't one without a password that has taken its port."""
        with suppress(DatabaseError):
            lines = await self._query(login, f"AUTH {login.password}\nPING")
            return bool(lines) and not any(line.startswith(("LOADING", "ERR")) for line in lines)
        return False

    # -- databases

    async def login(self, name: str) -> Login:  # noqa: ARG002 - they have numbers
        self._program()
        port = free_server_port(self._directory, FIRST_PORT)
        return new_login(self.name, port, "0", "")

    async def create(self, login: Login) -> None:
        """Create a server for an app."""
        server_directory, user = self._server_directory(login), self._user()
        if server_directory.exists():
            raise DatabaseExistsError(f"there is already a server on port {login.port}")
        async with undo_on_failure(lambda: self.drop(login), "can't clean up the new database"):
            create_server_directory(server_directory, user)
            self._close_directory()
            self._configure(login)
            await self._ready(login, stays=False)

    def _configure(self, login: Login) -> None:
        text = commands.server_configuration(login)
        files.write_configuration(self._server_directory(login), text, self._user())

    async def set_password(self, login: Login) -> None:
        await self._reconfigure(login)

    async def _reconfigure(self, login: Login) -> None:
        """Restart an app's server, which saves its data first: it takes no CONFIG command."""
        async with self._server(login).stopped():
            self._prepare_start(login)  # the old configuration says which file has the data
            self._configure(login)
        await self._ready(login)

    async def drop(self, login: Login) -> None:
        """Remove an app's server, if it exists and was created by ood."""
        if not login.external:
            await self._server(login).end()
            self._servers.pop(login.port, None)
            self._primaries.pop(login.port, None)
            shutil.rmtree(self._server_directory(login), ignore_errors=True)

    def shell(self, login: Login) -> ClientProgram:
        connection = ("-h", login.host, "-p", str(login.port), "-n", login.database or "0")
        user = ("--user", login.user) if login.user else ()
        # A server without a password refuses an empty one.
        env = {"REDISCLI_AUTH": login.password} if login.password or login.user else {}
        return ClientProgram(arguments=(program_path("cli"), *connection, *user), env=env)

    def dumping(self, login: Login) -> ClientProgram:
        shell = self.shell(login)
        return ClientProgram(arguments=(*shell.arguments, "--rdb", "-"), env=shell.env)

    async def _query(self, login: Login, command: str, seconds: float = QUERY_SECONDS) -> list[str]:
        return await self._clients.query(
            self.shell(login), command, self._client_user(login), seconds
        )

    async def check(self, login: Login) -> None:
        await self._ready(login)
        lines = await self._query(login, "PING")
        if lines != ["PONG"]:
            raise DatabaseError(f"Redis: {' '.join(lines) or 'no answer'}")

    async def counts(self, login: Login) -> Mapping[str, int]:
        """Return the number of keys that don't expire, by database."""
        await self.check(login)
        return {found[1]: int(found[2]) - int(found[3]) for found in await self._keyspace(login)}

    async def server(self, login: Login) -> str:
        lines = await self._query(login, "INFO server")
        return next((line.strip() for line in lines if line.startswith("run_id:")), "")

    async def size(self, login: Login) -> int:
        """Return the memory that the server uses: it keeps all data there."""
        for line in await self._query(login, "INFO memory"):
            name, _, value = line.strip().partition(":")
            if name == "used_memory" and value.isdecimal():
                return int(value)
        raise DatabaseError("Redis didn't report its memory usage")

    async def _keyspace(self, login: Login) -> list[re.Match[str]]:
        return list(filter(None, map(_KEYS.match, await self._query(login, "INFO keyspace"))))

    async def dump(self, login: Login, directory: Path) -> None:
        await self.check(login)
        user = self._client_user(login)
        await self._clients.dump_to(self.dumping(login), directory / self.file, user=user)

    # -- replication

    def user_ids(self) -> Sequence[int]:
        """Return the ID of the servers' user, unless that is ood's own."""
        user = self._user()
        return () if user is None else (user.pw_uid,)

    async def info(self, login: Login) -> Mapping[str, str]:
        """Return the fields of a server's ``INFO``."""
        lines = await self._query(login, "INFO")
        fields = dict(line.strip().split(":", 1) for line in lines if ":" in line)
        if "role" not in fields:
            raise DatabaseError(f"Redis: {' '.join(lines) or 'no answer'}")
        return fields

    async def replicate(self, login: Login, primary: int | None) -> None:
        """Make a server the replica of a local port, or with None a primary, by a restart."""
        self._primaries[login.port] = primary
        await self._ready(login)
        until = self._clock.seconds() + STOP_SECONDS
        while int((info := await self.info(login)).get("master_port", 0)) != (primary or 0):
            # After a full sync, it refuses to stop until it has written its append-only file.
            if info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0":
                await self._reconfigure(login)
            else:
                await deferLater(self._clock, POLL_SECONDS)
            if self._clock.seconds() > until:
                raise DatabaseError("Redis takes too long to change its role")

    async def save_as(self, login: Login, path: Path) -> None:
        """Dump a replica, which refuses the usual way while it has no link."""
        await self._save(login)
        await deferToThread(files.copy_snapshot, self._server_directory(login), path)

    async def _save(self, login: Login) -> None:
        if await self._query(login, "SAVE", COUNT_SECONDS) != ["OK"]:
            raise DatabaseError("Redis can't save its data", "is the disk full?")

    # -- loading

    async def load(self, login: Login, directory: Path) -> None:
        await self.stage(login, directory)
        await self.switch(login, keep_old=False)

    def can_stage(self, login: Login) -> bool:
        return not login.external

    async def stage(self, login: Login, directory: Path) -> Sequence[str]:
        """Let a second server read a dump, and keep the file for :meth:`switch`."""
        await self.unstage(login)
        server_directory = self._server_directory(login)
        async with self._trial_copy(login, directory) as copy:
            async with self._serving(copy) as trial:
                filled = [found[1] for found in await self._keyspace(trial)]
                copy.unlink()
                await self._save(trial)  # without trailing bytes, which would count as commands
            copy.replace(server_directory / STAGED)
        sync_directory(server_directory)
        if not filled or f"db{login.database}" in filled:
            return ()
        return (
            f"the dump's keys are in {', '.join(filled)} of Redis, but {{redis.url}} points to "
            f"db{login.database}; to swap two databases, use SWAPDB in ood database shell",
        )

    async def unstage(self, login: Login) -> None:
        if not login.external:
            shutil.rmtree(self._server_directory(login) / TRIAL, ignore_errors=True)
            (self._server_directory(login) / STAGED).unlink(missing_ok=True)

    async def switch(self, login: Login, *, keep_old: bool) -> str:
        """Restart an app's server with the staged dump."""
        server_directory = self._server_directory(login)
        if (server_directory / STAGED).exists():
            async with self._server(login).stopped():  # it saves its data first
                if await self._responds(login):
                    raise DatabaseError(
                        f"ood has lost track of the Redis on port {login.port}, and can't "
                        "restart it",
                        "stop that process",
                    )
                files.commit_staged(server_directory, keep_old=keep_old)
        await self.check(login)
        return files.last_replaced(server_directory) if keep_old else ""

    async def compare(self, login: Login, directory: Path) -> None:
        """Compare all keys that don't expire, with their types and values."""
        async with self._trial_copy(login, directory) as copy, self._serving(copy) as trial:
            expected = await self._digests(trial)
        await self.check(login)
        found = await self._digests(login)
        for database in sorted({*expected, *found}):
            if expected.get(database) != found.get(database):
                raise DatabaseError(f"the keys in {database} of Redis differ from the dump's")

    async def _digests(self, login: Login) -> Mapping[str, str]:
        lines = await self._query(login, commands.DIGESTS, COUNT_SECONDS)
        if lines[-1:] != [commands.END]:
            raise DatabaseError(f"Redis: {' '.join(lines) or 'no answer'}")
        return dict(line.split(" ", 1) for line in lines[:-1])

    @asynccontextmanager
    async def _trial_copy(self, login: Login, directory: Path) -> AsyncIterator[Path]:
        """Provide a copy of a dump that a server can read."""
        if login.external:
            raise NotLoadableError(
                "a dump can't be loaded into an external Redis server",
                "copy the file to its server, and start it there",
            )
        trial, interrupt = self._server_directory(login) / TRIAL, Event()
        if not trial.with_name(CONFIGURATION).exists():
            raise DatabaseError(f"there is no server for port {login.port}")
        copy = trial / DATA / DATA_FILE
        try:
            create_server_directory(trial, self._user())
            await deferToThread(
                files.copy_dump, directory / self.file, trial / DATA_FILE, self._user(), interrupt
            )
            (trial / DATA_FILE).rename(copy)
            yield copy
        finally:
            interrupt.set()
            shutil.rmtree(trial, ignore_errors=True)

    @asynccontextmanager
    async def _serving(self, dump: Path) -> AsyncIterator[Login]:
        """Run a server that has read a dump; it ends with the block, or with ood.

        :raises DatabaseError: it can't read the dump.
        """
        login = new_login(self.name, unused_port(), "0", "")
        server = ClientProgram(
            arguments=("/bin/sh", "-c", 'exec "$@" >&2', "sh", self._program(), SECRET_FILE),
            secret=commands.trial_configuration(login, str(dump.parent.absolute()), dump.name),
        )
        running = Deferred.fromCoroutine(self._clients.run(server, user=self._user()))
        until = self._clock.seconds() + COUNT_SECONDS
        try:
            while not running.called and not await self._responds(login):
                if self._clock.seconds() > until:
                    raise DatabaseError("Redis took too long to read the dump")
                await deferLater(self._clock, POLL_SECONDS)
            if running.called:
                try:
                    await running
                except DatabaseError as error:
                    raise DatabaseError(
                        *commands.explain_load_failure(error.stderr or error.message)
                    ) from None
                raise DatabaseError("Redis was stopped while it read the dump")
            yield login
            await self._query(login, "SHUTDOWN NOSAVE")
            await running
        finally:
            running.cancel()
            _ = running.addErrback(lambda _: None)  # it was cancelled, or its error is known
