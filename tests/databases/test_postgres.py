"""PostgreSQL, with a real server."""

import socket
from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.databases import shared_server
from ood.databases.clients import ClientRunner, DatabaseError, DatabaseExistsError
from ood.databases.postgres.engine import PostgresEngine, program_path
from ood.databases.server_process import LOG
from ood.model.logins import ClientProgram
from ood.net.listen import port_is_free
from tests.support.databases import NO_POSTGRES, SmallPostgres, as_debian, managed, psql

TABLES = """
CREATE EXTENSION pgcrypto;
CREATE TABLE pages (id serial PRIMARY KEY, title text);
INSERT INTO pages (title) VALUES ('one'), ('two');
CREATE SCHEMA other;
CREATE VIEW other.titles AS SELECT title FROM pages;
CREATE TABLE other."A table" (id int REFERENCES pages);
SELECT lo_from_bytea(0, 'large');
"""
OTHER_OBJECTS = """
CREATE TYPE mood AS ENUM ('good');
CREATE TYPE pair AS (one int, two mood);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE FUNCTION same(mood) RETURNS mood LANGUAGE sql AS 'SELECT $1';
CREATE TABLE places (id int GENERATED ALWAYS AS IDENTITY, at earth) PARTITION BY RANGE (id);
CREATE TABLE near PARTITION OF places DEFAULT;
CREATE STATISTICS both_columns ON id, title FROM pages;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM pages;
"""


class PostgresTests(TestCase):
    """All checks share one server, since starting one takes a second."""

    skip = NO_POSTGRES or None
    timeout = 120

    async def test_sites_are_isolated_and_loading_a_dump_is_atomic(self):
        """Sites are isolated from each other, and loading a dump is atomic."""
        self.server = managed(self, SmallPostgres)
        self.engine = PostgresEngine(ClientRunner(reactor), self.server)
        await self.check_port_taken_at_the_last_moment()
        self.wiki = await self.engine.login("wiki.example")
        await self.engine.create(self.wiki)
        await self.check_sites()
        await self.check_dumps()
        await self.check_extensions()
        debian = as_debian(self.server)
        self.assertEqual((await debian.login("wiki.example")).port, self.wiki.port)
        await debian.drop(self.wiki)
        await debian.create(self.wiki)

    async def refused(self, work, kind=DatabaseError):
        """Return the error with which a coroutine fails."""
        return await self.assertFailure(Deferred.fromCoroutine(work), kind)

    async def check_port_taken_at_the_last_moment(self):
        with socket.create_server(("127.0.0.1", 0)) as other:
            taken, stale = other.getsockname()[1], [True]
            self.patch(type(self.server), "usual_port", taken)
            self.patch(
                shared_server,
                "port_is_free",
                lambda port: (stale and stale.pop()) or port_is_free(port),
            )
            self.assertGreater(await self.server.reach(), taken)

    async def check_sites(self):
        """A site owns its database, other sites can't connect, and passwords are not logged."""
        engine, wiki = self.engine, self.wiki
        self.assertEqual(wiki.database, "wiki_example")
        server = self.server
        administrator = (f"--host={server.sockets}", f"--port={wiki.port}", "--dbname=postgres")
        await ClientRunner(reactor).run(
            ClientProgram(arguments=(program_path("psql"), *administrator)),
            user=server.user,
            text="ALTER SYSTEM SET log_statement = 'all'; SELECT pg_reload_conf();",
        )
        shop = await engine.login("wiki_example")
        self.assertEqual(shop.database, "wiki_example_2")
        await engine.create(shop)
        await self.refused(engine.create(shop), DatabaseExistsError)
        await psql(shop, TABLES)
        there = {"database": wiki.database}
        refused = await self.refused(psql(replace(shop, **there), "SELECT 1"))
        self.assertIn("permission denied for database", refused.message)
        await self.refused(psql(replace(shop, password="wrong"), "SELECT 1"))
        log = (self.server.directory / LOG).read_text()
        self.assertIn("CREATE ROLE", log)
        self.assertNotIn(shop.password, log)
        await engine.drop(shop)
        await engine.drop(shop)
        await engine.create(shop)

    async def check_dumps(self):
        """A dump can be loaded into any database, and replaces all of it or nothing."""
        engine, wiki, directory = self.engine, self.wiki, Path(self.mktemp())
        await psql(wiki, TABLES)
        counts = {"pages": 2, "other.A table": 0}
        self.assertEqual(await engine.counts(wiki), counts)
        directory.mkdir()
        await engine.dump(wiki, directory)
        copy = await engine.login("check")
        await engine.create(copy)
        await engine.load(copy, directory)
        self.assertEqual(await engine.counts(copy), counts)
        await psql(wiki, "DROP SCHEMA other CASCADE; CREATE TABLE late AS SELECT 1")
        dump = (directory / engine.file).read_bytes()
        (directory / engine.file).write_bytes(dump[: len(dump) * 9 // 10])
        await self.refused(engine.load(wiki, directory))
        self.assertEqual(await engine.counts(wiki), {"pages": 2, "late": 1})
        self.assertEqual(await engine.counts_up_to(wiki, 1), {"pages": 1, "late": 1})
        (directory / engine.file).write_bytes(dump)
        await engine.load(wiki, directory)
        await engine.load(wiki, directory)
        self.assertEqual(await engine.counts(wiki), counts)
        self.assertEqual(await psql(wiki, "SELECT count(*) FROM pg_largeobject_metadata"), "1\n")

    async def check_extensions(self):
        """A load keeps the extensions that only an administrator may create."""
        engine, server, directory = self.engine, self.server, Path(self.mktemp())
        maps = await engine.login("maps")
        await engine.create(maps)
        await psql(maps, "CREATE EXTENSION cube")
        administrator = (f"--host={server.sockets}", f"--port={maps.port}", "--dbname=maps")
        await ClientRunner(reactor).run(
            ClientProgram(arguments=(program_path("psql"), *administrator)),
            user=server.user,
            text="CREATE EXTENSION earthdistance; "
            "CREATE SCHEMA tools; CREATE EXTENSION pgstattuple SCHEMA tools; "
            "GRANT USAGE ON SCHEMA tools TO maps;",
        )
        await psql(maps, TABLES + OTHER_OBJECTS)
        counts = await engine.counts(maps)
        directory.mkdir()
        await engine.dump(maps, directory)
        await psql(maps, "DELETE FROM pages; CREATE TABLE late ()")
        await engine.load(maps, directory)
        self.assertEqual(await engine.counts(maps), counts)
        self.assertEqual(await psql(maps, "SELECT count(*) FROM pg_extension"), "5\n")
