"""MariaDB, with a real server."""

from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from ood.data.clients import Clients, DatabaseError, TakenError
from ood.data.engines.mariadb import BEFORE, ManagedMariadb, MariadbEngine
from ood.errors import UnavailableError
from tests.support.databases import NO_MARIADB, as_debian, clock, managed, mysql

TABLES = """
CREATE TABLE pages (id int PRIMARY KEY AUTO_INCREMENT, title text);
INSERT INTO pages (title) VALUES ('DEFINER=`a`@`b`'), ('USE it, Grüße');
CREATE TABLE `it's "odd"` (page int, FOREIGN KEY (page) REFERENCES pages (id));
CREATE VIEW titles AS SELECT title FROM pages;
CREATE TRIGGER short BEFORE INSERT ON pages FOR EACH ROW SET NEW.title = LEFT(NEW.title, 5);
CREATE FUNCTION answer() RETURNS int DETERMINISTIC RETURN 42;
"""
COUNTS = {"pages": 2, 'it\'s "odd"': 0}


class MariadbTests(TestCase):
    skip = NO_MARIADB or None
    timeout = 120

    async def refused(self, work, kind=DatabaseError):
        """Return the error with which a coroutine fails."""
        return await self.assertFailure(Deferred.fromCoroutine(work), kind)

    async def test_engine(self):
        """Sites are isolated from each other, and loading a dump is atomic."""
        self.server = managed(self, ManagedMariadb)
        engine = MariadbEngine(Clients(reactor), self.server, self.server.directory, clock)
        wiki = await engine.login("a.b")
        await engine.create(wiki)
        await self.refused(engine.create(wiki), TakenError)
        other = await engine.login("axb")
        await engine.create(other)
        error = await self.refused(mysql(engine, replace(wiki, database="axb"), "SELECT 1"))
        self.assertIn("Access denied", error.message)
        await self.refused(engine.check(replace(wiki, password="wrong")))

        await mysql(engine, wiki, TABLES)
        self.assertEqual(await engine.counts(wiki), COUNTS)
        directory = Path(self.mktemp())
        directory.mkdir()
        await engine.dump(wiki, directory)
        await engine.load(other, directory)
        self.assertEqual(await engine.counts(other), COUNTS)
        titles = await mysql(engine, wiki, "SELECT title FROM titles")
        self.assertEqual(await mysql(engine, other, "SELECT title FROM titles"), titles)
        self.assertEqual(await mysql(engine, other, "SELECT answer()"), "42")

        await mysql(engine, wiki, "CREATE TABLE late (x int); DELETE FROM pages")
        dump = (directory / engine.file).read_bytes()
        now = {**COUNTS, "pages": 0, "late": 0}
        for wrong in (b"", dump[:-100], dump.replace(b"CREATE TABLE `pages`", b"CREATE THING")):
            (directory / engine.file).write_bytes(wrong)
            await self.refused(engine.load(wiki, directory))
            self.assertEqual(await engine.counts(wiki), now)
        (directory / engine.file).write_bytes(dump)
        await engine.load(wiki, directory)
        self.assertEqual(await engine.counts(wiki), COUNTS)
        await self.check_killed(engine, wiki)
        debian = as_debian(self.server)
        self.assertEqual((await debian.login("a.b")).port, wiki.port)
        await debian.drop(wiki)
        await engine.drop(wiki)
        await self.refused(engine.check(wiki))
        await engine.check(other)

    async def check_killed(self, engine, wiki):
        """After an interrupted load, the next start restores the previous contents."""
        saved = self.server.directory / BEFORE
        await engine.dump(wiki, saved)
        before = saved / f"127.0.0.1%3A{wiki.port}%3A{wiki.database}.sql"
        (saved / engine.file).rename(before)
        await mysql(engine, wiki, "SET foreign_key_checks = 0; DROP TABLE pages")
        await self.refused(engine.dump(wiki, Path(self.mktemp())), UnavailableError)
        engine.start([wiki])
        while before.exists():
            await deferLater(clock, 0.05)
        self.assertEqual(await engine.counts(wiki), COUNTS)
