"""Restoring ood's own dumps beside a live database, in a real PostgreSQL."""

from __future__ import annotations

import contextlib
import os
import pwd
import subprocess
from pathlib import Path

import msgspec
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.threads import deferToThread
from zope.interface.verify import verifyObject

from ood.cli.data.database_client import DatabaseClientError, write_dump
from ood.databases.clients import ClientRunner
from ood.databases.postgres import server
from ood.databases.postgres.dumps import METADATA
from ood.databases.postgres.engine import PostgresEngine
from ood.databases.service import SCRATCH
from ood.interfaces.data import IRetainingEngine
from tests.databases.postgres_support import PostgresCase
from tests.support.databases import server_directory

ORDERS = (
    "CREATE TABLE orders (id serial PRIMARY KEY, item text); INSERT INTO orders VALUES (1, 'a');"
)
COUNT = "SELECT count(*) FROM orders"
BY_ADMINISTRATOR = """
SET search_path = public;
CREATE ROLE reporter LOGIN;
CREATE EXTENSION earthdistance;
CREATE SCHEMA tools;
CREATE EXTENSION pgstattuple SCHEMA tools;
GRANT USAGE ON SCHEMA tools TO shop;
GRANT EXECUTE ON FUNCTION tools.pgstattuple(regclass) TO shop;
GRANT CONNECT ON DATABASE shop TO reporter;
GRANT SELECT ON orders TO reporter;
CREATE SCHEMA reports AUTHORIZATION reporter;
CREATE TABLE reports.audit AS SELECT 'private' AS entry;
ALTER TABLE reports.audit OWNER TO reporter;
CREATE FUNCTION mighty() RETURNS name SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user';
CREATE PUBLICATION everything FOR ALL TABLES WITH (publish = 'insert');
CREATE FUNCTION watch() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER watcher ON sql_drop EXECUTE FUNCTION watch();
ALTER DATABASE shop SET app.secret = 'it''s \\ here';
ALTER ROLE reporter IN DATABASE shop SET work_mem = '7MB';
"""
BY_SITE = """
ALTER DATABASE shop SET search_path = "$user", public, "A, b";
ALTER DATABASE shop SET timezone = 'Asia/Tokyo';
ALTER ROLE shop SET work_mem = '5MB';
ALTER ROLE shop IN DATABASE shop SET statement_timeout = '9min';
COMMENT ON DATABASE shop IS 'The shop';
CREATE PUBLICATION feed FOR TABLE orders;
CREATE TABLE hidden AS SELECT timestamptz '2020-01-01Z';
ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
"""
PROPERTIES = """
SHOW search_path; SHOW timezone; SHOW work_mem; SHOW statement_timeout; SHOW app.secret;
SELECT shobj_description(oid, 'pg_database'), has_database_privilege('reporter', oid, 'CONNECT'),
    has_database_privilege('public', oid, 'CONNECT'),
    (SELECT count(*) FROM pg_db_role_setting WHERE setdatabase = pg_database.oid)
FROM pg_database WHERE datname = current_database();
SELECT pubname, puballtables, pubupdate FROM pg_publication ORDER BY 1;
SELECT extname, extnamespace::regnamespace FROM pg_extension ORDER BY 1;
SELECT tuple_count FROM tools.pgstattuple('orders'::regclass);
SELECT has_table_privilege('reporter', 'orders', 'SELECT'),
    has_schema_privilege('reporter', 'reports', 'CREATE');
"""


class SwitchTests(PostgresCase):
    async def test_live_database_changes_only_with_the_switch(self) -> None:
        verifyObject(IRetainingEngine, self.engine)
        await self.sql(ORDERS)
        saved = await self.dumped()
        await self.sql("INSERT INTO orders VALUES (2)")
        await self.engine.stage(self.shop, saved)
        await self.engine.unstage(self.shop)
        await self.engine.switch(self.shop, keep_old=False)
        await self.engine.stage(self.shop, saved)
        self.assertEqual(await self.sql(COUNT), "2")

        busy = Deferred.fromCoroutine(self.sql("SELECT pg_sleep(600)"))
        while await self.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'") != "1":
            pass
        next_run = PostgresEngine(ClientRunner(reactor), self.server)
        kept = await next_run.switch(self.shop, keep_old=True)
        await self.assertFailure(busy, Exception)
        self.assertEqual(await next_run.switch(self.shop, keep_old=True), kept)
        self.assertEqual(await self.sql(COUNT), "1")
        self.assertEqual(await self.sql(COUNT, replace(self.shop, database=kept)), "2")

        await self.engine.stage(self.shop, saved)
        await self.engine.drop(self.shop)
        self.assertEqual(await self.databases(), [])
        self.assertEqual(await self.superuser.run("SELECT 1 FROM pg_user WHERE NOT usesuper"), [])

    async def test_dump_after_the_switch_has_the_previous_rows_and_settings(self) -> None:
        await self.sql(ORDERS)
        await self.engine.stage(self.shop, await self.dumped())
        await self.sql("INSERT INTO orders VALUES (2); ALTER ROLE shop SET work_mem = '5MB'")
        self.assertEqual([*(await self.engine.staged_counts(self.shop)).values()], [1])
        name = await self.engine.retained_name(self.shop)
        self.assertEqual(await self.engine.switch(self.shop, keep_old=True), name)
        self.assertEqual((await self.sql(COUNT), await self.sql("SHOW work_mem")), ("1", "4MB"))
        previous = await self.dumped(await self.engine.retained(self.shop, name))
        await self.engine.drop_retained(self.shop, name)
        await self.engine.load(self.shop, previous)
        self.assertEqual((await self.sql(COUNT), await self.sql("SHOW work_mem")), ("2", "5MB"))
        self.assertEqual(await self.databases(), ["shop"])

    async def test_switch_can_be_repeated_after_an_interruption_at_any_step(self) -> None:
        await self.sql(ORDERS)
        saved = await self.dumped()
        for steps in range(6):
            await self.sql("INSERT INTO orders VALUES (2)")
            await self.engine.stage(self.shop, saved)
            interrupted = PostgresEngine(_Interrupting(steps), self.server)
            with contextlib.suppress(CancelledError):
                await interrupted.switch(self.shop, keep_old=False)
            await self.engine.switch(self.shop, keep_old=False)
            self.assertEqual((await self.sql(COUNT), await self.databases()), ("1", ["shop"]))

    async def test_sites_with_similar_names_keep_their_own_staged_loads(self) -> None:
        sites = [await self.site("x" * 62 + end) for end in "ab"]
        for login in sites:
            dump = f"CREATE TABLE mine AS SELECT '{login.user}';"
            await self.engine.stage(login, self.directory(dump.encode()))
        await self.engine.drop(sites[1])
        await self.engine.switch(sites[0], keep_old=False)
        self.assertEqual(await self.sql("TABLE mine", sites[0]), sites[0].user)

    async def test_late_failure_after_large_objects_changes_nothing(self) -> None:
        await self.sql(
            f"{ORDERS} SELECT lo_from_bytea(0, 'picture');"
            "CREATE FUNCTION same(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1';"
            "CREATE INDEX ON orders (same(id));"
            "CREATE OR REPLACE FUNCTION same(int) RETURNS int IMMUTABLE LANGUAGE plpgsql"
            " AS 'BEGIN RETURN 1 / ($1 - 1); END';"
        )
        saved = await self.dumped()
        await self.sql("INSERT INTO orders VALUES (2), (3)")
        for login in (self.shop, replace(self.shop, external=True)):
            self.assertIn("CREATE INDEX", await self.refusal(self.engine.load(login, saved)))
            self.assertEqual((await self.sql(COUNT), await self.databases()), ("3", ["shop"]))

    async def test_damaged_or_missing_database_is_replaced(self) -> None:
        await self.sql(ORDERS)
        saved = await self.dumped()
        path = await self.sql("SELECT pg_relation_filepath('pg_class'); ")
        await self.superuser.run("CHECKPOINT;")
        await self.server.end()
        (self.server.data / path).write_bytes(b"\xff" * 8192)
        (self.server.data / path).with_name("pg_internal.init").unlink(missing_ok=True)
        await self.refusal(self.dumped())
        await self.restore(saved)
        self.assertEqual(await self.sql(COUNT), "1")
        await self.engine.drop(self.shop)
        await self.restore(saved)
        self.assertEqual(await self.sql(COUNT), "1")


class _Interrupting(ClientRunner):
    """Is cancelled as it starts a program, after it has run a number of them."""

    def __init__(self, programs: int) -> None:
        super().__init__(reactor)
        self._left = programs

    async def run(self, *arguments, **options):
        running = Deferred.fromCoroutine(super().run(*arguments, **options))
        self._left -= 1
        if self._left < 0:
            running.cancel()
        return await running


class ContentTests(PostgresCase):
    async def during_migration(self, dump):
        """Return the result of ``dump``, during which a table is rewritten."""
        await self.sql(ORDERS)
        migration = Deferred.fromCoroutine(
            self.sql(
                "BEGIN; ALTER TABLE orders ALTER item TYPE char(5); DO $$ BEGIN "
                "WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) "
                "LOOP PERFORM pg_sleep(0.05); END LOOP; END $$; COMMIT"
            )
        )
        while not await self.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"):
            pass
        try:
            return await dump()
        finally:
            await migration

    async def dump_as_command(self, file: str) -> list[str]:
        program = msgspec.to_builtins(await self.engine.dump_command(self.shop))
        return await deferToThread(write_dump, program, file)

    async def test_table_that_a_migration_rewrites_during_the_dump_keeps_its_rows(self) -> None:
        await self.restore(await self.during_migration(self.dumped))
        self.assertEqual(await self.sql(COUNT), "1")

    async def test_dump_command_keeps_the_rows_of_a_rewritten_table(self) -> None:
        saved = Path(self.mktemp()).absolute()
        saved.mkdir()
        await self.during_migration(lambda: self.dump_as_command(str(saved / self.engine.file)))
        await self.restore(saved)
        self.assertEqual(await self.sql(COUNT), "1")

    async def test_dump_into_a_pipe_fails_if_a_table_is_rewritten(self) -> None:
        with self.assertRaisesRegex(DatabaseClientError, "may lack rows: public.orders"):
            await self.during_migration(lambda: self.dump_as_command(os.devnull))

    async def test_all_but_rows_comes_back_here_and_in_a_new_database(self) -> None:
        await self.sql(f"{ORDERS} CREATE EXTENSION cube; {BY_SITE}")
        await self.superuser.run(BY_ADMINISTRATOR, "shop")
        expected = await self.sql(PROPERTIES)
        saved = await self.dumped()
        await self.sql("ALTER ROLE shop RESET ALL; ALTER DATABASE shop SET work_mem = '1MB'")
        for login in (self.shop, await self.site("other")):
            remarks = "\n".join(await self.restore(saved, login))
            self.assertEqual(await self.sql(PROPERTIES, login), expected)
            await self.engine.compare(login, saved)
            self.assertIn("CREATE EVENT TRIGGER watcher", remarks)
            self.assertIn("FUNCTION public.mighty() belongs to the app now", remarks)
            self.assertEqual(await self.sql("SELECT mighty()", login), login.user)
            self.assertEqual(
                await self.superuser.run("TABLE public.hidden;", login.database),
                ["2020-01-01 00:00:00+00"],
            )

    async def test_dump_of_an_earlier_release_brings_its_settings(self) -> None:
        """Its test also finds the administrator's extensions, as a restore in place does."""
        await self.sql(ORDERS + BY_SITE)
        await self.superuser.run("CREATE EXTENSION dblink SCHEMA public;", "shop")
        saved, other = await self.dumped(), await self.site(SCRATCH)
        (saved / METADATA).unlink()
        await self.restore(saved, other)
        await self.engine.compare(other, saved)
        settings = await self.sql("SHOW timezone; SHOW statement_timeout", other)
        self.assertEqual(settings, "Asia/Tokyo\n9min")

    async def test_setting_that_the_server_lacks_is_named_and_blocks_nothing(self) -> None:
        await self.sql(ORDERS + BY_SITE)
        saved = await self.dumped()
        text = (saved / METADATA).read_text()
        (saved / METADATA).write_text(text.replace("work_mem", "gone").replace("Tokyo", "Gone"))
        remarks = await self.restore(saved)
        self.assertEqual([remark.split()[5] for remark in remarks], ["TimeZone,", "gone,"])
        self.assertEqual(await self.sql("SHOW statement_timeout"), "9min")

    async def test_locale_and_encoding_come_back(self) -> None:
        await self.superuser.run(
            "DROP DATABASE shop;"
            "CREATE DATABASE shop OWNER shop TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'"
            " LOCALE_PROVIDER icu ICU_LOCALE 'sv';"
        )
        await self.sql("CREATE TABLE cheese AS SELECT U&'K\\00e4se'")
        saved, other = await self.dumped(), await self.site("other")
        await self.restore(saved, other)
        await self.engine.compare(other, saved)
        self.assertEqual(
            await self.sql("SHOW server_encoding; SELECT 'a' < 'B'", other), "LATIN1\nt"
        )
        foreign = b"CREATE DATABASE a LOCALE = 'xx_XX.utf8';\n\\c a\nCREATE TABLE a ();"
        (remark,) = await self.restore(self.directory(foreign))
        self.assertIn("lacks the locale xx_XX.utf8", remark)

    async def test_schema_of_the_dumps_role_stays_in_the_search_path(self) -> None:
        dump = (
            b"CREATE SCHEMA old; CREATE TABLE old.orders (); ALTER TABLE old.orders OWNER TO old;"
        )
        external = replace(await self.site("other"), external=True)
        (remark,) = await self.engine.load(external, self.directory(dump))
        await self.sql(remark.partition("shell: ")[2], external)
        await self.restore(self.directory(dump))
        self.assertEqual([await self.sql(COUNT), await self.sql(COUNT, external)], ["0", "0"])

    async def test_new_database_gets_the_search_path_of_the_external_one(self) -> None:
        external = replace(await self.site("other"), external=True)
        await self.sql('CREATE SCHEMA "A, b"; ALTER ROLE other SET search_path = "A, b";', external)
        await self.sql(ORDERS, external)
        await self.restore(await self.dumped(external))
        self.assertEqual(await self.sql(COUNT), "1")

    async def test_dump_alone_gets_no_extension_that_needs_the_superuser(self) -> None:
        dump = self.directory(b"CREATE EXTENSION IF NOT EXISTS dblink WITH SCHEMA public;")
        refusal = await self.refusal(self.restore(dump))
        self.assertIn("shop -c 'CREATE EXTENSION dblink CASCADE'", refusal)
        await self.superuser.run("CREATE EXTENSION dblink SCHEMA public;", "template1")
        await self.restore(dump)

    async def test_functions_that_need_a_search_path_are_restored(self) -> None:
        await self.sql(
            """
CREATE FUNCTION lowered(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';
CREATE FUNCTION slug(text) RETURNS text IMMUTABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN lowered($1); END';
CREATE FUNCTION inlined(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lowered($1)';
CREATE TABLE pages (title text CHECK (slug(title) <> ''),
    short text GENERATED ALWAYS AS (inlined(title)) STORED);
INSERT INTO pages VALUES ('Home');
"""
            + (
                "CREATE INDEX ON pages (slug(title));"
                if await self.superuser.version() < 17
                else ""
            )
        )
        saved = await self.dumped()
        await self.restore(saved)
        await self.engine.compare(self.shop, saved)

    async def test_comparisons_by_the_operators_of_extensions_are_restored(self) -> None:
        await self.sql(
            "CREATE EXTENSION hstore; CREATE EXTENSION citext;"
            "CREATE TABLE users (tags hstore, name citext, nick citext);"
            "INSERT INTO users VALUES ('', 'Ann', 'ANN');"
            "CREATE TRIGGER changed BEFORE UPDATE ON users FOR EACH ROW"
            "  WHEN (old.tags IS DISTINCT FROM new.tags)"
            "  EXECUTE FUNCTION suppress_redundant_updates_trigger();"
            "CREATE VIEW renamed AS SELECT * FROM users WHERE name IS DISTINCT FROM nick"
        )
        await self.restore(await self.dumped())
        self.assertEqual(await self.sql("SELECT count(*) FROM renamed"), "0")

    async def test_nulls_in_arrays_are_restored_whatever_the_site_has_set(self) -> None:
        await self.sql(
            "CREATE TABLE lists AS SELECT ARRAY[NULL] AS list;"
            "ALTER DATABASE shop SET array_nulls = off"
        )
        await self.restore(await self.dumped())
        self.assertEqual(await self.sql("SELECT list[1] IS NULL FROM lists"), "t")

    async def test_dump_command_reads_what_a_policy_hides_from_the_site(self) -> None:
        await self.sql(
            ORDERS + "ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"
        )
        command, saved = await self.engine.dump_command(self.shop), self.directory()
        user = pwd.getpwnam(command.user) if command.user else None
        await ClientRunner(reactor).dump_to(command, saved / self.engine.file, user=user)
        await self.restore(saved)
        self.assertEqual(await self.superuser.run("TABLE public.orders", "shop"), ["1|a"])

    async def test_site_with_privileges_in_another_database_can_be_removed(self) -> None:
        guest = await self.site("guest")
        await self.sql(
            ORDERS + "GRANT SELECT ON orders TO guest; GRANT CONNECT ON DATABASE shop TO guest"
        )
        await self.engine.drop(guest)
        await self.refusal(self.sql(COUNT, replace(guest, database="shop")))
        self.assertEqual((await self.engine.login("guest")).user, "guest_2")

    async def test_more_large_objects_than_locks_are_restored(self) -> None:
        """With the default settings, it takes 15,000 of them."""
        await self.superuser.run(
            "ALTER SYSTEM SET max_locks_per_transaction = 10;ALTER SYSTEM SET max_connections = 20;"
        )
        await self.server.end()
        await self.server.reach()
        await self.sql("SELECT count(lo_from_bytea(0, 'x')) FROM generate_series(1, 250);\n" * 12)
        removal = self.sql("SELECT count(lo_unlink(oid)) FROM pg_largeobject_metadata")
        self.assertIn("out of shared memory", await self.refusal(removal))
        saved = await self.dumped()
        for login in (self.shop, replace(self.shop, external=True)):
            await self.engine.load(login, saved)
            self.assertEqual(await self.sql("SELECT count(*) FROM pg_largeobject_metadata"), "3000")

    async def test_comparison_names_what_differs_though_counts_are_equal(self) -> None:
        await self.sql(f"{ORDERS} INSERT INTO orders VALUES (2, 'b'); SELECT lo_from_bytea(7, 'a')")
        saved = await self.dumped()
        await self.sql("UPDATE orders SET item = item WHERE id = 1")  # changes the order
        await self.engine.compare(self.shop, saved)
        await self.sql(
            "UPDATE orders SET item = 'c' WHERE id = 1; SELECT lo_put(7, 0, 'b');"
            "SELECT nextval('orders_id_seq'); ALTER TABLE orders DROP CONSTRAINT orders_pkey"
        )
        refusal = await self.refusal(self.engine.compare(self.shop, saved))
        for name in ("rows of public.orders", "large objects", "orders_id_seq", "orders_pkey"):
            self.assertIn(name, refusal)

    async def test_newer_programs_do_not_write_the_dump(self) -> None:
        programs = server_directory(self)
        for installed in server.PROGRAMS.iterdir():
            (programs / installed.name).symlink_to(installed)
        (programs / "99/bin").mkdir(parents=True)
        (programs / "99/bin/pg_dump").symlink_to("/bin/false")
        self.patch(server, "PROGRAMS", programs)
        await self.sql(ORDERS)
        await self.restore(await self.dumped())
        self.assertNotIn("/99/", self.engine.dumping(self.shop).arguments[0])


class RoleTests(PostgresCase):
    async def test_reserved_names_are_avoided(self) -> None:
        names = [(await self.site(name)).user for name in ("pg.example", "pg", "pg", "public")]
        self.assertEqual(names, ["db_pg_example", "pg", "db_pg", "public_2"])

    async def test_site_at_its_limit_leaves_room_for_others_and_for_ood(self) -> None:
        """The limit also reaches a site of an earlier release, when ood starts."""
        await self.superuser.run("ALTER ROLE shop CONNECTION LIMIT -1;")
        await self.sql(ORDERS)
        self.engine.start([self.shop])
        while await self.sql("SELECT rolconnlimit FROM pg_roles WHERE rolname = 'shop'") == "-1":
            pass
        _, limit = await self.engine.connections(self.shop)
        self.assertIn(limit, range(80, 90))
        self.hold_connections(limit)
        while await self.engine.connections(self.shop) != (limit, limit):
            pass
        self.assertIn("too many connections", await self.refusal(self.sql(COUNT)))
        self.assertEqual(await self.sql("SELECT 1", await self.site("other")), "1")
        command = await self.engine.dump_command(self.shop)
        await ClientRunner(reactor).dump_to(command, Path(self.mktemp()), user=self.server.user)
        await self.restore(await self.dumped())
        self.assertEqual(await self.sql(COUNT), "1")

    def hold_connections(self, number: int) -> None:
        shop = self.shop
        script = Path(self.mktemp())
        script.write_text("SELECT pg_sleep(600);")
        holder = subprocess.Popen(
            [
                server.program_path("pgbench"),
                "-n",
                f"-c{number}",
                f"-f{script}",
                shop.database,
            ],
            env={
                "PGHOST": shop.host,
                "PGPORT": str(shop.port),
                "PGUSER": shop.user,
                "PGPASSWORD": shop.password,
            },
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(holder.wait)
        self.addCleanup(holder.kill)
