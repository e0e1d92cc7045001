"""A site on several machines, whose database is on one of them."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

from ood.common.speed import SPEED
from tests.integration.cluster.case import ClusterCase, MachinesCase
from tests.support.databases import NO_POSTGRES
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until

SERVER = """
const { execFile } = require('node:child_process')
const { hostname } = require('node:os')
require('node:http').createServer((request, response) => {
  const sql = decodeURIComponent(request.url.slice(1))
  execFile('psql', [process.env.DATABASE_URL, '-XAtc', sql], (error, text) => {
    response.statusCode = error ? 500 : 200
    response.end(JSON.stringify([hostname(), text.trim()]))
  })
}).listen(process.env.PORT)
"""
UPLOADER = """
const fs = require('node:fs')
require('node:http').createServer((request, response) => {
  if (request.url === '/upload') {
    fs.mkdirSync('uploads')
    fs.writeFileSync('uploads/a', 'x')
    fs.utimesSync('uploads/a', 1, 1)
  }
  response.end()
}).listen(process.env.PORT)
"""
SCHEMA = 'datasource db { provider = "postgresql" url = env("DATABASE_URL") }'


class DatabaseTests(ClusterCase):
    skip = NO_POSTGRES or None

    def sql(self, machine: Machine, text: str) -> tuple[int, list[str]]:
        """Run SQL through the site's worker on a machine; return status and result."""
        with self.machines.client.network(), Client(80, "wiki.example", machine.address) as client:
            answer = client.ask("/" + text.replace(" ", "%20"))
            return answer.status, json.loads(answer.body)

    def data_is_rolled_back_for_all_machines(self, one: Machine, two: Machine, dump: Path) -> None:
        self.sql(one, "UPDATE notes SET n = 8")
        two.ood("database", "load", "wiki", str(dump), "--yes")
        for expected in ("8", "7"):
            newest = two.json("copies", "wiki")["copies"][0]["name"]
            two.ood("rollback", "wiki", "--snapshot", newest, "--yes")
            self.assertEqual(self.sql(two, "SELECT n FROM notes"), (200, ["server2", expected]))

    def test_workers_on_any_machine_use_the_database(self) -> None:
        """Workers on any machine use the database, and report it while its machine is down."""
        one, two, _ = self.machines.values()
        source = one.directory / "source"
        source.mkdir()
        (source / "schema.prisma").write_text(SCHEMA)
        (source / "server.js").write_text(SERVER)
        one.ood(
            "init",
            "wiki",
            str(source),
            "--domain",
            "wiki.example",
            "--database",
            "postgres",
            "--user",
            "nobody",
        )
        self.addCleanup(one.run, "delete", "wiki", "--purge")
        two.ood("config", "-a", "wiki", "--unset", "machines")
        two.ood("start", "wiki")
        self.assertEqual(self.sql(one, "CREATE TABLE notes AS SELECT 7 AS n")[0], 200)
        self.assertEqual(self.sql(two, "SELECT n FROM notes"), (200, ["server2", "7"]))
        self.assertEqual([one["machine"] for one in two.json("database")["databases"]], ["server1"])
        dump = two.directory / "wiki.dump"
        two.ood("database", "dump", "wiki", str(dump))
        self.assertTrue(dump.read_bytes().startswith(b"PGDMP"))

        self.data_is_rolled_back_for_all_machines(one, two, dump)

        one.kill()
        missed = "wiki can't reach its PostgreSQL database on server1"
        wait_until(lambda: missed in two.run("status").stdout, "the database is missed")
        self.assertIn(missed, two.run("doctor").stdout)
        one.boot()
        one.start()
        there = partial(self.sql, two, "SELECT n FROM notes")
        wait_until(lambda: there() == (200, ["server2", "7"]), "the site goes on")
        wait_until(lambda: missed not in two.run("status").stdout, "that is told")
        wait_until(partial(two.sees, *self.names), "the machine is back")
        two.ood("database", "remove", "wiki", "--yes")
        self.assertEqual(one.json("database")["databases"], [])


class SplitUploadTests(MachinesCase):
    def test_split_uploads_are_a_problem_while_the_first_member_is_away(self) -> None:
        one, two, _ = self.machines.values()
        two.environment[SPEED] = "30"
        self.machines.start()
        source = two.directory / "source"
        source.mkdir()
        (source / "server.js").write_text(UPLOADER)
        everywhere = ("-s", "machines", ",".join(self.names))
        two.ood(
            "init", "wiki", str(source), "--domain", "wiki.example", "--user", "nobody", *everywhere
        )
        two.ood("start", "wiki")
        one.stop()
        with self.machines.client.network(), Client(80, "wiki.example", two.address) as client:
            client.ask("/upload")
        wait_until(lambda: "split_uploads" in str(two.api("/problems")), "the uploads are split")


class FoundingTests(MachinesCase):
    skip = NO_POSTGRES or None
    names = ("server1", "server2")

    def test_app_stays_with_its_database_and_first_upload_unless_it_is_told_to_spread(self) -> None:
        one, two = self.machines.values()
        for machine in (one, two):
            machine.environment[SPEED] = "30"
            machine.start()
        source = one.directory / "source"
        source.mkdir()
        (source / "server.js").write_text(UPLOADER)
        one.ood(
            "init",
            "wiki",
            str(source),
            "--domain",
            "wiki.example",
            "--database",
            "postgres",
            "--user",
            "nobody",
        )
        one.ood("cluster", "create")
        two.join(one)
        self.assertEqual(one.api("/apps/wiki/config")["machines"], ["server1"])

        def split() -> list[str]:
            listed = one.api("/problems")["problems"]
            return [problem["command"] for problem in listed if problem["kind"] == "split_uploads"]

        one.ood("config", "-a", "wiki", "--unset", "machines")
        one.ood("start", "wiki")
        with self.machines.client.network(), Client(80, "wiki.example", one.address) as client:
            client.ask("/upload")
        wait_until(lambda: one.api("/apps/wiki/config")["machines"] == ["server1"], "it is pinned")

        one.ood("config", "-a", "wiki", "-s", "machines", "server1,server2", "--overwrite")
        wait_until(split, "the uploads are split")
        one.ood(*split()[0].split()[1:])
        self.assertEqual(split(), [])
