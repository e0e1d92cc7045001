"""The built-in database engines."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from twisted.internet.interfaces import IReactorTime
from twisted.plugin import IPlugin
from zope.interface import implementer

from ood.data.clients import Clients
from ood.data.engines.mariadb import MariadbEngine
from ood.data.engines.mariadb_server import USER, ManagedMariadb, SystemMariadb
from ood.data.engines.mongodb import MongodbEngine
from ood.data.engines.postgres import ADMINISTRATOR, ManagedPostgres, PostgresEngine, SystemPostgres
from ood.data.engines.redis import RedisEngine
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker

SYSTEMD = Path("/run/systemd/system")
"""Exists if systemd is running, and therefore manages the services of Debian's packages."""


@implementer(IPlugin, IDatabaseEngineMaker)
@dataclass(eq=False)
class Maker:
    name: str
    _make: Callable[[Any, IReactorTime, Path], IDatabaseEngine]

    def make(self, reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
        return self._make(reactor, clock, directory)


def _postgres(reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
    """Use Debian's service as root; in a container or for other users, ood runs the server."""
    root = os.geteuid() == 0
    if root and SYSTEMD.is_dir():
        return PostgresEngine(Clients(reactor), SystemPostgres())
    server = ManagedPostgres(reactor, clock, directory, ADMINISTRATOR if root else None)
    return PostgresEngine(Clients(reactor), server)


def _mariadb(reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
    root = os.geteuid() == 0
    if root and SYSTEMD.is_dir():
        return MariadbEngine(Clients(reactor), SystemMariadb(), directory, clock)
    server = ManagedMariadb(reactor, clock, directory, USER if root else None)
    return MariadbEngine(Clients(reactor), server, directory, clock)


postgres = Maker("postgres", _postgres)
mariadb = Maker("mariadb", _mariadb)
mongodb = Maker("mongodb", MongodbEngine)
redis = Maker("redis", RedisEngine)
