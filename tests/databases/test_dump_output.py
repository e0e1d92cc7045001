"""Dumps that are compressed, streamed, or finished in the background."""

import os
from pathlib import Path
from types import SimpleNamespace

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.process import reapProcessHandlers
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import TestCase

from ood.databases.clients import ClientRunner, DatabaseError
from ood.databases.dumps import zstd
from ood.databases.dumps.output import DumpOutput
from ood.databases.postgres import background_dump
from ood.model.data.dumps import DumpOptions
from ood.model.logins import ClientProgram
from ood.snapshots.interruption import Interruption
from ood.snapshots.saving import database_dumper
from tests.databases.postgres_support import PostgresCase
from tests.support.mariadb import MariadbTestCase

TABLES = """
CREATE TABLE articles AS SELECT md5(id::text) FROM generate_series(1, 30000) AS id;
CREATE TABLE orders (id serial, item text); INSERT INTO orders (item) VALUES ('tea');
"""
"""The articles are dumped first, and don't fit into the pipes."""


class Upload:
    """A sink that reads nothing until ``gate`` fires."""

    def __init__(self, gate=None):
        self.gate = gate
        self.files = {}

    async def __call__(self, path, pipe):
        if self.gate is not None:
            await self.gate
        self.files[path] = await deferToThread(self._read, os.dup(pipe))

    @staticmethod
    def _read(pipe):
        with open(pipe, "rb") as file:
            return file.read()

    def fetch(self):
        ((path, content),) = self.files.items()
        with path.open("xb") as file:
            file.write(content)


async def dumped(case, login, **options):
    directory = Path(case.mktemp())
    dumper = database_dumper.DatabaseDumper(
        SimpleNamespace(engine_of=lambda _: case.engine), reactor
    )
    saved = await dumper.dump(login, directory, Interruption(), DumpOptions(**options))
    return directory, saved.omitted


class CompressionTests(TestCase):
    def test_content_survives_however_it_is_cut_into_pieces(self):
        for content in (b"", b"row", bytes(8 * zstd.BLOCK_BYTES), os.urandom(300_000)):
            packed = b"".join(zstd.compress([content[:2], content[2:]]))
            for cut in (0, 5, -4, -1):
                found = b"".join(zstd.decompress([packed[:cut], packed[cut:]]))
                self.assertTrue(found == content, f"{len(content)} bytes, cut at {cut}")
                self.assertRaises(zstd.ZstdError, list, zstd.decompress([packed[:cut]]))


class StreamTests(TestCase):
    timeout = 60

    def setUp(self):
        self.others = {*reapProcessHandlers}

    async def tearDown(self):
        while {*reapProcessHandlers} - self.others:
            await deferLater(reactor, 0.01)

    async def failure(self, script, sink):
        output = DumpOutput(Path(self.mktemp()), DumpOptions(sink=sink))
        program = ClientProgram(arguments=("/bin/sh", "-c", script))
        work = Deferred.fromCoroutine(
            output.write(ClientRunner(reactor), program, None, streams=True)
        )
        return (await self.assertFailure(work, DatabaseError)).message

    async def test_sink_never_sees_the_end_of_a_failed_dump(self):
        upload = Upload()
        self.assertIn("gone", await self.failure("echo half; echo gone >&2; exit 1", upload))
        self.assertEqual(upload.files, {})

    async def test_failed_sink_ends_the_dump_with_its_own_error(self):
        async def refuse(_path, pipe):
            await deferToThread(os.read, pipe, 1)
            raise DatabaseError("the repository is full")

        self.assertEqual(await self.failure("exec yes", refuse), "the repository is full")

    async def test_sink_that_stops_reading_is_a_failure(self):
        message = await self.failure("exec yes", lambda _, pipe: deferToThread(os.read, pipe, 1))
        self.assertIn("wasn't read to its end", message)


class PostgresServerTests(PostgresCase):
    async def setUp(self):
        await super().setUp()
        await self.sql(TABLES)
        self.patch(background_dump, "WAIT_SECONDS", 0)
        self.patch(background_dump, "LOCK_POLL_SECONDS", 0.05)

    def begin(self, login):
        """Start a dump that stalls until the gate of its upload opens."""
        self.patch(database_dumper, "STAGED_SHARE_MAX", 0)
        self.upload, self.fixed, self.blocking = Upload(Deferred()), Deferred(), Deferred()
        return Deferred.fromCoroutine(
            dumped(
                self,
                login,
                sink=self.upload,
                fixed=lambda: self.fixed.callback(None),
                blocking=lambda: self.blocking.callback(None),
            )
        )

    async def test_compressed_dump_is_restored_unless_it_is_damaged(self):
        directory, _ = await dumped(self, self.shop, compressed=True)
        await self.sql("DROP TABLE orders")
        await self.restore(directory)
        await self.engine.compare(self.shop, directory)
        self.assertEqual(await self.sql("TABLE orders"), "1|tea")
        file = directory / "postgres.dump.zst"
        whole = file.read_bytes()
        for content in (whole[:-1], whole[:-4] + bytes(4), whole[: len(whole) // 2]):
            file.write_bytes(content)
            self.assertIn("compressed dump is damaged", await self.refusal(self.restore(directory)))

    async def test_nothing_after_the_fixed_point_reaches_the_dump(self):
        for login in (self.shop, replace(self.shop, external=True)):
            dump = self.begin(login)
            await self.fixed
            await self.sql("INSERT INTO orders (item) VALUES ('later')")
            self.assertNoResult(self.blocking)
            wipe = Deferred.fromCoroutine(self.sql("TRUNCATE orders"))
            await self.blocking
            self.upload.gate.callback(None)
            directory, gaps = await dump
            await wipe
            self.upload.fetch()
            await self.restore(directory)
            found = await self.sql("SELECT item, last_value FROM orders, orders_id_seq")
            self.assertEqual((found, gaps), ("tea|1", ()))

    async def test_table_that_is_rewritten_before_its_lock_is_dumped_again(self):
        migration = Deferred.fromCoroutine(
            self.sql(
                "BEGIN; ALTER TABLE orders ALTER item TYPE char(3); DO $$ BEGIN "
                "WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) "
                "LOOP PERFORM pg_sleep(0.05); END LOOP; END $$; COMMIT"
            )
        )
        while not await self.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"):
            pass
        watch = background_dump.BackgroundDump._watch

        async def then_read(watched):
            gate = self.upload.gate = Deferred()
            await watch(watched)
            reactor.callLater(0, gate.callback, None)

        self.patch(background_dump.BackgroundDump, "_watch", then_read)
        self.patch(database_dumper, "STAGED_SHARE_MAX", 0)
        self.upload = Upload()
        directory, _ = await dumped(self, self.shop, sink=self.upload, fixed=lambda: None)
        await migration
        self.upload.fetch()
        await self.restore(directory)
        self.assertEqual(await self.sql("TABLE orders"), "1|tea")

    async def test_schema_that_is_swapped_in_the_background_is_a_gap(self):
        dump = self.begin(self.shop)
        await self.fixed
        await self.sql(f"ALTER SCHEMA public RENAME TO old; CREATE SCHEMA public; {TABLES}")
        self.upload.gate.callback(None)
        _, (gap,) = await dump
        self.assertIn("the schema public was altered", gap)

    async def test_dump_that_turns_out_too_large_for_the_disk_is_streamed(self):
        self.patch(database_dumper, "_room", lambda file: -1 if file.exists() else 10**12)
        upload = Upload()
        directory, _ = await dumped(self, self.shop, sink=upload)
        upload.fetch()
        await self.engine.compare(self.shop, directory)


class MariadbServerTests(MariadbTestCase):
    async def setUp(self):
        await super().setUp()
        await self.sql("CREATE TABLE orders AS SELECT 'tea' AS item")

    async def test_compressed_dump_is_restored(self):
        directory, _ = await dumped(self, self.site, compressed=True)
        self.assertEqual(sorted(os.listdir(directory)), ["mariadb.json", "mariadb.sql.zst"])
        await self.sql("DROP TABLE orders")
        await self.restore(directory)
        await self.engine.compare(self.site, directory)
        self.assertEqual(await self.sql("SELECT * FROM orders"), ["tea"])

    async def test_dump_is_streamed_unless_writers_would_wait_for_the_upload(self):
        self.patch(database_dumper, "STAGED_SHARE_MAX", 0)
        upload = Upload()
        directory, _ = await dumped(self, self.site, sink=upload)
        upload.fetch()
        await self.engine.compare(self.site, directory)
        await self.sql("ALTER TABLE orders ENGINE = MyISAM")
        directory, _ = await dumped(self, self.site, sink=upload)
        self.assertTrue((directory / self.engine.file).exists())
