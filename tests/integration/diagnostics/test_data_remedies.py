"""The first remedy ends a fault of data, although the app has an old bug and a recent change."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import subprocess
import threading
from collections.abc import Mapping
from http.client import HTTPException
from pathlib import Path
from typing import Any
from unittest import skipIf
from urllib.request import Request, urlopen

from ood.backups.restic import is_installed
from ood.databases.postgres.core.faults import advance_sequence
from ood.model.data.database_faults import LaggingSequence
from ood.plugins.ood_databases import SYSTEMD
from tests.integration.alerts.watched import WatchedTests
from tests.support.databases import NO_MARIADB, NO_POSTGRES
from tests.support.http import get
from tests.support.mailserver import Mail
from tests.support.ood import COMMAND_SECONDS, OOD, wait_until
from tests.support.sources import write_sources

SERVER = """\
const fs = require('fs'), { DATABASE_URL, PORT } = process.env;
let tips = 0;
const routes = { '/': () => 'home', '/tip': () => (++tips %% 5 ? 'a tip' : null.author) };
%s
require('http').createServer(async (request, response) => {
  try {
    response.end(JSON.stringify(await routes[request.url]()));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
}).listen(PORT);
"""
GUESTS = """\
const file = __dirname + '/data/guests.json';
fs.mkdirSync(__dirname + '/data', { recursive: true });
const load = () => (fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'utf8')) : []);
const guests = %s;
routes['/sign'] = () => fs.writeFileSync(file, JSON.stringify([...guests(), 'Ann']));
routes['/use'] = guests;
"""
LOADED_AT_START = GUESTS % "((all) => () => all)(load())"
SQLITE = """\
const open = () => new (require('node-sqlite3-wasm').Database)(process.env.STORE);
const run = (use, db = open()) => { try { return use(db) } finally { db.close() } };
routes['/sign'] = () => run((db) => db.exec("create table guests as select 'Ann' as name"));
routes['/use'] = () => run((db) => db.all('select * from guests').map((row) => row.name));
"""
QUERY = """\
const pool = new (require('pg').Pool)({ connectionString: DATABASE_URL }).on('error', () => {});
routes['/use'] = async () => (await pool.query("%s")).rows;
"""
TEAMS = """exports.up = async (knex) => {
  await knex.schema.createTable('teams', (table) => { table.increments(); table.text('chat'); });
  await knex('teams').insert({ chat: 'red' });
};
exports.down = () => {};"""
TIDY = """exports.up = (knex) => knex.schema.alterTable('teams', (it) => it.dropColumn('chat'));
exports.down = () => {};"""
PREPARING = """\
const options = { uri: DATABASE_URL, maxPreparedStatements: 1e6 };
const pool = require('mysql2/promise').createPool(options);
routes['/leak'] = async () => {
  for (let item = 0; ; item++) await pool.execute(`select ${item} as item`);
};
"""
MYSQL_VISIT = """routes['/use'] = async () => {
  const db = await require('mysql2/promise').createConnection(DATABASE_URL);
  try { return (await db.execute('select ? as price', [5]))[0] } finally { await db.end() }
};"""
PG_CLIENT = """const connect = async () => {
  const db = new (require('pg').Client)(DATABASE_URL).on('error', () => {});
  return db.connect().then(() => db);
};
routes['/leak'] = async () => { for (;;) await %s };
routes['/use'] = async () => {
  const db = await connect();
  try { await db.query('select pg_advisory_xact_lock(-1)') } finally { await db.end() }
};"""
PG, MYSQL, WASM_SQLITE = {"pg": "8.23.1"}, {"mysql2": "^3"}, {"node-sqlite3-wasm": "^0.8"}
needs_postgres = skipIf(NO_POSTGRES or SYSTEMD.is_dir(), "it needs its own PostgreSQL server")
needs_mariadb = skipIf(NO_MARIADB or SYSTEMD.is_dir(), "it needs its own MariaDB server")
needs_restic = skipIf(not is_installed(), "it needs restic")


class DataCase(WatchedTests):
    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.app = f"data{os.getpid()}"

    def write(self, app: str, files: Mapping[str, Any]) -> None:
        write_sources(self.service.directory / app, files)

    def serve(self, app: str, code: str, *options: str, **packages: str) -> None:
        manifest = {"scripts": {"start": "node server.js"}, "dependencies": packages}
        self.write(app, {"package.json": manifest, "server.js": SERVER % code})
        self.service.ood("init", app, str(self.service.directory / app), "--yes", *options)
        self.addCleanup(self.service.run, "delete", app, "--purge", "--yes")
        self.service.ood("start", app)

    def page(self, path: str = "/use") -> str:
        return get(self.service.http_port, f"{self.app}.localhost", path).body.decode()

    def browse(self) -> None:
        for path in ("/use", "/tip", "/", "/"):
            with contextlib.suppress(OSError, HTTPException):
                self.visit(self.app, path)

    def keep_browsing(self) -> None:
        """Send visitors until the test ends, have the old bug announced, and change a setting."""
        ended = threading.Event()

        def send() -> None:
            while not ended.wait(0.03):
                self.browse()

        (visitors := threading.Thread(target=send)).start()
        self.addCleanup(visitors.join)
        self.addCleanup(ended.set)
        self.told("GET /tip")
        self.service.ood("env", self.app, "TITLE=innocent")
        self.service.ood("restart", self.app)

    def sql(self, text: str, app: str = "") -> None:
        command = [*OOD, "database", "shell", app or self.app]
        subprocess.run(command, input=text, env=self.service.environment, text=True, check=True)

    def use_up(self, leaky: str) -> None:
        """Have an app leak until nothing is left, not even what a visitor had at that moment."""

        def is_used_up() -> bool:
            with contextlib.suppress(TimeoutError):  # it goes on leaking
                self.visit(leaky, "/leak")
            return all(self.visit(self.app, "/use") == 500 for _ in range(30))

        wait_until(is_used_up, "the shortage")

    def command_in(self, mail: Mail) -> str:
        return str(re.findall(r"Run on .*:\n +(?:sudo )?(.*)", mail.text)[0])

    def assert_first_remedy_works(self, *words: str, page: str = "") -> str:
        """Follow the alert with these words, which must be the first about the fault."""
        mail = self.told(*words)
        earlier = self.mail.mails[: self.mail.mails.index(mail)]
        self.assertEqual([one.text for one in earlier if "/use" in one.text], [])
        command = self.command_in(mail)
        self.assertIn(command, " ".join(self.service.run("why", self.app).stdout.split()))
        confirmed = command + " --yes" * command.startswith(("ood restore", "ood rollback"))
        done = subprocess.run(
            ["sh", "-c", confirmed],
            check=False,
            env=self.service.environment,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
        )
        self.assertEqual(done.returncode, 0, f"{mail.text}\n{done.stdout}{done.stderr}")
        wait_until(lambda: self.visit(self.app, "/use") == 200, f"the effect of {mail.text}")
        self.assertIn(page, self.page())
        return command


class FileTests(DataCase):
    def file(self, path: str = "data/guests.json") -> Path:
        return Path(self.service.json("status", self.app)["cwd"], path)

    def kill_worker(self) -> None:
        (worker,) = self.service.json("status", self.app)["workers"]
        os.kill(worker["pid"], signal.SIGKILL)

    @needs_restic
    def test_emptied_file_is_restored_from_the_newest_backup_that_has_it_intact(self) -> None:
        self.serve(self.app, LOADED_AT_START)
        self.page("/sign")
        self.keep_browsing()
        self.service.ood("backup")
        self.file().write_text("")
        self.service.ood("backup")
        self.file().write_text("")
        self.kill_worker()
        self.assert_first_remedy_works("data/guests.json is empty", "backup of", page='["Ann"]')

    def test_cut_file_that_requests_read_is_restored_from_a_snapshot(self) -> None:
        self.serve(self.app, GUESTS % "load")
        self.page("/sign")
        self.service.ood("snapshots", "take", self.app)
        self.keep_browsing()
        self.file().write_text('["Ann", "B')
        self.assert_first_remedy_works("guests.json is cut off", "snapshot of", page='["Ann"]')

    def test_empty_file_without_a_copy_is_moved_aside(self) -> None:
        self.serve(self.app, LOADED_AT_START)
        self.page("/sign")
        self.keep_browsing()
        self.file().write_text("")
        self.kill_worker()
        self.assert_first_remedy_works("guests.json is empty", "no snapshot or backup", page="[]")

    def test_sqlite_database_with_a_destroyed_page_is_restored(self) -> None:
        self.serve(self.app, SQLITE, "--env", "STORE={data}/guests.db", **WASM_SQLITE)
        self.page("/sign")
        self.service.ood("snapshots", "take", self.app)
        self.keep_browsing()
        with (self.service.home / "apps" / self.app / "data/guests.db").open("r+b") as file:
            file.seek(4096)
            file.write(b"\xff" * 100)
        self.assert_first_remedy_works("{data}/guests.db is damaged", page='["Ann"]')


@needs_postgres
class PostgresTests(DataCase):
    def test_dropped_column_is_restored_with_the_snapshot_before_its_migration(self) -> None:
        knexfile = "module.exports = { client: 'pg', connection: process.env.DATABASE_URL };"
        self.write(self.app, {"knexfile.js": knexfile, "migrations/001_teams.js": TEAMS})
        code = QUERY % "select chat from teams"
        self.serve(self.app, code, "--database", "postgres", knex="^3", **PG)
        self.keep_browsing()
        self.write(self.app, {"migrations/002_tidy.js": TIDY})
        self.service.run("update", self.app)
        self.write(self.app, {"notes.txt": "a later update, whose snapshot lacks the column"})
        self.service.run("update", self.app)
        self.assertNotIn("migrate:latest", self.service.run("why", self.app).stdout)
        self.assert_first_remedy_works("002_tidy.js removed teams.chat", page="red")

    def test_sequence_is_moved_past_imported_rows(self) -> None:
        self.write(self.app, {"schema.sql": "create table notes (id serial primary key);"})
        code = QUERY % "insert into notes default values"
        self.serve(self.app, code, "--database", "postgres", **PG)
        self.keep_browsing()
        self.sql("insert into notes select generate_series(1, 50000) on conflict do nothing")
        self.assert_first_remedy_works("sequence of notes.id is behind", "50000")

    def test_request_of_the_button_moves_the_named_sequence_and_runs_nothing_else(self) -> None:
        tables = "; ".join(f"create table {name} (id serial primary key)" for name in "ab")
        self.write(self.app, {"schema.sql": f"{tables};"})
        self.serve(self.app, QUERY % "insert into a default values", "--database", "postgres", **PG)
        self.sql("insert into a values (1), (2), (3); insert into b values (1)")
        script = advance_sequence(LaggingSequence("public", "a_id_seq", "public", "a", "id", "", 3))
        token = (self.service.home / "api-token").read_text().strip()
        request = Request(
            f"http://127.0.0.1:{self.service.api_port}/api/v1/apps/{self.app}"
            "/databases/postgres/sequences",
            json.dumps({"script": f"{script}; drop table b"}).encode(),
            {"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
        )
        self.assertEqual(self.visit(self.app, "/use"), 500)
        urlopen(request).close()
        self.assertEqual(self.visit(self.app, "/use"), 200)
        self.sql("select 1 / (nextval('b_id_seq') = 1)::int")

    def serve_beside(self, leak: str) -> str:
        self.serve(
            holder := f"leaky{os.getpid()}", PG_CLIENT % leak, "--database", "postgres", **PG
        )
        self.serve(self.app, PG_CLIENT % "connect()", "--database", "postgres", **PG)
        self.keep_browsing()
        return holder

    def test_app_that_holds_most_connections_is_restarted(self) -> None:
        holder = self.serve_beside("connect()")
        self.visit(holder, "/leak")
        self.use_up(self.app)  # each app has a limit of its own, so it takes two
        command = self.assert_first_remedy_works("run out of connections", holder)
        self.assertEqual(command, f"ood restart {holder}")

    def test_app_that_holds_the_locks_is_restarted(self) -> None:
        # It also takes the locks that another session frees later, or the shortage would end.
        again = "global.again ??= setInterval(() => routes['/leak']().catch(() => {}), 200)"
        lock = "query(`select pg_advisory_lock(${++tips})`)"
        holder = self.serve_beside(f"({again}, global.db ??= await connect()).{lock}")
        self.use_up(holder)
        command = self.assert_first_remedy_works("run out of locks", holder)
        self.assertEqual(command, f"ood restart {holder}")


@needs_mariadb
class MariadbTests(DataCase):
    def test_app_that_holds_the_prepared_statements_is_restarted(self) -> None:
        self.serve(holder := f"leaky{os.getpid()}", PREPARING, "--database", "mariadb", **MYSQL)
        self.serve(self.app, MYSQL_VISIT, "--database", "mariadb", **MYSQL)
        self.keep_browsing()
        self.use_up(holder)
        command = self.assert_first_remedy_works("run out of prepared statements", holder)
        self.assertEqual(command, f"ood restart {holder}")
        self.assertEqual(self.mail.matching(f"ood restart {self.app}"), [])
