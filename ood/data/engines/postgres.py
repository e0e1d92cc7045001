"""PostgreSQL."""

from __future__ import annotations

import os
import pwd
import re
import secrets
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import BinaryIO

from zope.interface import implementer

from ood.data.clients import (
    CONNECT_SECONDS,
    COUNT_SECONDS,
    LOCK_SECONDS,
    QUERY_SECONDS,
    TakenError,
    check_complete,
    open_dump,
    undoing,
    unprivileged,
)
from ood.data.core import postgres as sql
from ood.data.engines.shared import ManagedServer, Server, SharedServerEngine
from ood.data.logins import LOOPBACK, database_name, new_login
from ood.data.serverprocess import account
from ood.errors import MissingPackagesError, UnavailableError
from ood.interfaces.data import IDatabaseEngine
from ood.model.logins import SECRET_FILE, ClientProgram, Login
from ood.text.jsontext import parse_json

PROGRAMS = Path("/usr/lib/postgresql")
"""Directory of Debian's programs, by major version."""
SOCKETS = Path("/var/run/postgresql")
ADMINISTRATOR = "postgres"
"""Debian's administrator of PostgreSQL, both as a system user and as a role."""
PACKAGES = ("postgresql",)
USUAL_PORT = 5432
ADMINISTRATION = "postgres"
"""Database for administrative connections."""
CUSTOM_FORMAT = b"PGDMP"
"""Magic bytes of a dump in PostgreSQL's custom format."""
FIRST_LINE, LAST_LINE = b"-- PostgreSQL database dump", b"-- PostgreSQL database dump complete"
"""First and last comments of a complete dump in SQL."""
SALT_BYTES = 16
QUERY = ("--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1")
RESTORE = ("--no-owner", "--no-privileges", "--exit-on-error", "--file=-")
REPLACING = 'echo "$1"; shift; "$@" && echo "COMMIT;"'
"""Shell script that commits the transaction only if the whole dump was read."""


def program(name: str, version: str = "") -> str:
    """Return one of PostgreSQL's programs, by default of the newest version.

    Newer clients can talk to older servers, and read their dumps.

    :raises MissingPackagesError: it isn't installed.
    """
    found = {path.parent.parent.name: path for path in PROGRAMS.glob(f"*/bin/{name}")}
    if not found:
        raise MissingPackagesError("PostgreSQL", PACKAGES)
    if version and version not in found:
        raise MissingPackagesError(f"PostgreSQL {version}", (f"postgresql-{version}",))
    return str(found[version or max(found, key=_numbers)])


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


class SystemPostgres(Server):
    """The server of Debian's package; root switches to its administrator."""

    sockets = SOCKETS
    role = ADMINISTRATOR

    @property
    def user(self) -> pwd.struct_passwd:
        return account(ADMINISTRATOR, "PostgreSQL", PACKAGES)

    async def reach(self, port: int = 0) -> int:
        """Return the port of a running server.

        :param port: selects one of several servers; 0 means the default.
        """
        program("postgres")
        found = [int(path.suffix[1:]) for path in self.sockets.glob(".s.PGSQL.*[0-9]")]
        if port in found:
            return port
        if port or not found:
            which = f" on port {port}" if port else ""
            raise UnavailableError(
                f"PostgreSQL doesn't run{which}", "start it: sudo systemctl start postgresql"
            )
        return USUAL_PORT if USUAL_PORT in found else min(found)


class ManagedPostgres(ManagedServer):
    title = "PostgreSQL"
    packages = PACKAGES
    usual_port = USUAL_PORT
    stop = signal.SIGINT  # SIGTERM would wait for the clients

    @property
    def sockets(self) -> Path:
        return self.data

    def init_command(self) -> tuple[str, ...]:
        options = ("--auth-local=peer", "--auth-host=scram-sha-256", "--encoding=UTF8")
        others = ("--locale=C.UTF-8", f"--username={self.role}", "--no-instructions")
        return (program("initdb"), *options, *others, f"--pgdata={self.data}")

    def command(self) -> Sequence[str]:
        """Return the server's command, in the version that has created the data directory."""
        version = (self.data / "PG_VERSION").read_text("ascii").strip()
        settings = {
            "port": self.port,
            "listen_addresses": LOOPBACK,
            "unix_socket_directories": self.sockets,
            "unix_socket_permissions": "0700",
        }
        words = [word for key, value in settings.items() for word in ("-c", f"{key}={value}")]
        return (program("postgres", version), "-D", str(self.data), *words)

    def ping_command(self) -> tuple[str, ...]:
        return (program("pg_isready"), f"--host={self.sockets}", f"--port={self.port}")


@implementer(IDatabaseEngine)
class PostgresEngine(SharedServerEngine[SystemPostgres | ManagedPostgres]):
    name = "postgres"
    title = "PostgreSQL"
    packages = PACKAGES
    schemes = ("postgres", "postgresql")
    port = USUAL_PORT
    file = "postgres.dump"

    async def login(self, name: str) -> Login:
        port = await self._server.reach()
        taken = await self._administer(port, sql.TAKEN)
        free = database_name(name, taken, sql.NAME_BYTES_MAX)
        return new_login(self.name, port, free, free)

    async def create(self, login: Login) -> None:
        port = await self._server.reach(login.port)
        taken = await self._administer(port, sql.TAKEN)
        if {login.database, login.user} & {*taken}:
            raise TakenError(f"PostgreSQL already has a database or user {login.database}")
        verifier = sql.scram_verifier(login.password, secrets.token_bytes(SALT_BYTES))
        await self._administer(port, sql.new_role(login, verifier))
        async with undoing(lambda: self.drop(login)):
            (encoding,) = await self._administer(port, sql.ENCODING)
            await self._administer(port, sql.new_database(login, encoding))
            await self._administer(port, sql.grant_schema(login), login.database)

    async def drop(self, login: Login) -> None:
        """Remove the database and its user, if they exist and were created by ood."""
        if not login.external:
            port = await self._server.reach(login.port)
            await self._administer(port, sql.removal(login))

    def shell(self, login: Login) -> ClientProgram:
        return _as_site(login, "psql")

    def dumping(self, login: Login) -> ClientProgram:
        """Return a command that writes a dump to its standard output.

        The dump isn't compressed, so that backups can deduplicate it.
        """
        waiting = f"--lock-wait-timeout={LOCK_SECONDS}s"
        return _as_site(login, "pg_dump", "--format=custom", "--compress=0", waiting)

    async def check(self, login: Login) -> None:
        await self._query(login, "SELECT 1;")

    async def dump(self, login: Login, directory: Path) -> None:
        await self._clients.dump_to(self.dumping(login), directory / self.file)

    async def load(self, login: Login, directory: Path) -> None:
        """Replace the whole content of the database by a dump, in one transaction.

        Dumps in SQL are also accepted.
        """
        with open_dump(directory / self.file) as dump:
            is_custom = os.pread(dump.fileno(), len(CUSTOM_FORMAT), 0) == CUSTOM_FORMAT
            if is_custom:
                reader = await self._restoring(login, dump)
            else:
                check_complete(dump, FIRST_LINE, LAST_LINE)
                reader = ClientProgram(arguments=sql.WITHOUT_OWNERS)
            script = ("/bin/sh", "-c", REPLACING, "sh", sql.emptying(LOCK_SECONDS))
            await self._clients.pipe(
                ClientProgram(arguments=(*script, *reader.arguments), secret=reader.secret),
                _as_site(login, "psql", *QUERY, "--output=/dev/null"),
                stdin=dump,
            )

    async def _restoring(self, login: Login, dump: BinaryIO) -> ClientProgram:
        """Return a command that prints a dump as SQL, without the extensions that stay."""
        restore = program("pg_restore")
        kept = await self._query(login, sql.KEPT_ENTRIES)
        if not kept:
            return ClientProgram(arguments=(restore, *RESTORE))
        listing = await self._clients.run(
            ClientProgram(arguments=(restore, "--list")), user=unprivileged(), stdin=dump.fileno()
        )
        os.lseek(dump.fileno(), 0, os.SEEK_SET)
        return ClientProgram(
            arguments=(restore, *RESTORE, f"--use-list={SECRET_FILE}"),
            secret=sql.without_entries(listing, kept),
        )

    async def counts(self, login: Login) -> Mapping[str, int]:
        lines = await self._query(login, sql.counts(LOCK_SECONDS), COUNT_SECONDS)
        return dict(parse_json(line.encode()) for line in lines)

    async def _query(
        self, login: Login, text: str, seconds: float = QUERY_SECONDS
    ) -> Sequence[str]:
        """Run a query and return its lines. It runs as the site's role, because a database may
        contain malicious functions.
        """
        client = _as_site(login, "psql", *QUERY)
        return await self._clients.query(client, text, unprivileged(), seconds)

    async def _administer(
        self, port: int, text: str, database: str = ADMINISTRATION
    ) -> Sequence[str]:
        server = self._server
        connection = (f"--host={server.sockets}", f"--port={port}", f"--username={server.role}")
        client = ClientProgram(
            arguments=(program("psql"), *QUERY, *connection, f"--dbname={database}")
        )
        return await self._clients.query(client, text, server.user)


def _as_site(login: Login, name: str, *options: str) -> ClientProgram:
    return ClientProgram(
        arguments=(program(name), *options, "--no-password", f"--dbname={sql.connection(login)}"),
        env={"PGPASSFILE": SECRET_FILE, "PGCONNECT_TIMEOUT": str(CONNECT_SECONDS)},
        secret=sql.password_file(login),
    )
