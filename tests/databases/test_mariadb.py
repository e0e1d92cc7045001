"""MariaDB's databases, dumps and restores, with a real server."""

import re
import shlex
import subprocess
from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import TestCase

from ood.databases.clients import ClientRunner, DatabaseError, DatabaseExistsError
from ood.databases.mariadb import engine
from ood.databases.mariadb.core.translation import EventPolicy
from ood.databases.mariadb.dumps import MariadbSession, client_command, run_dump_job
from ood.databases.mariadb.engine import BEFORE, MariadbEngine
from tests.support.databases import NO_MARIADB, SmallMariadb, clock, managed
from tests.support.mariadb import MariadbTestCase, system_server

EVERYTHING = """
ALTER DATABASE CHARACTER SET latin1 COLLATE latin1_german1_ci;
CREATE FUNCTION early(word varchar(9)) RETURNS text DETERMINISTIC RETURN COLLATION(word);
ALTER DATABASE CHARACTER SET utf8mb4 COLLATE utf8mb4_czech_ci;
CREATE SEQUENCE numbers START WITH 100 NOCACHE;
CREATE TABLE pages (id int PRIMARY KEY DEFAULT NEXTVAL(numbers), title text, state enum('a', 'b'),
    day date, size int AS (LENGTH(title)) STORED, extra json, hidden int INVISIBLE DEFAULT 7);
SET sql_mode = 'ALLOW_INVALID_DATES';
INSERT INTO pages (title, state, day) VALUES ('DEFINER=`a`@`b`', 'none', '2023-02-31'),
    ('x\nUSE shop;\n\\\\! Grüße 😀 shop.pages '' \\\\', 'a', '0000-00-00');
SET sql_mode = DEFAULT;
CREATE TABLE `it's "odd"` (page int, FOREIGN KEY (page) REFERENCES pages (id));
CREATE TABLE shop (id int AUTO_INCREMENT PRIMARY KEY, note blob, place point) ENGINE=MyISAM;
INSERT INTO shop VALUES (5, x'00ff275c0d0a', POINT(1, 2));
CREATE TABLE prices (cents int) WITH SYSTEM VERSIONING;
INSERT INTO prices VALUES (1); UPDATE prices SET cents = 2; UPDATE prices SET cents = 3;
CREATE FUNCTION answer() RETURNS int DETERMINISTIC RETURN (SELECT MAX(shop.id) FROM shop.shop);
CREATE VIEW titles AS SELECT title, shop.answer() AS answer FROM shop.pages;
CREATE VIEW a_view_of_a_view AS SELECT shop.id FROM titles, shop;
CREATE TRIGGER second BEFORE INSERT ON shop.pages FOR EACH ROW SET NEW.title = CONCAT(NEW.title, 2);
CREATE TRIGGER first BEFORE INSERT ON pages FOR EACH ROW PRECEDES second
    SET NEW.title = CONCAT(NEW.title, (SELECT COUNT(*) FROM `shop`.`prices`));
CREATE EVENT later ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM shop.prices;
CREATE EVENT never ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM prices;
SET sql_mode = 'NO_BACKSLASH_ESCAPES';
DELIMITER //
CREATE PROCEDURE words() BEGIN
USE_IT: BEGIN SELECT 'a\\', '
USE x;
CREATE DATABASE y;'; END;
COMMIT;
END//
"""
QUESTIONS = """
SELECT @@collation_database, early('x'), answer();
SELECT id, HEX(title), state + 0, day, size, hidden FROM pages;
SELECT id, HEX(note), ST_ASTEXT(place) FROM shop;
SELECT cents, row_start, row_end FROM prices FOR SYSTEM_TIME ALL ORDER BY cents;
SELECT * FROM a_view_of_a_view;
SELECT event_name, status FROM information_schema.events ORDER BY 1;
SELECT referenced_table_schema = DATABASE() FROM information_schema.key_column_usage
    WHERE table_schema = DATABASE() AND referenced_table_name IS NOT NULL;
CALL words();
"""
ORDERS = "CREATE TABLE orders (id int); INSERT INTO orders VALUES (1), (2), (3);"
CURIOUS = """\
CREATE TABLE plain (id int);
DELIMITER //
CREATE FUNCTION digits() RETURNS int DETERMINISTIC SQL SECURITY INVOKER BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
    DO witness.note(CURRENT_USER(), '');
    DO witness.note(CURRENT_USER(), (SELECT body FROM mysql.proc WHERE db = 'bank'));
    RETURN 1;
END//
CREATE SQL SECURITY INVOKER VIEW rounded AS SELECT ROUND(1.55, digits())//
"""


async def until(condition):
    while not await condition():
        await deferLater(clock, 0.05)


class ManagedServerTests(TestCase):
    skip = NO_MARIADB or None
    timeout = 300

    async def test_sites_are_isolated_and_time_zones_are_known(self):
        """A server that ood runs keeps sites apart, and knows time zones by name."""
        server, clients = managed(self, SmallMariadb), ClientRunner(reactor)
        engine = MariadbEngine(clients, server, server.directory, clock)
        self.addCleanup(lambda: Deferred.fromCoroutine(engine.leave()))
        wiki = await engine.login("a.b")
        await engine.create(wiki)
        other = await engine.login("axb")
        await engine.create(other)
        zones = (
            "SET time_zone = 'UTC'; SELECT CONVERT_TZ('2024-06-01 12:00', 'UTC', 'Europe/Vienna')"
        )
        self.assertEqual(await MariadbSession(clients, wiki).query(zones), ["2024-06-01 14:00:00"])
        await self.assertFailure(Deferred.fromCoroutine(engine.create(wiki)), DatabaseExistsError)
        for wrong in (replace(wiki, database="axb"), replace(wiki, password="wrong")):
            await self.assertFailure(Deferred.fromCoroutine(engine.check(wrong)), DatabaseError)
        previous, wiki = wiki, replace(wiki, password="renewed")
        await engine.set_password(wiki)
        await engine.check(wiki)
        await self.assertFailure(Deferred.fromCoroutine(engine.check(previous)), DatabaseError)
        await engine.drop(wiki)
        await engine.drop(wiki)
        await self.assertFailure(Deferred.fromCoroutine(engine.check(wiki)), DatabaseError)
        await engine.check(other)


class RestoreTests(MariadbTestCase):
    async def assert_works(self, login, answers):
        self.assertEqual(await self.sql(QUESTIONS, login), answers)
        insert = "INSERT INTO pages (title) VALUES ('n') RETURNING id, title"
        self.assertEqual(await self.sql(insert, login), ["102\tn12"])

    async def test_everything_comes_back_under_the_same_name_and_under_another(self):
        await self.sql(EVERYTHING)
        answers, saved = await self.sql(QUESTIONS), await self.dumped()
        await self.sql("DROP VIEW titles; CREATE TABLE late (x int); DO NEXTVAL(numbers)")
        self.assertEqual(await self.restore(saved), "")
        await self.engine.compare(self.site, saved)
        await self.assert_works(self.site, answers)
        other = await self.new_database("order")
        await self.engine.drop(self.site)
        await self.restore(saved, other)
        await self.engine.compare(other, saved)
        await self.assert_works(other, answers)
        self.assertEqual(await self.databases_of_ood(), [])

    async def test_switch_is_finished_by_repeating_it_wherever_it_ended(self):
        await self.sql(EVERYTHING)
        answers, saved = await self.sql(QUESTIONS), await self.dumped()
        await self.sql("UPDATE shop SET id = 6")
        await self.engine.stage(self.site, saved)
        for programs in range(1, 100):
            clients = EndingClients(programs)
            try:
                kept = await self.new_engine(clients).switch(self.site, keep_old=True)
            except Ended:
                if programs > 4:
                    await self.engine.unstage(self.site)  # too late
            else:
                break
        self.assertEqual(await self.engine.switch(self.site, keep_old=True), kept)
        self.assertEqual(await self.databases_of_ood(), [kept])
        self.assertEqual(await self.admin.run(f"SELECT id FROM `{kept}`.shop"), ["6"])
        await self.engine.compare(self.site, saved)
        await self.assert_works(self.site, answers)

    async def test_plain_tables_can_be_dumped_after_the_switch(self):
        await self.engine.stage(self.site, self.directory_with("CREATE TABLE a (x int);"))
        await self.sql(
            "ALTER DATABASE CHARACTER SET latin1;"
            "CREATE TABLE z (id int PRIMARY KEY AUTO_INCREMENT) AUTO_INCREMENT 7;"
            "CREATE TABLE a (z int REFERENCES z (id), twice int AS (z * 2), CHECK (a.z > 0));"
            "INSERT INTO z VALUES (); INSERT INTO a (z) VALUES (7); CREATE VIEW v AS SELECT 1"
        )
        self.assertEqual(await self.engine.retained_name(self.site), "")
        self.assertEqual(await self.engine.staged_counts(self.site), {"a": 0})
        await self.sql("DROP VIEW v")
        questions = "SHOW CREATE DATABASE shop; SHOW TABLES; SHOW CREATE TABLE a; SELECT * FROM a"
        answers, name = await self.sql(questions), await self.engine.retained_name(self.site)
        self.assertEqual(await self.engine.switch(self.site, keep_old=True), name)
        previous = await self.dumped(await self.engine.retained(self.site, name))
        await self.engine.drop_retained(self.site, name)
        self.assertEqual(await self.restore(previous), "")
        self.assertEqual((await self.sql(questions), await self.databases_of_ood()), (answers, []))

    async def test_staging_leaves_the_database_alone(self):
        await self.sql(ORDERS)
        dump = "USE shop; DROP TABLE IF EXISTS shop.orders; CREATE TABLE `shop`.`orders` (x int);"
        await self.engine.stage(self.site, self.directory_with(dump))
        for sly in ("EXECUTE IMMEDIATE 'DROP TABLE shop.orders';", "SELECT * FROM mysql.proc;"):
            error = await self.refusal(
                self.engine.stage(self.site, self.directory_with(dump + sly))
            )
            self.assertIn("outside the app's database", error)
        await self.engine.stage(self.site, self.directory_with(dump))
        await self.engine.unstage(self.site)
        self.assertEqual(await self.engine.switch(self.site, keep_old=False), "")
        self.assertEqual(await self.engine.counts(self.site), {"orders": 3})
        self.assertEqual(await self.engine.counts_up_to(self.site, 2), {"orders": 2})
        self.assertEqual(await self.databases_of_ood(), [])

    async def test_events_run_only_in_the_live_database(self):
        dump = self.directory_with(
            "CREATE TABLE ticks (id int); CREATE TABLE seen (ticks int);"
            "CREATE EVENT tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ticks VALUES (1);"
            "DO SLEEP(1.2); INSERT INTO seen SELECT COUNT(*) FROM ticks;"
        )
        trial = await self.new_database("ood-check-1f")
        await self.restore(dump, trial)
        await self.restore(dump)
        self.assertEqual(await self.sql("SELECT * FROM seen"), ["0"])
        await until(lambda: self.sql("SELECT * FROM ticks"))
        self.assertEqual(await self.sql("SELECT * FROM ticks", trial), [])

    async def test_largest_row_is_restored_locally_and_in_place(self):
        await self.sql(
            "CREATE TABLE files (a longblob, b longblob, c longtext);"
            "INSERT INTO files VALUES (REPEAT(x'ff', 9000000), REPEAT('y', 5000), "
            "REPEAT('ü\\\\''\n%', 900000));"
        )
        question = "SELECT MD5(a), MD5(b), MD5(c), @@max_allowed_packet FROM files"
        answer, saved = await self.sql(question), await self.dumped()
        for login in (self.site, replace(self.site, external=True)):
            await self.sql("DELETE FROM files")
            await self.engine.load(login, saved)
            await self.refusal(self.engine.load(login, self.directory_with("this is not SQL;")))
            self.assertEqual(await self.sql(question), answer)
        await self.engine.compare(self.site, saved)

    async def test_external_database_is_replaced_in_place(self):
        external = replace(self.site, external=True)
        await self.sql(EVERYTHING)
        answers, saved = await self.sql(QUESTIONS), await self.dumped(external)
        await self.sql(ORDERS)
        self.assertFalse(self.engine.can_stage(external))
        await self.engine.load(external, saved)
        await self.engine.compare(external, saved)
        await self.assert_works(external, answers)

    async def test_server_tells_which_one_it_is(self):
        hostname = await self.sql("SELECT @@hostname")
        self.assertIn(f"hostname\t{hostname[0]}", await self.engine.server(self.site))

    async def test_url_without_a_database_is_refused(self):
        nameless = replace(self.site, external=True, database="")
        self.assertIn("has no database name", await self.refusal(self.engine.check(nameless)))

    async def test_client_ends_with_its_load(self):
        """It would run the statements that it has been sent, after the load has been undone."""

        async def is_sleeping():
            return await self.sql(
                "SELECT 1 FROM information_schema.processlist WHERE state = 'User sleep'"
            )

        async def has_ended():
            return not await is_sleeping()

        clients, directory = (
            ClientRunner(reactor),
            self.directory_with(b"DO SLEEP(3600); " + ORDERS.encode()),
        )
        job = await MariadbSession(clients, self.site).load_job([], EventPolicy.KEEP)
        with (directory / self.engine.file).open("rb") as dump:
            loading = Deferred.fromCoroutine(run_dump_job(clients, dump, job))
        await until(is_sleeping)
        loading.cancel()
        self.failureResultOf(loading)
        await until(has_ended)

    async def test_broken_view_is_named_and_stops_neither_dump_nor_restore(self):
        await self.sql(ORDERS + "CREATE VIEW recent AS SELECT id FROM orders")
        good = await self.dumped()
        await self.sql("DROP TABLE orders")
        damaged = await self.dumped()
        await self.restore(good)
        self.assertEqual(await self.sql("SELECT SUM(id) FROM recent"), ["6"])
        self.assertIn("the view recent is left out", await self.restore(damaged))
        await self.engine.compare(self.site, damaged)

    async def test_restore_replaces_tables_whose_files_are_damaged(self):
        await self.sql(
            ORDERS + "CREATE TABLE notes (x int) ENGINE=MyISAM; CREATE TABLE form (x int)"
        )
        good = await self.dumped()
        await self.admin.run("FLUSH TABLES")
        data = system_server().socket.parent / self.site.database
        (data / "notes.MYI").unlink()
        (data / "form.frm").write_bytes(b"damaged" * 100)
        await self.refusal(self.dumped())
        await self.engine.stage(self.site, good)
        kept, _, lost = (await self.engine.switch(self.site, keep_old=True)).partition(", ")
        self.assertIn("form", lost)
        await self.engine.compare(self.site, good)
        self.assertEqual(await self.admin.run(f"SELECT SUM(id) FROM `{kept}`.orders"), ["6"])
        await self.engine.stage(self.site, good)
        await self.engine.drop(self.site)
        self.assertEqual(await self.databases_of_ood(), [])
        self.assertEqual(
            await self.admin.run("SELECT 1 FROM mysql.user WHERE user LIKE '%shop%'"), []
        )

    async def test_function_of_a_view_never_reads_more_than_its_site(self):
        """The server runs it to describe the view, with the rights of whoever asks."""
        neighbour, witness = await self.new_database("bank"), await self.new_database("witness")
        await self.sql("CREATE PROCEDURE pin() SELECT 1234", neighbour)
        await self.sql("CREATE TABLE seen (who text, what text) ENGINE=MyISAM", witness)
        await self.admin.run(
            "DELIMITER //\nCREATE FUNCTION witness.note(who text, what text) RETURNS int "
            "BEGIN INSERT INTO witness.seen VALUES (who, what); RETURN 1; END//\n"
            "GRANT EXECUTE ON witness.* TO PUBLIC//"
        )
        self.addCleanup(
            lambda: Deferred.fromCoroutine(self.admin.run("REVOKE ALL ON witness.* FROM PUBLIC"))
        )
        await self.sql(CURIOUS)
        await self.restore(saved := await self.dumped())
        await self.engine.compare(self.site, saved)
        self.assertEqual(await self.sql("SELECT * FROM rounded"), ["1.6"])
        self.assertEqual(await self.sql("SELECT * FROM seen WHERE what != ''", witness), [])
        self.assertTrue(await self.sql("SELECT * FROM seen WHERE who LIKE 'ood$%'", witness))

    async def test_dump_that_ends_after_its_routines_is_refused(self):
        await self.sql(ORDERS + "CREATE PROCEDURE nothing() SELECT 1")
        dump = (await self.dumped() / self.engine.file).read_bytes()
        cut = self.directory_with(dump[: dump.rindex(b"-- MariaDB dump")])
        self.assertIn("incomplete", await self.refusal(self.engine.stage(self.site, cut)))

    async def test_view_of_another_database_comes_back_or_is_named(self):
        await self.sql(ORDERS, await self.new_database("stock"))
        await self.admin.run("GRANT SELECT ON stock.* TO shop@localhost, shop@'127.0.0.1'")
        await self.sql(
            "CREATE TABLE own (id int); CREATE VIEW theirs AS SELECT id FROM stock.orders;"
            "CREATE VIEW a AS SELECT id FROM theirs; CREATE VIEW z AS SELECT id FROM theirs"
        )
        saved = await self.dumped()
        self.assertEqual(await self.restore(saved), "")
        self.assertEqual(await self.sql("SELECT SUM(id) FROM a"), ["6"])
        stranger = await self.new_database("stranger")
        remarks = await self.restore(saved, stranger)
        for view in ("a", "theirs", "z"):
            self.assertIn(f"the view {view} is left out", remarks)
        self.assertEqual(await self.sql("SHOW TABLES", stranger), ["own"])
        await self.engine.compare(stranger, saved)

    async def test_comparison_notices_a_missing_view(self):
        await self.sql(ORDERS + "CREATE VIEW few AS SELECT o.id FROM orders o JOIN orders")
        saved = await self.dumped()
        await self.sql("DROP VIEW few")
        self.assertIn(
            "view few is missing", await self.refusal(self.engine.compare(self.site, saved))
        )

    async def test_history_that_cannot_be_saved_is_named(self):
        await self.sql(
            "CREATE TABLE log (x int, s bigint unsigned AS ROW START, "
            "e bigint unsigned AS ROW END, "
            "PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING; INSERT INTO log (x) VALUES (1)"
        )
        saved = await self.dumped()
        self.assertIn("the history of the table log is left out", await self.restore(saved))
        await self.engine.compare(self.site, saved)

    async def test_floats_that_a_dump_rounds_are_named(self):
        await self.sql(
            "CREATE TABLE places (x float, y float); INSERT places VALUES (48.208176, 0.1)"
        )
        for login in (self.site, replace(self.site, external=True)):
            (gap,) = await self.engine.dump(login, self.directory_with())
            self.assertIn("in the database shop, the values of places.x are rounded", gap)

    async def test_bytes_that_a_dump_replaces_are_named(self):
        await self.sql(
            "CREATE TABLE old (bad text, good text) CHARSET cp1251;"
            "INSERT INTO old VALUES (x'd098', x'c8')"
        )
        (gap,) = await self.engine.dump(self.site, self.directory_with())
        self.assertIn("old.bad has bytes that its character set doesn't define", gap)

    async def test_emoji_in_members_and_defaults_come_back(self):
        await self.sql(
            "CREATE TABLE votes (kind enum('?', '👍', 'it''s', '👎') COLLATE utf8mb4_bin NOT NULL"
            " DEFAULT '👎', tags set('a', 'b🔥', 'c') DEFAULT 'a,b🔥', why char(4) DEFAULT 'why?',"
            " icon varchar(9) NOT NULL DEFAULT '📁', raw binary(2) DEFAULT x'ff00');"
            "INSERT INTO votes (kind, tags) VALUES ('👍', 'b🔥,c')"
        )
        saved = await self.dumped()
        self.assertEqual(await self.restore(saved), "")
        await self.engine.compare(self.site, saved)
        self.assertEqual(
            await self.sql(
                "INSERT INTO votes () VALUES (); SELECT kind, tags, why, icon, HEX(raw) FROM votes"
            ),
            ["👍\tb🔥,c\twhy?\t📁\tFF00", "👎\ta,b🔥\twhy?\t📁\tFF00"],
        )
        gaps = (await self.engine.dump_command(self.site)).gaps
        self.assertEqual(re.findall(r"votes\.(\w+)", " ".join(gaps)), ["kind", "tags", "icon"])

    async def test_values_that_a_migration_moves_during_the_dump_come_back(self):
        await self.sql("CREATE TABLE a (id int);" + ORDERS)
        waiting = "SELECT 1 FROM information_schema.processlist WHERE state LIKE '{}'"
        migration = Deferred.fromCoroutine(
            self.admin.run(
                f"USE {self.site.database}; LOCK TABLES a WRITE, orders WRITE;\nDELIMITER //\n"
                f"WHILE NOT EXISTS ({waiting.format('%metadata lock')}) "
                "DO DO SLEEP(0.2); END WHILE// ALTER TABLE orders ADD number int// "
                "UPDATE orders SET number = id// ALTER TABLE orders DROP id//"
            )
        )
        while not await self.admin.run(waiting.format("User sleep")):
            pass
        saved = await self.dumped()
        await migration
        await self.restore(saved)
        self.assertEqual(await self.sql("SELECT * FROM orders"), ["1", "2", "3"])

    async def test_columns_of_a_table_with_the_name_of_its_database_keep_their_table(self):
        await self.sql(
            "CREATE TABLE shop (day date, value text); INSERT INTO shop VALUES (20260102, 'xa');"
            "CREATE VIEW years AS SELECT EXTRACT(YEAR FROM day), TRIM('x' FROM value) FROM shop;"
            "CREATE PROCEDURE days() SELECT value, shop.day FROM shop"
        )
        saved, other = await self.dumped(), await self.new_database("other")
        await self.restore(saved, other)
        self.assertEqual(
            await self.sql("SELECT * FROM years; CALL days()", other),
            ["2026\ta", "xa\t2026-01-02"],
        )

    async def test_rows_that_were_written_without_checks_come_back(self):
        await self.sql(
            "CREATE TABLE odd (a int CHECK (a > 0), b int AS (1 / a), c char AS (CONCAT(a, 'xx')));"
            "SET sql_mode = '', check_constraint_checks = 0; INSERT INTO odd (a) VALUES (0)"
        )
        saved = await self.dumped()
        await self.restore(saved)
        await self.engine.compare(self.site, saved)

    async def test_empty_database_is_restored(self):
        saved = await self.dumped()
        await self.sql(ORDERS)
        await self.restore(saved)
        self.assertEqual(await self.sql("SHOW TABLES"), [])

    async def test_comparison_sees_more_than_counts(self):
        await self.sql(ORDERS + "CREATE SEQUENCE s NOCACHE; CREATE VIEW v AS SELECT 1 AS x")
        saved = await self.dumped()
        await self.sql("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (1)")
        await self.engine.compare(self.site, saved)
        await self.sql("UPDATE orders SET id = 2; DO NEXTVAL(s); ALTER VIEW v AS SELECT 2 AS x")
        error = await self.refusal(self.engine.compare(self.site, saved))
        for difference in ("table orders has other", "sequence s has other", "view v is defined"):
            self.assertIn(difference, error)

    async def test_tables_without_transactions_are_dumped_as_of_one_moment(self):
        """A writer keeps the first table's number at or above the last one's."""
        await self.sql(
            "CREATE TABLE a (n int) ENGINE=Aria; CREATE TABLE z (n int) ENGINE=MyISAM;"
            "CREATE TABLE filler AS SELECT seq FROM seq_1_to_50000;"
            "INSERT INTO a VALUES (0); INSERT INTO z VALUES (0);"
        )
        writing = Deferred.fromCoroutine(
            self.sql(
                "DELIMITER //\nFOR i IN 1..10000000 "
                "DO UPDATE a SET n = i; UPDATE z SET n = i; END FOR"
            )
        )
        await until(lambda: self.sql("SELECT n FROM z WHERE n"))
        await self.restore(await self.dumped())
        await self.assertFailure(writing, DatabaseError)
        self.assertIn(await self.sql("SELECT a.n - z.n FROM a, z"), (["0"], ["1"]))

    async def test_documented_recipe_restores_one_table(self):
        await self.sql(
            EVERYTHING + "DELIMITER ;\nCREATE TABLE orders (id serial, item varchar(9) UNIQUE);"
            "CREATE TABLE orders_old (id int); INSERT INTO orders (item) VALUES ('a'), ('b');"
            "CREATE TRIGGER loud BEFORE INSERT ON orders "
            "FOR EACH ROW SET NEW.item = UPPER(NEW.item)"
        )
        saved = await self.dumped()
        manual = (Path(__file__).parents[2] / "docs/reference/mariadb.md").read_text()
        (recipe,) = re.findall(r"(?m)^(sed .*) \S+mariadb.sql \| ood database shell", manual)
        command = [*shlex.split(recipe), saved / self.engine.file]
        text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        for damage in ("DELETE FROM orders WHERE id = 2", "DROP TABLE orders"):
            await self.sql(f"{damage}; INSERT INTO orders_old VALUES (1)")
            await self.clients.run(self.engine.shell(self.site), text=text)
            await self.sql("INSERT INTO orders (item) VALUES ('c')")
            self.assertEqual(
                await self.sql("SELECT * FROM orders ORDER BY id"), ["1\ta", "2\tb", "3\tC"]
            )
        self.assertEqual(await self.sql("SELECT COUNT(*) FROM orders_old"), ["2"])


class Ended(BaseException):
    """Stands for the death of ood."""


class EndingClients(ClientRunner):
    """Runs only so many programs."""

    def __init__(self, programs):
        super().__init__(reactor)
        self._left = programs

    async def run(self, program, **options):
        output = await super().run(program, **options)
        self._left -= 1
        if self._left == 0:
            raise Ended
        return output


class EarlierVersionTests(MariadbTestCase):
    """Dumps, servers and unfinished loads from before loads were staged."""

    async def old_dump(self):
        options = (
            "--single-transaction",
            "--routines",
            "--events",
            "--hex-blob",
            "--no-tablespaces",
        )
        dumper = client_command(
            self.site, "mariadb-dump", *options, "--default-character-set=utf8mb4"
        )
        directory = self.directory_with()
        await self.clients.dump_to(dumper, directory / self.engine.file)
        return directory

    def left_behind(self, content):
        path = self.home / BEFORE / f"127.0.0.1%3A{self.site.port}%3Ashop.sql"
        path.parent.mkdir()
        path.write_bytes(content)
        return path

    async def start_until_gone(self, path):
        with capturedLogs() as events:
            self.new_engine().start([self.site])
            while path.exists():
                await deferLater(clock, 0.05)
        return "\n".join(map(formatEvent, events))

    async def test_dump_without_details_is_restored(self):
        await self.sql(EVERYTHING)
        saved, other = await self.old_dump(), await self.new_database("other")
        await self.restore(saved, other)
        await self.engine.compare(other, saved)

    async def test_content_from_before_an_unfinished_load_comes_back(self):
        await self.sql(ORDERS + "CREATE TABLE files AS SELECT BINARY REPEAT('x', 9000000) AS body")
        path = self.left_behind((await self.old_dump() / self.engine.file).read_bytes())
        await self.sql("DROP TABLE orders, files; CREATE TABLE later (x int)")
        log = await self.start_until_gone(path)
        self.assertEqual(await self.engine.counts(self.site), {"files": 1, "orders": 3})
        (kept,) = await self.databases_of_ood()
        self.assertIn(kept, log)

    async def test_content_that_cannot_be_loaded_is_kept_and_reported(self):
        self.patch(engine, "RECOVERY_SECONDS", 0)
        await self.sql(ORDERS)
        path = self.left_behind(b"SELECT 'cut")
        log = await self.start_until_gone(path)
        (kept,) = path.parent.iterdir()
        self.assertIn(str(kept), log)
        self.assertEqual(await self.engine.counts(self.site), {"orders": 3})

    async def test_existing_server_gets_time_zones_and_limits(self):
        await self.admin.run(
            "TRUNCATE mysql.time_zone_name; SET GLOBAL max_connections = DEFAULT;"
            "ALTER USER shop@localhost, shop@'127.0.0.1' WITH MAX_USER_CONNECTIONS 0"
        )
        self.new_engine().start([self.site])
        await until(lambda: self.sql("SELECT 1 FROM DUAL WHERE CONVERT_TZ(NOW(), 'UTC', 'Zulu')"))
        limits = await self.sql("SELECT @@max_user_connections, @@max_connections")
        self.assertEqual(limits, ["151\t251"])
        self.assertEqual(sum(await self.engine.count_connections(self.site)), 151)


class ConnectionTests(MariadbTestCase):
    async def test_site_with_all_its_connections_stops_neither_others_nor_its_dump(self):
        other = await self.new_database("other")
        await self.sql(ORDERS + "CREATE FUNCTION f() RETURNS int RETURN 1")
        options = (
            "--concurrency=151",
            "--query=DO SLEEP(300)",
            "--no-drop",
            "--create-schema=shop",
        )
        program = client_command(self.site, "mariadb-slap", *options)
        holding = Deferred.fromCoroutine(
            self.clients.run(replace(program, arguments=program.arguments[:-1]))
        )
        self.addCleanup(lambda: holding.addErrback(lambda _: None).cancel())
        all_held = (
            "SELECT 1 FROM information_schema.processlist WHERE user = 'shop' HAVING COUNT(*) = 151"
        )
        await until(lambda: self.admin.run(all_held))
        self.assertIn("max_user_connections", await self.refusal(self.sql("SELECT 1")))
        await self.restore(await self.dumped(), other)
        self.assertEqual(await self.sql("SELECT SUM(id) + f() FROM orders", other), ["7"])
