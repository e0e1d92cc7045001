"""Redis, with a real server for each site."""

from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.data.clients import DatabaseError
from ood.data.engines.redis import BEFORE, CONFIGURATION, SNAPSHOT
from ood.data.serverprocess import DATA
from tests.support.databases import NO_REDIS, redis


class RedisTests(TestCase):
    skip = NO_REDIS or None
    timeout = 120

    async def refused(self, work, kind=DatabaseError):
        """Return the error with which a coroutine fails."""
        return await self.assertFailure(Deferred.fromCoroutine(work), kind)

    async def test_engine(self):
        """Sites have servers of their own, which a dump replaces as a whole or not at all."""
        engine = redis(self)
        shop = await engine.login("shop")
        await engine.create(shop)
        wiki = await engine.login("wiki")
        await engine.create(wiki)
        self.assertNotEqual(shop.port, wiki.port)
        await self.refused(engine.check(replace(wiki, password=shop.password)))
        self.assertEqual((engine._place(wiki) / CONFIGURATION).stat().st_mode & 0o777, 0o600)
        for command in ("CONFIG SET dir /tmp", "REPLICAOF 10.0.0.1 6379", "SHUTDOWN"):
            (said, *_) = await engine._ask(shop, command)
            self.assertIn("unknown command", said)

        await engine._ask(shop, "SET one 1\nSETEX short 100 2\nSELECT 3\nSET two 2")
        counts = {"db0": 1, "db3": 1}
        self.assertEqual(await engine.counts(shop), counts)
        directory = Path(self.mktemp())
        directory.mkdir()
        await engine.dump(shop, directory)
        await engine.load(wiki, directory)
        self.assertEqual(await engine.counts(wiki), counts)
        await engine._ask(wiki, "FLUSHALL\nSET late 1")
        dump = (directory / engine.file).read_bytes()
        (directory / engine.file).write_bytes(dump[:60])
        await self.refused(engine.load(wiki, directory))
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.end()
        engine.start([wiki])
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.end()  # killed before the server has read a dump that breaks it
        snapshot = engine._place(wiki) / DATA / SNAPSHOT
        snapshot.rename(engine._place(wiki) / BEFORE)
        snapshot.write_bytes(b"broken")
        engine.start([wiki])
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.drop(wiki)
        self.assertFalse(engine._place(wiki).exists())
        self.assertEqual(await engine.counts(shop), counts)
