"""Clones' databases are on servers of their own, which tell whether an app has used them."""

from __future__ import annotations

import os
from functools import partial

from pymongo import MongoClient
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.common.ports import PORT_BLOCK
from ood.databases.clients import ClientRunner
from ood.databases.logins import url_of
from ood.databases.mariadb.dumps import MariadbSession
from ood.databases.service import Databases
from ood.interfaces.data import IDescribingEngine
from ood.model.document import App
from ood.net.listen import port_is_free
from ood.plugins import ood_databases
from tests.support.databases import NO_MARIADB, NO_MONGODB, NO_POSTGRES, psql, server_directory
from tests.support.ports import port_block


class InstanceCase(TestCase):
    timeout = 200
    engine = ""

    async def setUp(self):
        # Otherwise a test that runs beside this one may take a port that has just been freed.
        self.patch(os, "environ", {**os.environ, PORT_BLOCK: str(port_block())})
        self.top = server_directory(self, in_memory=False)
        self.patch(ood_databases, "SYSTEMD", self.top / "missing")
        self.apps = {"shop": App(), "staging": App(clone_of="shop")}
        self.databases = self.opened()
        self.addCleanup(lambda: Deferred.fromCoroutine(self.databases.end()))
        self.shop = await self.databases.provide("shop", self.engine)

    def opened(self):
        maker = getattr(ood_databases, self.engine)
        makers = {self.engine: partial(maker.make, reactor, reactor, self.top / self.engine)}
        return Databases(self.top / "logins.json", self.top, lambda: makers, lambda: self.apps)

    async def clone(self, name="staging", original="shop"):
        login = await self.databases.provide(name, self.engine, clone_of=original)
        self.assertNotEqual(login.port, self.shop.port)
        return login

    async def assert_only_the_app_counts(self, login, use):
        engine = self.databases.engine_of(login)
        before = await engine.activity(login)
        for query in (engine.check, engine.size, engine.counts):
            await query(login)
        if IDescribingEngine.providedBy(engine):
            await engine.column_types(login)
        self.assertEqual(await engine.activity(login), before)
        await use()
        self.assertGreater(await engine.activity(login), before)

    async def assert_server_goes_with(self, name, login):
        await self.databases.remove(name)
        self.assertTrue(port_is_free(login.port))
        self.assertFalse((self.top / login.instance).exists())


class PostgresTests(InstanceCase):
    skip = NO_POSTGRES or None
    engine = "postgres"

    async def test_clones_share_a_server_like_productions_while_they_exist(self):
        administrator = await self.databases.engine(self.engine)._superuser()
        await administrator.run(
            "CREATE ROLE reports; CREATE EXTENSION pg_buffercache SCHEMA public;\n"
            "ALTER SYSTEM SET timezone = 'Asia/Tokyo';",
            "template1",
        )
        staging, other = await self.clone(), await self.clone("other")
        self.assertEqual(staging.port, other.port)
        self.assertEqual(await psql(staging, "SHOW timezone"), "Asia/Tokyo\n")
        await psql(staging, "CREATE TABLE orders (); GRANT SELECT ON orders TO reports")
        (dump := self.top / "dump").mkdir()
        engine = self.databases.engine_of(other)
        (dump / engine.file).write_text(
            "CREATE EXTENSION IF NOT EXISTS pg_buffercache;\nCREATE TABLE a ();\n"
        )
        self.assertEqual(await engine.load(other, dump), [])
        await self.assert_only_the_app_counts(staging, lambda: psql(staging, "TABLE orders"))
        preview = await self.clone("preview", "staging")
        self.assertNotEqual(preview.port, staging.port)
        await self.assert_server_goes_with("preview", preview)
        await self.databases.remove("other")
        self.assertNotIn("other", await psql(staging, "SELECT datname FROM pg_database"))
        await self.assert_server_goes_with("staging", staging)

    async def test_crash_during_a_move_leaves_only_the_recorded_database(self):
        old = await self.databases.provide("staging", self.engine)
        for switches in (False, True):
            self.assertEqual(self.databases.misplaced("staging"), [old])
            async with self.databases.successor("staging", old) as new:
                if switches:
                    await self.databases.switch("staging", new)
                await self.databases.end()
                self.patch(self.databases, "discard", lambda _: self.databases.stopService())
            self.databases = self.opened()
            self.databases.startService()
            await self.databases.provide("shop", self.engine)  # waits for the cleanup
            await self.databases.engine_of(self.shop).connections(self.shop)  # and for the server
            names = await psql(self.shop, "SELECT datname FROM pg_database")
            self.assertEqual(self.databases.of("staging"), [new if switches else old])
            self.assertEqual((self.top / new.instance).exists(), switches)
            self.assertEqual("staging" in names, not switches)


class MariadbTests(InstanceCase):
    skip = NO_MARIADB or None
    engine = "mariadb"

    async def test_clone_has_a_server_like_productions_while_it_exists(self):
        administrator = self.databases.engine(self.engine)._admin
        await administrator.run("SET GLOBAL sql_mode = '', time_zone = 'Asia/Tokyo';")
        staging = await self.clone()
        query = MariadbSession(ClientRunner(reactor), staging).query
        self.assertEqual(await query("SELECT @@sql_mode = '', @@time_zone;"), ["1\tAsia/Tokyo"])
        for text in ("CREATE TABLE orders (id int);", "SELECT * FROM orders;"):
            await self.assert_only_the_app_counts(staging, partial(query, text))
        await self.assert_server_goes_with("staging", staging)


class MongodbTests(InstanceCase):
    skip = NO_MONGODB or None
    engine = "mongodb"

    async def test_only_the_apps_logins_count_as_activity(self):
        async def use():
            with MongoClient(url_of(self.engine, self.shop)) as client:
                client.get_database().orders.insert_one({})

        await use()
        await self.assert_only_the_app_counts(self.shop, use)
