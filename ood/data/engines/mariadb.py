"""MariaDB."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.atomic import sync_directory
from ood.common.background import Background, to_the_end
from ood.common.system import SYSTEM_PATH
from ood.data.clients import (
    CONNECT_SECONDS,
    COUNT_SECONDS,
    LOCK_SECONDS,
    QUERY_SECONDS,
    Clients,
    TakenError,
    check_complete,
    open_dump,
    undoing,
    unprivileged,
)
from ood.data.core import mariadb as sql
from ood.data.engines.shared import ManagedServer, Server, SharedServerEngine
from ood.data.logins import LOOPBACK, database_name, new_login
from ood.errors import MissingPackagesError, OodError, UnavailableError
from ood.interfaces.data import IDatabaseEngine
from ood.model.logins import SECRET_FILE, ClientProgram, Login
from ood.text.jsontext import parse_json

SOCKET = Path("/run/mysqld/mysqld.sock")
"""Socket of Debian's service."""
USER = "mysql"
"""User of Debian's service."""
PACKAGES = ("mariadb-server",)
TITLE = "MariaDB"
USUAL_PORT = 3306
QUERY = ("--batch", "--raw", "--skip-column-names", "--default-character-set=utf8mb4")
CONNECTING = f"--connect-timeout={CONNECT_SECONDS}"
LOCKING = f"--init-command=SET lock_wait_timeout = {LOCK_SECONDS}"
DUMPING = (
    *("--single-transaction", "--quick", "--routines", "--triggers", "--events", "--hex-blob"),
    *("--no-tablespaces", "--skip-dump-date", "--default-character-set=utf8mb4"),
)
FIRST_LINE, LAST_LINE = b"-- M", b"-- Dump completed"
"""Parts of the first and last lines of a complete dump."""
BEFORE = "before"
"""Directory for databases' previous content while a dump is loaded."""
PRIVATE_DIRECTORY = 0o700
RETRY_SECONDS = 2.0
"""Retry interval for restoring the previous content: the server may be restarting."""
REPLACING = 'printf "%s" "$1"; shift; exec "$@"'
"""Shell script that prints its first argument, then runs the rest as a command."""


def program(name: str) -> str:
    """Return the path of one of MariaDB's programs.

    :raises MissingPackagesError: it isn't installed.
    """
    found = shutil.which(name, path=SYSTEM_PATH)
    if found is None:
        raise MissingPackagesError(TITLE, PACKAGES)
    return found


class SystemMariadb(Server):
    """The server of Debian's package, whose administrator is the system's root."""

    socket = SOCKET
    user = None
    role = "root"

    async def reach(self) -> None:
        """Check that the server is running."""
        program("mariadbd")
        if not self.socket.exists():
            raise UnavailableError(f"{TITLE} doesn't run", "start it: sudo systemctl start mariadb")


class ManagedMariadb(ManagedServer):
    title = TITLE
    packages = PACKAGES
    usual_port = USUAL_PORT

    @property
    def socket(self) -> Path:
        return self.data / "socket"

    def init_command(self) -> tuple[str, ...]:
        program("mariadbd")
        authentication = (
            "--auth-root-authentication-method=socket",
            f"--auth-root-socket-user={self.role}",
        )
        return (
            program("mariadb-install-db"),
            "--no-defaults",
            f"--datadir={self.data}",
            *authentication,
            "--skip-test-db",
        )

    def command(self) -> Sequence[str]:
        return (
            program("mariadbd"),
            "--no-defaults",
            f"--datadir={self.data}",
            f"--socket={self.socket}",
            f"--port={self.port}",
            f"--bind-address={LOOPBACK}",
            f"--pid-file={self.data / 'pid'}",
        )

    def ping_command(self) -> tuple[str, ...]:
        connection = (f"--socket={self.socket}", f"--user={self.role}")
        return (program("mariadb-admin"), "--no-defaults", *connection, "ping")


@implementer(IDatabaseEngine)
class MariadbEngine(SharedServerEngine[SystemMariadb | ManagedMariadb]):
    name = "mariadb"
    title = TITLE
    packages = PACKAGES
    schemes = ("mysql", "mariadb")
    port = USUAL_PORT
    file = "mariadb.sql"
    log = Logger()

    def __init__(
        self,
        clients: Clients,
        server: SystemMariadb | ManagedMariadb,
        directory: Path,
        clock: IReactorTime,
    ) -> None:
        """:param directory: for databases' previous content while a dump is loaded."""
        super().__init__(clients, server)
        self._directory = directory
        self._clock = clock
        self._locks: defaultdict[Path, DeferredLock] = defaultdict(DeferredLock)
        self._rollbacks: defaultdict[Path, Background] = defaultdict(Background)

    def start(self, logins: Sequence[Login]) -> None:
        """Start the server if ood manages it; roll back an earlier run's unfinished loads."""
        super().start(logins)
        for login in logins:
            before = self._rollback_file(login)
            if before.exists():
                self._roll_back_later(login, before)

    async def leave(self) -> None:
        for work in self._rollbacks.values():
            await work.stop()
        await super().leave()

    async def login(self, name: str) -> Login:
        await self._server.reach()
        (port,) = await self._administer("SELECT @@port;")
        free = database_name(name, await self._administer(sql.TAKEN), sql.NAME_LENGTH_MAX)
        return new_login(self.name, int(port), free, free)

    async def create(self, login: Login) -> None:
        await self._server.reach()
        if {login.database, login.user} & {*await self._administer(sql.TAKEN)}:
            raise TakenError(f"MariaDB already has a database or user {login.database}")
        async with undoing(lambda: self.drop(login)):
            await self._administer(sql.creation(login))

    async def drop(self, login: Login) -> None:
        """Remove the database and its user, if they exist and were created by ood."""
        if not login.external:
            await self._server.reach()
            await self._administer(sql.removal(login))
        self._rollback_file(login).unlink(missing_ok=True)

    def shell(self, login: Login) -> ClientProgram:
        return _as_site(login, "mariadb", CONNECTING)

    def dumping(self, login: Login) -> ClientProgram:
        return _as_site(login, "mariadb-dump", *DUMPING)

    async def check(self, login: Login) -> None:
        await self._query(login, "SELECT 1;")

    async def dump(self, login: Login, directory: Path) -> None:
        """Write a consistent state of the database into an empty directory.

        :raises UnavailableError: a dump is being loaded into it.
        """
        if self._rollback_file(login).exists():
            reason = f"a dump is being loaded into the database {login.database}"
            raise UnavailableError(reason, "try again when that has finished")
        await self._clients.dump_to(self.dumping(login), directory / self.file)

    async def load(self, login: Login, directory: Path) -> None:
        """Replace the whole content of the database by a dump.

        MariaDB can't do that in one transaction. So the previous content is kept until the dump is
        loaded, and restored after a failure, if necessary by the next ood.
        """
        before = self._rollback_file(login)
        with open_dump(directory / self.file) as dump:
            check_complete(dump, FIRST_LINE, LAST_LINE)
            async with self._locks[before]:
                await self._rollbacks[before].stop()
                if not before.exists():
                    await self._save_for_rollback(login, before)
                try:
                    await to_the_end(self._replace(login, dump))
                except BaseException:
                    await self._roll_back(login, before)
                    raise
                before.unlink()

    def _rollback_file(self, login: Login) -> Path:
        """Return the file with a database's previous content; it exists while a rollback may be
        needed.
        """
        name = quote(f"{login.host}:{login.port}:{login.database}", safe="")
        return self._directory / BEFORE / f"{name}.sql"

    async def _save_for_rollback(self, login: Login, before: Path) -> None:
        before.parent.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=before.parent) as directory:
            await self.dump(login, Path(directory))
            written = Path(directory, self.file)
            with written.open("rb") as file:
                await deferToThread(os.fsync, file.fileno())
            written.rename(before)
        sync_directory(before.parent)

    async def _roll_back(self, login: Login, before: Path) -> None:
        """Restore a database's previous content, once the server runs."""
        try:
            await self._load_previous(login, before)
        except OodError:
            self._roll_back_later(login, before)

    def _roll_back_later(self, login: Login, before: Path) -> None:
        work = self._keep_trying(login, before)
        self._rollbacks[before].run(f"restoring the database {login.database}", work)

    async def _keep_trying(self, login: Login, before: Path) -> None:
        while before.exists():
            try:
                await self._load_previous(login, before)
            except OodError as error:
                self.log.warn("{database} waits: {error}", database=login, error=str(error))
                await deferLater(self._clock, RETRY_SECONDS)

    async def _load_previous(self, login: Login, before: Path) -> None:
        with open_dump(before) as old:
            await to_the_end(self._replace(login, old))
        before.unlink()

    async def _replace(self, login: Login, dump: BinaryIO) -> None:
        statements = await self._query(login, sql.CONTENTS)
        emptying = sql.WITHOUT_KEYS + "".join(f"{one}\n" for one in statements)
        script = ("/bin/sh", "-c", REPLACING, "sh", emptying, *sql.WITHOUT_OWNERS)
        reader = ClientProgram(arguments=script)
        await self._clients.pipe(reader, _batch(login), stdin=dump)

    async def counts(self, login: Login) -> Mapping[str, int]:
        tables = [str(parse_json(one.encode())) for one in await self._query(login, sql.TABLES)]
        lines = await self._query(login, sql.counts(tables), COUNT_SECONDS)
        return dict(parse_json(line.encode()) for line in lines)

    async def _query(
        self, login: Login, text: str, seconds: float = QUERY_SECONDS
    ) -> Sequence[str]:
        return await self._clients.query(_batch(login), text, unprivileged(), seconds)

    async def _administer(self, text: str) -> Sequence[str]:
        server = self._server
        connection = ("--no-defaults", f"--socket={server.socket}", f"--user={server.role}")
        client = ClientProgram(arguments=(program("mariadb"), *connection, *QUERY))
        return await self._clients.query(client, text, server.user)


def _batch(login: Login) -> ClientProgram:
    return _as_site(login, "mariadb", *QUERY, CONNECTING, LOCKING)


def _as_site(login: Login, name: str, *options: str) -> ClientProgram:
    connection = (f"--host={login.host}", f"--port={login.port}", f"--user={login.user}")
    secret = f"--defaults-file={SECRET_FILE}"  # must be the first option
    return ClientProgram(
        arguments=(program(name), secret, "--protocol=TCP", *connection, *options, login.database),
        secret=sql.option_file(login),
    )
