"""A real PostgreSQL server with one site, for the engine's tests."""

from __future__ import annotations

from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.databases.clients import ClientRunner
from ood.databases.postgres.engine import PostgresEngine
from ood.databases.postgres.server import SuperuserSession
from ood.errors import OodError
from ood.model.logins import Login
from tests.support.databases import NO_POSTGRES, CopiedPostgres, managed, psql


class PostgresCase(TestCase):
    skip = NO_POSTGRES or None
    timeout = 300

    async def setUp(self) -> None:  # type: ignore[override]
        self.server = managed(self, CopiedPostgres)
        self.engine = PostgresEngine(ClientRunner(reactor), self.server)
        self.shop = await self.site("shop")
        self.superuser = SuperuserSession(ClientRunner(reactor), self.server, self.shop.port)

    async def site(self, name: str) -> Login:
        login = await self.engine.login(name)
        await self.engine.create(login)
        return login

    async def sql(self, text: str, login: Login | None = None) -> str:
        return (await psql(login or self.shop, text)).strip()

    def directory(self, dump: bytes | None = None) -> Path:
        directory = Path(self.mktemp())
        directory.mkdir()
        if dump is not None:
            (directory / self.engine.file).write_bytes(dump)
        return directory

    async def dumped(self, login: Login | None = None) -> Path:
        directory = self.directory()
        await self.engine.dump(login or self.shop, directory)
        return directory

    async def restore(self, directory: Path, login: Login | None = None) -> Sequence[str]:
        """Stage a dump and switch to it; return the remarks."""
        remarks = await self.engine.stage(login or self.shop, directory)
        await self.engine.switch(login or self.shop, keep_old=False)
        return remarks

    async def refusal(self, work: Coroutine[Any, Any, object]) -> str:
        """Return the error with which a coroutine fails."""
        return str(await self.assertFailure(Deferred.fromCoroutine(work), OodError))

    async def databases(self) -> list[str]:
        query = "SELECT datname FROM pg_database WHERE oid >= 16384 ORDER BY 1;"
        return list(await self.superuser.run(query))
