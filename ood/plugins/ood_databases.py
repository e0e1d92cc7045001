"""The built-in database engines."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.interfaces import IReactorTime
from twisted.plugin import IPlugin
from zope.interface import implementer

from ood.databases.clients import ClientRunner
from ood.databases.mariadb.clone_server import MariadbCloneServer, MariadbProductionEngine
from ood.databases.mariadb.server import USER, ManagedMariadb, SystemMariadb
from ood.databases.mongodb.engine import MongodbEngine
from ood.databases.postgres.clone_server import PostgresCloneServer, PostgresProductionEngine
from ood.databases.postgres.engine import ADMINISTRATOR, ManagedPostgres, SystemPostgres
from ood.databases.redis.engine import RedisEngine
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker

SYSTEMD = Path("/run/systemd/system")
"""Exists if systemd is running, and therefore manages the services of Debian's packages."""


@implementer(IPlugin, IDatabaseEngineMaker)
@dataclass(eq=False)
class Maker:
    """A plugin that creates one of the built-in database engines."""

    name: str
    _make: Callable[[Any, IReactorTime, Path], IDatabaseEngine]

    def make(self, reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
        return self._make(reactor, clock, directory)


def _postgres(reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
    """Use Debian's service as root; in a container or for other users, ood runs the server."""
    user = ADMINISTRATOR if os.geteuid() == 0 else None
    is_system = user and SYSTEMD.is_dir()
    server = SystemPostgres() if is_system else ManagedPostgres(reactor, clock, directory, user)
    for_clones = partial(PostgresCloneServer, reactor, clock, user=user)

    def for_standby(instance: Path) -> PostgresCloneServer:
        from ood.databases.postgres.standby_server import PostgresStandbyServer  # noqa: PLC0415 - few servers need it

        return PostgresStandbyServer(reactor, clock, instance, ADMINISTRATOR)

    return PostgresProductionEngine(ClientRunner(reactor), server, for_clones, for_standby)


def _mariadb(reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
    user = USER if os.geteuid() == 0 else None
    is_system = user and SYSTEMD.is_dir()
    server = SystemMariadb() if is_system else ManagedMariadb(reactor, clock, directory, user)
    for_clones = partial(MariadbCloneServer, reactor, clock, user=user)
    return MariadbProductionEngine(ClientRunner(reactor), server, directory, clock, for_clones)


postgres = Maker("postgres", _postgres)
mariadb = Maker("mariadb", _mariadb)
mongodb = Maker("mongodb", MongodbEngine)
redis = Maker("redis", RedisEngine)
