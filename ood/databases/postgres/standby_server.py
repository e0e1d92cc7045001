"""The PostgreSQL instance of an app with a standby."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.databases.engine_registry import PATRONI_FILE
from ood.databases.postgres.clone_server import PostgresCloneServer
from ood.databases.server_process import DATA
from ood.errors import Remedy, UnavailableError

PGDATA = f"{DATA}/pgdata"
"""Patroni replaces the data directory, so its user must own the parent, which has the socket."""


class PostgresStandbyServer(PostgresCloneServer):
    """An instance that Patroni runs. Only before and after that does ood start it."""

    def __init__(self, reactor: Any, clock: IReactorTime, directory: Path, user: str) -> None:
        super().__init__(reactor, clock, directory, user)
        self.data = directory / PGDATA

    @property
    def sockets(self) -> Path:
        return self.data.parent

    @property
    def _is_replicated(self) -> bool:
        return (self.directory / PATRONI_FILE).exists()

    def init_command(self) -> tuple[str, ...]:
        return (*super().init_command(), "--data-checksums")

    def command(self) -> Sequence[str]:
        return (*super().command(), "--synchronous_standby_names=")

    def start(self) -> None:
        if not self._is_replicated:
            super().start()

    async def reach(self, port: int = 0) -> int:
        if not self._is_replicated:
            return await super().reach(port)
        if not await self._responds():
            raise UnavailableError(
                "the app's PostgreSQL is not running", Remedy("see", "ood standby")
            )
        return self.port
