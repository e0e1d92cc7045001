"""Real database servers, run by ood's own code as unprivileged users in a temporary directory."""

from __future__ import annotations

import atexit
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import TypeVar, cast

from msgspec import structs
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.common.clock import MonotonicClock
from ood.databases.clients import ClientRunner, unprivileged_user
from ood.databases.mariadb.server import ManagedMariadb
from ood.databases.postgres.engine import PROGRAMS, ManagedPostgres, PostgresEngine, SystemPostgres
from ood.databases.redis import engine as redis_module
from ood.databases.redis.engine import RedisEngine
from ood.databases.server_process import create_server_directory
from ood.databases.shared_server import ManagedServer
from ood.model.logins import Login
from tests.support.ports import free_port

NO_POSTGRES = "" if any(PROGRAMS.glob("*/bin/postgres")) else "PostgreSQL (apt install postgresql)"
"""The package to install; empty if it is installed."""
NO_REDIS = "" if shutil.which("redis-server") else "Redis (apt install redis-server)"
NO_MARIADB = "" if shutil.which("mariadbd") else "MariaDB (apt install mariadb-server-core)"
NO_MONGODB = (
    ""
    if all(map(shutil.which, ("mongod", "mongodump", "mongorestore")))
    else "MongoDB and its tools (see docs/internals/dependencies.md)"
)

MEMORY = Path("/dev/shm")
"""Keep data in memory: the servers spend more time waiting for the disk than working."""
clock = MonotonicClock(reactor)  # type: ignore[arg-type]

S = TypeVar("S", bound=ManagedServer)


class SmallPostgres(ManagedPostgres):
    """A server with small log files, so that four at a time fit into a small tmpfs."""

    def init_command(self) -> tuple[str, ...]:
        return (*super().init_command(), "--wal-segsize=1")


class CopiedPostgres(ManagedPostgres):
    """Begins with a copy of an empty server, because ``initdb`` takes longer than most tests."""

    def init_command(self) -> tuple[str, ...]:
        return ("/bin/cp", "-RT", str(_empty_postgres()), str(self.data))


@cache
def _empty_postgres() -> Path:
    directory = Path(tempfile.mkdtemp(prefix="ood-db"))
    directory.chmod(0o755)
    atexit.register(shutil.rmtree, directory)
    model = SmallPostgres(reactor, clock, directory, server_user())
    create_server_directory(directory, model.user)
    subprocess.check_output([*model.init_command(), "--no-sync"], user=server_user(), cwd=directory)
    return model.data


class SmallMariadb(ManagedMariadb):
    """Like :class:`SmallPostgres`. By default, an empty server takes 150 MB."""

    sizes = (
        "--innodb-log-file-size=8M",
        "--innodb-temp-data-file-path=ibtmp1:2M:autoextend",
        "--aria-log-file-size=8M",
    )

    def init_command(self) -> tuple[str, ...]:
        return (*super().init_command(), *self.sizes)

    def command(self) -> Sequence[str]:
        return (*super().command(), *self.sizes)


def server_directory(case: TestCase, *, in_memory: bool = True) -> Path:
    """Return a directory that every user can reach, with a path short enough for sockets."""
    directory = Path(
        tempfile.mkdtemp(prefix="ood-db", dir=MEMORY if in_memory and MEMORY.is_dir() else None)
    )
    directory.chmod(0o755)
    case.addCleanup(shutil.rmtree, directory)
    return directory


def server_user() -> str | None:
    """Return the user to run servers as; they refuse to run as root."""
    return "nobody" if os.geteuid() == 0 else None


def managed(case: TestCase, kind: type[S]) -> S:
    """Return a new server that starts on demand."""
    # Tests that run side by side would all choose the usual port.
    own = type(kind.__name__, (kind,), {"usual_port": free_port()})
    server: S = own(reactor, clock, server_directory(case) / "server", server_user())
    case.addCleanup(lambda: Deferred.fromCoroutine(server.end()))
    return server


def postgres(case: TestCase) -> PostgresEngine:
    return PostgresEngine(ClientRunner(reactor), managed(case, CopiedPostgres))


def as_debian(server: ManagedPostgres) -> PostgresEngine:
    """Return an engine that treats a test's server as the system server from Debian's package."""
    administrator = {"user": server.user, "role": server.role}
    system = type("Server", (SystemPostgres,), {"sockets": server.sockets, **administrator})
    return PostgresEngine(ClientRunner(reactor), system())


def redis(case: TestCase, directory: Path | None = None) -> RedisEngine:
    """Return a Redis engine, which runs one server per database."""
    case.patch(redis_module, "FIRST_PORT", free_port())
    engine = RedisEngine(
        reactor, clock, directory or server_directory(case) / "redis", server_user()
    )
    case.addCleanup(lambda: Deferred.fromCoroutine(engine.end()))
    return engine


async def redis_cli(engine: RedisEngine, login: Login, text: str) -> list[str]:
    """Run ``text`` in redis-cli with a site's login; return the output lines."""
    return await ClientRunner(reactor).query(engine.shell(login), text, unprivileged_user())


async def psql(login: Login, text: str) -> str:
    """Run ``text`` in psql with a site's login; return the output."""
    shell = PostgresEngine.shell(cast(PostgresEngine, None), login)
    arguments = (*shell.arguments, "-XqAt", "--set=ON_ERROR_STOP=1")
    return await ClientRunner(reactor).run(structs.replace(shell, arguments=arguments), text=text)
