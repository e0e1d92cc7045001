"""Apps that keep their data in files lose no acknowledged write when they are replaced."""

from __future__ import annotations

import json
import shlex
import tarfile
from concurrent.futures import ThreadPoolExecutor, wait

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.support.apps import nodes, require_registry
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

NAME = "notes.example"
WRITE_INTERVAL_SECONDS = 0.02
SERVER = """
(await import('http')).createServer(async (request, response) => {
  if (request.url === '/add') await add();
  response.end(String(await count()));
}).listen(process.env.PORT);
"""
NEDB = """#!/usr/bin/env node
import Datastore from '@seald-io/nedb';
const db = new Datastore({ filename: `${process.env.HOME}/notes.db`, autoload: true });
const add = () => db.insertAsync({}), count = () => db.countAsync({});
"""
LOWDB = """import { JSONFilePreset } from 'lowdb/node';
const db = await JSONFilePreset('db.json', []);
const add = () => db.update((notes) => notes.push(1)), count = () => db.data.length;
"""
ON_DEMAND = """import { JSONFilePreset } from 'lowdb/node';
let opened;
const db = () => opened ??= JSONFilePreset('db.json', []);
const add = async () => (await db()).update((notes) => notes.push(1));
const count = async () => (await db()).data.length;
"""
AT_SHUTDOWN = """import fs from 'fs';
let notes = fs.existsSync('count') ? Number(fs.readFileSync('count')) : 0;
process.on('SIGTERM', () => { fs.writeFileSync('count', String(notes)); process.exit() });
const add = () => notes++, count = () => notes;
"""
JOURNAL = """import fs from 'fs';
let notes = fs.existsSync('journal') ? fs.readFileSync('journal').length : 0;
const add = () => { fs.appendFileSync('journal', 'x'); notes++ }, count = () => notes;
"""
RECORDS = """import fs from 'fs';
fs.mkdirSync('notes', { recursive: true });
const count = () => fs.readdirSync('notes').length;
let next = count();
const add = () => fs.writeFileSync(`notes/${next++}`, '');
"""
BUILT = """import fs from 'fs';
let notes = JSON.parse(fs.readFileSync('dist/db.json'));
const add = () => fs.writeFileSync('dist/db.json', String(++notes)), count = () => notes;
"""
OWN_NAME = """import fs from 'fs';
const count = () => fs.existsSync('owner') ? fs.readFileSync('owner') : '';
if (fs.existsSync('NEW')) { if (!fs.existsSync('owner')) fs.writeFileSync('owner', 'new') }
else process.on('SIGTERM', () => { fs.writeFileSync('owner', 'old'); process.exit() });
"""


class FileStoreTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        require_registry()
        self.service = shared_service(self, FOR_REGISTRY)
        self.source = self.service.directory / self.id().rpartition(".")[2]
        self.source.mkdir()
        self.acknowledged = 0

    def write(self, store: str, **package: object) -> None:
        (self.source / "server.mjs").write_text(store + SERVER)
        manifest = {"name": "notes", "version": "1.0.0", "main": "server.mjs", **package}
        (self.source / "package.json").write_text(json.dumps(manifest))

    def start(self) -> None:
        self.service.ood("init", NAME, str(self.source))
        self.service.ood("start", NAME)

    def assert_keeps_writes(self, *commands: str) -> None:
        port = self.service.http_port
        for command in commands:
            with ThreadPoolExecutor() as pool:
                running = pool.submit(self.service.ood, command, NAME)
                while not wait([running], WRITE_INTERVAL_SECONDS).done:
                    self.assertEqual(get(port, NAME, "/add").status, 200)
                    self.acknowledged += 1
            self.assertEqual(int(get(port, NAME).body), self.acknowledged, running.result())
            self.assertNotIn("set aside", running.result())

    def test_nedb_inside_a_packaged_app_is_in_the_plan_and_keeps_its_writes(self) -> None:
        self.write(NEDB, bin="server.mjs", dependencies={"@seald-io/nedb": "4.1.2"})
        with tarfile.open(self.source / "notes.tgz", "w:gz") as archive:
            archive.add(self.source, "package")
        (self.source / "server.mjs").unlink()
        (self.source / "package.json").write_text('{"dependencies": {"notes": "file:notes.tgz"}}')
        self.start()
        for options in ((), ("--current",)):
            self.assertRegex(self.service.ood("plan", NAME, *options), r"(?s)overlap.*notes\.db")
        self.assertIn("notes.db", self.service.run("scale", NAME, "2").stderr)
        self.assert_keeps_writes("deploy", "rollback", "restart")

    def test_lowdb_without_a_file_at_first_keeps_its_writes(self) -> None:
        self.write(LOWDB, dependencies={"lowdb": "7.0.1"})
        self.start()
        self.assert_keeps_writes("deploy", "rollback", "restart")

    def test_store_that_is_loaded_on_demand_keeps_its_writes(self) -> None:
        self.write(ON_DEMAND, dependencies={"lowdb": "7.0.1"})
        self.start()
        self.assert_keeps_writes("deploy", "deploy")

    def test_store_that_is_saved_only_at_shutdown_keeps_its_writes(self) -> None:
        self.write(AT_SHUTDOWN)
        self.start()
        self.assert_keeps_writes("deploy", "restart")

    def test_new_journal_that_looks_like_a_log_keeps_its_writes(self) -> None:
        self.write(JOURNAL)
        self.start()
        self.assert_keeps_writes("deploy", "restart")

    def test_file_per_record_keeps_its_writes_in_the_first_update(self) -> None:
        self.write(RECORDS)
        self.start()
        self.assert_keeps_writes("deploy")
        self.assertRegex(self.service.ood("plan", NAME, "--current"), r"(?s)overlap.*notes/0")

    def test_records_in_a_directory_that_is_called_logs_keep_their_writes(self) -> None:
        self.write(RECORDS.replace("notes", "logs"))
        self.start()
        self.assert_keeps_writes("restart")

    def test_slow_first_save_at_shutdown_keeps_its_writes(self) -> None:
        slow = AT_SHUTDOWN.replace("() => {", "async () => { await sleep(4000);")
        sleep = "import { setTimeout as sleep } from 'timers/promises';"
        self.write(sleep + slow.replace("'count'", "'count.json'"))
        self.start()
        self.assert_keeps_writes("restart")

    def test_data_file_in_build_output_keeps_its_writes(self) -> None:
        self.write(BUILT, scripts={"build": "mkdir dist && echo 0 >dist/db.json"})
        self.start()
        self.assert_keeps_writes("deploy", "rollback")

    def test_data_that_is_set_aside_is_a_problem_whose_command_puts_it_back(self) -> None:
        def remedy() -> str:
            problems = json.loads(self.service.run("problems", "--json").stdout)["problems"]
            return "".join(found["command"] for found in problems if found["kind"] == "set-aside")

        self.write(OWN_NAME)
        self.start()
        self.service.ood("config", "-a", NAME, "-s", "overlap", "true")
        (self.source / "NEW").touch()
        self.service.ood("deploy", NAME)
        wait_until(remedy, "it is a problem")
        self.assertEqual(get(self.service.http_port, NAME).body, b"new")
        for command in remedy().split(" && "):
            self.service.ood(*shlex.split(command)[1:])
        self.assertEqual(get(self.service.http_port, NAME).body, b"old")
        wait_until(lambda: not remedy(), "it is resolved")
