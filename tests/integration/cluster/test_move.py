"""``ood move`` between the members of a cluster, while visitors write."""

from __future__ import annotations

import sqlite3
import subprocess
from contextlib import closing

from ood.databases.postgres.engine import PROGRAMS
from tests.integration.cluster.case import SITE, ClusterCase
from tests.support.databases import NO_MARIADB, NO_MONGODB, NO_POSTGRES, NO_REDIS
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until

MOVE_SECONDS = 400
"""Timeout for a move that sets up MariaDB and several MongoDB servers on a busy machine."""
SERVER = """
const fs = require('fs'), { execFileSync } = require('child_process'), { env } = process
const host = require('os').hostname()
const run = (...words) => execFileSync(words.shift(), words, { encoding: 'utf8' }).trim()
const sql = (text) => run('PSQL', env.DATABASE_URL, '-XAtqc', text)
const redis = (...words) =>
  run('redis-cli', '--no-auth-warning', '-u', env.REDIS_URL.replace('//', '//default'), ...words)
const flag = (name) => fs.existsSync(`uploads/${name}-${host}`)
if (flag('crash')) process.exit(1)
sql('CREATE TABLE IF NOT EXISTS orders (id serial)')
fs.mkdirSync('uploads', { recursive: true })
require('http').createServer((request, response) => {
  if (flag('hang')) return
  if (request.headers.host === 'write.example') {
    const id = sql('INSERT INTO orders DEFAULT VALUES RETURNING id')
    redis('incr', 'orders')
    fs.writeFileSync(`uploads/${id}.order`, Buffer.alloc(id === '1' ? 4e6 : 10, 'x'))
  } else if (request.url !== '/') fs.writeFileSync(`uploads${request.url}`, '')
  const files = fs.readdirSync('uploads').filter((name) => name.endsWith('.order'))
  const rows = sql('SELECT count(*) FROM orders')
  response.end([host, rows, redis('get', 'orders'), files.length].join())
}).listen(env.PORT)
"""


class MoveTests(ClusterCase):
    skip = NO_POSTGRES or NO_REDIS or None
    disks = True

    def setUp(self) -> None:
        super().setUp()
        self.one, self.two, self.three = self.machines.values()
        source = self.one.directory / "shop"
        source.mkdir()
        (source / "server.js").write_text(
            SERVER.replace("PSQL", str(max(PROGRAMS.glob("*/bin/psql"))))
        )
        self.one.ood(
            "init", "shop", str(source), "--database", "postgres", "--database", "redis",
            "--domain", "read.example", "--domain", "write.example", "-s", "instances", "1",
            "-s", "listenTimeout", "40s",
        )  # fmt: skip
        self.one.ood("start", "shop")
        self.ask(self.one, "write.example")

    def ask(self, machine: Machine, host: str = "read.example", path: str = "/") -> str:
        with self.machines.client.network(), Client(80, host, machine.address) as client:
            return client.ask(path).body.decode()

    def refused(self, machine: Machine, *arguments: str) -> str:
        done = machine.run(*arguments)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return " ".join(done.stderr.split())

    def is_clean(self, machine: Machine) -> bool:
        has_databases = "password" in (machine.home / "databases.json").read_text()
        return not has_databases and not [*machine.home.glob("apps/**/*.order")]

    def test_move_loses_no_data(self) -> None:
        orders = self.every_acknowledged_write_arrives_and_no_request_fails()
        self.app_returns_to_its_data_if_both_members_fail_during_the_switch(orders + 1)
        self.spread_app_is_gathered_unless_several_members_have_files(orders + 2)

    def every_acknowledged_write_arrives_and_no_request_fails(self) -> int:
        one, two, three = self.one, self.two, self.three
        self.assertRegex(
            three.ood("cluster"), r"shop +server1 +is down +all data \(PostgreSQL, Redis, files\)"
        )
        self.assertIn("shop can't run without server1", three.run("doctor").stdout)
        change = ("config", "-a", "shop", "-s", "machines", "server2")
        self.assertIn("ood move shop server2", self.refused(three, *change))
        self.assertIn("not in this cluster", self.refused(three, "move", "shop", "server9"))
        self.ask(one, path="/crash-server3")
        visitors = [self.visit(machine.address, "write.example") for machine in (one, three)]
        three.ood("move", "shop", "server2")
        self.assertTrue(self.is_clean(one))
        self.assertEqual(len([*one.home.rglob("1.order")]), 1, "its last snapshot stays")
        self.assertIn("shop stays on server2", self.refused(one, "move", "shop", "server3"))
        self.assertTrue(self.is_clean(three))
        for visitor in visitors:
            self.assertPleased(visitor)
        orders = 1 + sum(len(visitor.texts) for visitor in visitors)
        counts = f",{orders}" * 3
        self.assertEqual(self.ask(three), f"server2{counts}")
        two.ood("deploy", "shop", str(one.directory / "shop"), "--no-snapshot")  # it would stay
        two.ood("move", "shop", "server1")
        self.assertEqual(self.ask(three), f"server1{counts}")
        return orders

    def spread_app_is_gathered_unless_several_members_have_files(self, orders: int) -> None:
        one, two, three = self.one, self.two, self.three
        one.ood("config", "-a", "shop", "-s", "machines", ",".join(self.names), "--overwrite")
        self.assertIn("ood move shop server1", two.run("doctor").stdout)
        wait_until(lambda: self.ask(two).startswith("server2"), "it runs on server2")
        self.ask(two, "write.example")
        self.assertIn("can't merge", self.refused(one, "move", "shop", "server3"))
        one.ood("config", "-a", "shop", "-s", "machines", "server2", "--overwrite")
        self.assertIn("has earlier files", self.refused(one, "move", "shop", "server1"))
        one.ood("move", "shop", "server3")
        self.assertEqual(self.ask(three), f"server3,{orders},{orders},1")
        self.assertTrue([*one.home.glob("apps/**/1.order")])

    def app_returns_to_its_data_if_both_members_fail_during_the_switch(self, orders: int) -> None:
        one, two, three = self.one, self.two, self.three
        self.ask(one, path="/hang-server2")
        move = three.popen("ood", "move", "shop", "server2", stderr=subprocess.DEVNULL)
        self.addCleanup(move.wait)

        def config() -> dict[str, object]:
            return three.api("/apps/shop/config")

        wait_until(lambda: config()["machines"] == ["server2"], "the trial begins", 90)
        self.assertIn("is being moved", self.refused(three, "maintenance", "shop", "off"))
        self.machines.power_off("server1")
        self.machines.power_on("server1")
        self.machines.agree()
        self.machines.power_off("server2")
        wait_until(lambda: not config()["maintenance"], "the move is undone", 90)
        self.assertEqual(self.ask(three, "write.example"), "server1" + f",{orders}" * 3)
        self.machines.power_on("server2")
        wait_until(lambda: self.is_clean(two), "the destination removes its copy", 90)
        self.assertEqual(self.ask(two), "server1" + f",{orders}" * 3)
        self.machines.agree()


class OtherDataTests(ClusterCase):
    skip = NO_MARIADB or NO_MONGODB or None
    disks = True

    def test_own_directory_moves_with_sqlite_mariadb_and_mongodb(self) -> None:
        one, two, _ = self.machines.values()
        directory = self.machines.disks["server1"].path / "wiki"
        one.reach(directory).mkdir()
        (one.reach(directory) / "server.js").write_text(SITE)
        with closing(sqlite3.connect(one.directory / "wiki.db")) as database:
            database.execute("CREATE TABLE pages AS SELECT 'in SQLite' AS text")
        one.shell("cp", "wiki.db", str(directory))
        one.shell("chown", "-R", "nobody", str(directory))
        one.ood(
            "init", "wiki", "--cwd", str(directory), "--script", "server.js", "--user", "nobody"
        )
        for engine in ("mariadb", "mongodb"):
            one.ood("database", "add", "wiki", engine)
        dump = one.directory / "wiki.sql"
        dump.write_text("CREATE TABLE pages (text text);\nINSERT INTO pages VALUES ('kept');\n")
        one.ood("database", "load", "wiki", str(dump), "--engine", "mariadb", "--yes")
        one.ood("start", "wiki")
        done = one.run("move", "wiki", "server2", seconds=MOVE_SECONDS)
        self.assertEqual(done.returncode, 0, done.stderr + one.log() + two.log())
        hosts = [found["machine"] for found in one.json("database")["databases"]]
        self.assertEqual(hosts, ["server2", "server2"])
        self.assertIn("'kept'", two.ood("database", "dump", "wiki", "--engine", "mariadb"))
        self.assertIn(b"in SQLite", (two.reach(directory) / "wiki.db").read_bytes())
        self.assertIn("already in use", " ".join(two.run("move", "wiki", "server1").stderr.split()))
