"""Redis, with a real server for each site."""

from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.data.clients import DatabaseError
from ood.data.engines.redis import BEFORE, CONFIGURATION, SNAPSHOT
from ood.data.serverprocess import DATA
from tests.support.databases import NO_REDIS, redis, redis_cli, server_directory


class RedisTests(TestCase):
    skip = NO_REDIS or None
    timeout = 120

    async def refused(self, work, kind=DatabaseError):
        """Return the error with which a coroutine fails."""
        return await self.assertFailure(Deferred.fromCoroutine(work), kind)

    async def test_engine(self):
        """Each site has its own server, and loading a dump is atomic."""
        servers = server_directory(self) / "redis"
        engine = redis(self, servers)
        shop = await engine.login("shop")
        await engine.create(shop)
        wiki = await engine.login("wiki")
        await engine.create(wiki)
        home = servers / str(wiki.port)
        self.assertNotEqual(shop.port, wiki.port)
        await self.refused(engine.check(replace(wiki, password=shop.password)))
        self.assertEqual((home / CONFIGURATION).stat().st_mode & 0o777, 0o600)
        for command in ("CONFIG SET dir /tmp", "REPLICAOF 10.0.0.1 6379", "SHUTDOWN"):
            (said, *_) = await redis_cli(engine, shop, command)
            self.assertIn("unknown command", said)

        await redis_cli(engine, shop, "SET one 1\nSETEX short 100 2\nSELECT 3\nSET two 2")
        counts = {"db0": 1, "db3": 1}
        self.assertEqual(await engine.counts(shop), counts)
        directory = Path(self.mktemp())
        directory.mkdir()
        await engine.dump(shop, directory)
        await engine.load(wiki, directory)
        self.assertEqual(await engine.counts(wiki), counts)
        await redis_cli(engine, wiki, "FLUSHALL\nSET late 1")
        dump = (directory / engine.file).read_bytes()
        (directory / engine.file).write_bytes(dump[:60])
        await self.refused(engine.load(wiki, directory))
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.end()
        engine.start([wiki])
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.end()  # simulate a kill before the server has read a corrupt dump
        snapshot = home / DATA / SNAPSHOT
        snapshot.rename(home / BEFORE)
        snapshot.write_bytes(b"broken")
        engine.start([wiki])
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.drop(wiki)
        self.assertFalse(home.exists())
        self.assertEqual(await engine.counts(shop), counts)
