"""Redis, with a real server for each site."""

import os
import pwd
import shutil
import signal
import subprocess
from itertools import count
from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SkipTest, TestCase

from ood.common.daemons import PID_FILE, find_daemon
from ood.common.ports import first_port_to_try
from ood.databases import server_process
from ood.databases.clients import DatabaseError
from ood.databases.redis import engine as redis_module
from ood.databases.redis import files
from ood.databases.redis.core import APPEND_ONLY
from ood.databases.redis.engine import RedisEngine
from ood.databases.redis.files import AOF_DIRECTORY, BEFORE, CONFIGURATION, DATA_FILE
from ood.databases.server_process import DATA, LOG
from ood.errors import UnavailableError
from tests.support import databases
from tests.support.databases import NO_REDIS, redis, redis_cli, server_directory
from tests.support.ports import free_port


def downgrade(home):
    """Leave a stopped server as ood did before it used the append-only file."""
    shutil.rmtree(home / DATA / AOF_DIRECTORY, ignore_errors=True)
    (home / CONFIGURATION).write_text((home / CONFIGURATION).read_text().replace(APPEND_ONLY, ""))


class RedisTests(TestCase):
    skip = NO_REDIS or None
    timeout = 120

    async def refused(self, work, kind=DatabaseError):
        """Return the error with which a coroutine fails."""
        return await self.assertFailure(Deferred.fromCoroutine(work), kind)

    async def site(self, commands):
        """Return an engine, a new login, and a directory with a dump made after ``commands``."""
        self.servers = server_directory(self) / "redis"
        engine = redis(self, self.servers)
        login = await engine.login("shop")
        await engine.create(login)
        await redis_cli(engine, login, commands)
        directory = Path(self.mktemp())
        directory.mkdir()
        await engine.dump(login, directory)
        return engine, login, directory

    async def crash(self, engine, login):
        """Kill a server; return the file to which it has appended."""
        home = self.servers / str(login.port)
        while (await engine.info(login))["aof_buffer_length"] != "0":
            pass  # Redis postpones a write while an earlier one is being synced
        await engine.leave()
        await find_daemon(reactor, home).end(reactor, signal.SIGKILL)
        return max((home / DATA / AOF_DIRECTORY).glob("*.incr.aof"))

    async def test_crash_loses_only_a_torn_last_command(self):
        engine, login, _ = await self.site("SET count 0")
        torn = b"*2\r\n$4\r\nINCR\r\n$5\r\nco"
        for number, tail in enumerate((b"", torn, torn + bytes(100_000)), 1):
            await redis_cli(engine, login, "INCR count")
            with (await self.crash(engine, login)).open("ab") as file:
                file.write(tail)
            await engine.check(login)
            self.assertEqual(await redis_cli(engine, login, "GET count"), [str(number)])

    async def test_load_replaces_and_keeps_a_corrupt_append_only_file(self):
        engine, login, directory = await self.site("SET state dumped")
        log = await self.crash(engine, login)
        log.write_bytes(b"corrupt\n")
        await self.refused(engine.check(login), UnavailableError)
        await engine.stage(login, directory)
        old = await engine.switch(login, keep_old=True)
        self.assertEqual(Path(old, log.name).read_bytes(), b"corrupt\n")
        await self.crash(engine, login)
        self.assertEqual(await engine.counts(login), {"db0": 1})

    async def test_snapshot_of_an_earlier_ood_survives_a_migration_that_fails_at_any_step(self):
        engine, login, _ = await self.site("SET count 0")
        home = self.servers / str(login.port)
        for steps in count():
            await engine.end()
            downgrade(home)
            allowed = [None] * steps
            patch = self.patch(files, "sync_directory", lambda _, allowed=allowed: allowed.pop())
            try:
                engine._prepare_start(login)
                break
            except IndexError:
                patch.restore()
            await engine.check(login)
            self.assertEqual(await redis_cli(engine, login, "INCR count"), [str(steps + 1)])
        self.assertGreater(steps, 2)

    async def test_bytes_after_a_dump_are_not_taken_for_commands(self):
        engine, login, directory = await self.site("SET state dumped")
        home, dump = self.servers / str(login.port), directory / engine.file
        await engine.end()
        downgrade(home)
        (home / DATA / DATA_FILE).write_bytes(dump.read_bytes())
        self.assertEqual(await engine.counts(login), {"db0": 1})
        dump.write_bytes(dump.read_bytes() + b"*1\r\n$8\r\nFLUSHALL\r\n")
        await engine.load(login, directory)
        self.assertEqual(await engine.counts(login), {"db0": 1})

    async def test_new_password_keeps_the_keys_of_a_server_that_an_earlier_ood_started(self):
        engine, login, _ = await self.site("SET state dumped")
        await engine.end()
        downgrade(self.servers / str(login.port))
        patch = self.patch(files, "prepare_start", lambda *_: None)
        await engine.check(login)
        patch.restore()
        await redis_cli(engine, login, "SET state live")
        login = replace(login, password="new")
        await engine.set_password(login)
        await self.crash(engine, login)
        await engine.check(login)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["live"])

    async def test_data_stays_with_its_server_when_another_kind_is_installed(self):
        if os.geteuid() != 0:
            raise SkipTest("only root runs the servers as their package's user")
        self.patch(databases, "server_user", lambda: None)
        engine, login, directory = await self.site("SET state kept")
        await engine.end()
        (directory / "other-server").symlink_to("/bin/false")
        self.patch(redis_module, "NAMES", ("other", *redis_module.NAMES))
        self.patch(
            redis_module, "SYSTEM_PATH", f"{directory.absolute()}:{redis_module.SYSTEM_PATH}"
        )
        engine = redis(self, self.servers)
        engine.start([login])
        (directory / engine.file).unlink()
        await engine.dump(login, directory)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["kept"])

    async def test_staged_load_changes_nothing_until_the_switch(self):
        """The next run of ood can switch, or discard the load."""
        engine, login, directory = await self.site("SET state dumped")
        await redis_cli(engine, login, "SET state live")
        await engine.stage(login, directory)
        await engine.unstage(login)
        await engine.switch(login, keep_old=False)
        await engine.stage(login, directory)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["live"])
        await engine.end()
        engine = redis(self, self.servers)
        engine.start([login])
        old = await engine.switch(login, keep_old=True)
        self.assertIn(b"live", Path(old).read_bytes())
        self.assertEqual(await redis_cli(engine, login, "GETSET state later"), ["dumped"])
        self.assertEqual(await engine.switch(login, keep_old=True), old)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["later"])

    async def test_other_server_of_the_same_user_cannot_read_a_sites_keys(self):
        """Debian's own has no password, so that any site can make it try."""
        if os.geteuid() != 0:
            raise SkipTest("only root can run servers as another user")
        servers, user = server_directory(self) / "redis", pwd.getpwnam("daemon")
        self.patch(redis_module, "FIRST_PORT", free_port())
        engine = RedisEngine(reactor, reactor, servers, user.pw_name)
        self.addCleanup(lambda: Deferred.fromCoroutine(engine.end()))
        login = await engine.login("shop")
        await engine.create(login)
        await redis_cli(engine, login, "SET state dumped\nSAVE")
        own = servers / str(login.port)
        pid = (own / PID_FILE).read_text().split()[0]
        for path in (own / DATA / DATA_FILE, Path("/proc", pid, "cwd", DATA_FILE)):
            self.assertTrue(path.exists())
            ids = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": ()}
            read = subprocess.run(["cat", path], capture_output=True, check=False, **ids)
            self.assertEqual(read.stdout, b"", path)
        directory = Path(self.mktemp())
        directory.mkdir()
        await engine.dump(login, directory)
        await engine.load(login, directory)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["dumped"])

    async def test_server_that_cannot_save_outlasts_ood_with_its_keys(self):
        engine, login, _ = await self.site("SET state unsaved")
        data = self.servers / str(login.port) / DATA
        data.chmod(0o500)
        patch = self.patch(server_process, "STOP_SECONDS", 0.5)
        await engine.end()
        patch.restore()
        data.chmod(0o700)
        engine = redis(self, self.servers)
        await engine.check(login)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["unsaved"])

    async def test_server_that_cannot_be_recorded_does_not_run(self):
        """Otherwise it would go on with its keys when a load restarts it."""
        engine, login, directory = await self.site("SET state dumped")
        await redis_cli(engine, login, "SET state live")
        await engine.end()
        record = self.servers / str(login.port) / PID_FILE
        record.unlink()
        record.mkdir()
        await self.refused(engine.check(login), UnavailableError)
        await engine.end()
        record.rmdir()
        await engine.load(login, directory)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["dumped"])

    async def test_load_fails_if_the_server_was_not_restarted(self):
        engine, login, directory = await self.site("SET state dumped")
        await engine.leave()
        (self.servers / str(login.port) / PID_FILE).unlink()
        error = await self.refused(redis(self, self.servers).load(login, directory))
        self.assertIn("lost track", error.message)

    async def test_load_names_keys_that_the_site_would_not_find(self):
        engine, login, directory = await self.site("SELECT 3\nSET state dumped")
        (remark,) = await engine.stage(login, directory)
        self.assertIn("in db3 of Redis", remark)
        self.assertEqual(await engine.stage(replace(login, database="3"), directory), ())

    async def test_dump_does_not_wait_for_other_replicas(self):
        _, login, _ = await self.site("SET state dumped")
        log = (self.servers / str(login.port) / LOG).read_text()
        self.assertIn("Starting BGSAVE for SYNC", log)
        self.assertNotIn("Delay next BGSAVE", log)

    async def test_server_without_a_password_is_dumped_only_if_it_is_external(self):
        """Another one may have taken the port of a site's."""
        engine, login, directory = await self.site("SET state dumped")
        await engine.end()
        configuration = self.servers / str(login.port) / CONFIGURATION
        configuration.write_text(configuration.read_text().replace("requirepass", "#"))
        engine = redis(self, self.servers)
        (directory / engine.file).unlink()
        self.patch(server_process, "READY_SECONDS_MAX", 1)
        await self.refused(engine.dump(login, directory), UnavailableError)
        while await redis_cli(engine, login, "PING") != ["PONG"]:
            pass
        await engine.dump(replace(login, password="", external=True), directory)
        self.assertIn(b"dumped", (directory / engine.file).read_bytes())

    async def test_unreadable_dump_is_refused_by_its_cause(self):
        engine, login, directory = await self.site("SET state dumped")
        await redis_cli(engine, login, "SET state live")
        dump = (directory / engine.file).read_bytes()
        broken = {
            "cut off": dump[:60],
            "is damaged": dump.replace(b"dumped", b"dumpeD"),
            "newer Redis": b"REDIS0079" + dump[9:],
        }
        for cause, content in broken.items():
            (directory / engine.file).write_bytes(content)
            self.assertIn(cause, (await self.refused(engine.stage(login, directory))).message)
        await engine.switch(login, keep_old=False)
        self.assertEqual(await redis_cli(engine, login, "GET state"), ["live"])
        self.assertEqual([*(self.servers / str(login.port)).glob("*.rdb")], [])

    async def test_comparison_notices_a_changed_value_of_any_type(self):
        values = "SET a 1\nHSET b x 1 y 2\nSADD c x y\nRPUSH d x y\nZADD e 1 x\nXADD f 1-1 x y"
        engine, login, directory = await self.site(f"SELECT 2\n{values}\nSETEX g 100 x")
        changes = {
            "SET a 2": "SET a 1",
            "HSET b x 2 y 1": "HSET b x 1 y 2",
            "SREM c x": "SADD c x",
            "RPOPLPUSH d d": "RPOPLPUSH d d",
            "ZADD e 2 x": "ZADD e 1 x",
            "XADD f 2-1 x y": "XDEL f 2-1",
        }
        for change, undo in changes.items():
            await redis_cli(engine, login, f"SELECT 2\n{change}")
            self.assertIn("db2", (await self.refused(engine.compare(login, directory))).message)
            await redis_cli(engine, login, f"SELECT 2\n{undo}")
        await engine.compare(login, directory)

    async def test_port_of_the_packages_server_is_left_free(self):
        engine = RedisEngine(reactor, reactor, server_directory(self) / "redis")
        self.assertGreater((await engine.login("shop")).port, first_port_to_try(engine.port))

    async def test_each_site_has_its_own_server_and_loading_is_atomic(self):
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
        downgrade(home)
        snapshot = home / DATA / DATA_FILE
        snapshot.rename(home / BEFORE)
        snapshot.write_bytes(b"broken")
        engine.start([wiki])
        self.assertEqual(await engine.counts(wiki), {"db0": 1})
        await engine.drop(wiki)
        self.assertFalse(home.exists())
        self.assertEqual(await engine.counts(shop), counts)
