"""Webhooks after a rollback, and apps that refuse to run twice in words of their own."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from getpass import getuser
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request, build_opener

from twisted.trial.unittest import SynchronousTestCase

from ood.common.speed import SPEED
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports

NAME = "shop.example"
SERVER = "require('http').createServer((q, r) => r.end('PAGE')).listen(process.env.PORT);"
ALONE = r"""
const fs = require('fs'), file = `${process.env.HOME}/owner`;
const owner = fs.existsSync(file) && fs.readFileSync(file, 'utf8');
try {
  if (owner && process.kill(Number(owner), 0)) {
    console.error(`Der Laden ist schon offen (${owner})`);
    process.exit(4);
  }
} catch {}
fs.writeFileSync(file, String(process.pid));
"""


class RepositoryCase(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    speed = 1

    def setUp(self) -> None:
        self.service = RunningOod(next(iter(nodes().values())))
        self.service.environment.setdefault(SPEED, str(self.speed))
        self.addCleanup(self.service.close)
        self.service.start()
        self.addCleanup(self.service.run, "delete", NAME, "--purge")
        self.source = self.service.directory / "source"
        self.source.mkdir()
        self.git("init", "-q", "-b", "main")

    def git(self, *arguments: str) -> str:
        identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
        command = ("git", "-C", str(self.source), *identity, *arguments)
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self, page: str, before: str = "") -> str:
        (self.source / "server.js").write_text(before + SERVER.replace("PAGE", page))
        self.git("add", ".")
        self.git("commit", "-qm", page)
        return self.git("rev-parse", "HEAD")

    def init(self, ref: str = "main") -> None:
        self.service.ood("init", NAME, str(self.source), "--ref", ref)

    def page(self) -> str:
        return get(self.service.http_port, NAME).body.decode()


class PushTests(RepositoryCase):
    def push(self, commit: str) -> None:
        """Send a webhook for the tag, and wait for the end of its deployment."""
        before = self.ended()
        url = f"http://127.0.0.1:{self.service.http_port}{urlsplit(self.hook['url']).path}"
        body = json.dumps({"ref": "refs/tags/prod", "after": commit}).encode()
        request = Request(url, body, {"Host": NAME, "X-Gitlab-Token": self.hook["secret"]})
        with build_opener(ProxyHandler({})).open(request) as answer:
            self.assertEqual(answer.status, 202)
        wait_until(lambda: self.ended() > before, "the deployment ends")

    def ended(self) -> int:
        records = (self.service.home / "builds" / NAME).glob("*.json")
        return sum('"succeeded"' in record.read_text() for record in records)

    def tag(self, page: str) -> str:
        commit = self.commit(page)
        self.git("tag", "-f", "prod")
        return commit

    def test_only_a_new_push_ends_a_rollback(self) -> None:
        self.tag("good")
        self.init("prod")
        self.service.ood("start", NAME)
        self.hook = self.service.json("deploy", NAME, "--on-push")
        bad = self.tag("bad")
        self.push(bad)
        self.assertEqual(self.page(), "bad")
        self.service.ood("rollback", NAME)
        self.push(bad)
        self.assertEqual(self.page(), "good")
        self.assertIn(f"anyway: ood update {NAME}", self.service.ood("log", NAME))
        fixed = self.tag("fixed")
        self.push(bad)
        self.assertEqual(self.page(), "good")
        self.push(fixed)
        self.assertEqual(self.page(), "fixed")


class LastSaveTests(RepositoryCase):
    """A site counts its visitors in memory, and saves that by a rename as it stops."""

    COUNTER = """const fs = require('fs'), file = 'count.json';
    let count = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file)) : 0;
    process.on('SIGTERM', () => {
      fs.writeFileSync('count.tmp', `${count}`); fs.renameSync('count.tmp', file); process.exit()
    });
    require('http').createServer((q, r) => r.end(`${count += q.url == '/add'}`))
      .listen(process.env.PORT, () => { START });//"""

    def change(self, start: str = "") -> None:
        program = self.COUNTER.replace("START", start)
        (self.source / "server.js").write_text(f"{program} {self.added}")

    def assert_keeps_count(self, *command: str, status: int = 0) -> None:
        get(self.service.http_port, NAME, "/add")
        self.added += 1
        done = self.service.run(*command, NAME)
        self.assertEqual((done.returncode, self.page()), (status, str(self.added)), done)

    def test_next_worker_reads_what_the_last_one_saved_as_it_stopped(self) -> None:
        self.added = 0
        self.change()
        self.service.ood("init", NAME, "--cwd", str(self.source), "--user", self.user())
        self.service.ood("config", "-a", NAME, "-s", "overlap", "false")
        self.service.ood("start", NAME)
        self.assert_keeps_count("restart")
        self.assert_keeps_count("deploy")
        self.service.ood("config", "-a", NAME, "-s", "shared", "count.tmp")
        (self.source / "count.json").unlink()
        for _ in range(2):
            self.change()
            self.assert_keeps_count("update")
        self.assert_keeps_count("rollback")
        self.change("count += 1; setTimeout(() => process.kill(process.pid), 300)")
        self.added += 1
        self.assert_keeps_count("update", status=1)
        self.change()
        for user, command in (("daemon", "restart"), ("nobody", "update")) * (os.geteuid() == 0):
            self.service.ood("config", "-a", NAME, "-s", "user", user)
            self.assert_keeps_count(command)

    def user(self) -> str:
        user = "nobody" if os.geteuid() == 0 else getuser()
        shutil.chown(self.source, user)
        return user


class OverlapTests(RepositoryCase):
    def init(self, ref: str = "main") -> None:
        super().init(ref)
        self.name_database(NAME)

    def name_database(self, app: str) -> None:
        """Without a database, an app's files alone would make it stop first."""
        self.service.ood("config", "-a", app, "-s", "env.DB_HOST", "127.0.0.1")

    def overlap(self) -> object:
        return self.service.json("config", "-a", NAME, "-g", "overlap")

    def assert_update_leaves_the_worker(self) -> None:
        self.assertEqual(self.service.run("update", NAME).returncode, 1)
        self.assertIn("whether a second instance", self.service.ood("log", NAME))
        self.assertNotIn("stopping the old one", self.service.ood("log", NAME))
        self.assertEqual((self.page(), self.overlap()), ("first", None))

    def test_app_that_cannot_run_twice_is_updated_unless_the_release_is_broken(self) -> None:
        self.commit("first", ALONE)
        self.init()
        self.service.ood("start", NAME)
        self.commit("broken", "throw new TypeError('no price');")
        self.assert_update_leaves_the_worker()
        self.commit("second", ALONE)
        self.service.ood("update", NAME)
        self.assertEqual(self.page(), "second")
        wait_until(lambda: self.overlap() is False, "it is remembered")
        causes = [death["cause"] for death in self.service.json("why", NAME)["deaths"]]
        self.assertEqual(causes, ["overlap", "exception"])

    def test_release_that_only_looks_exclusive_does_not_stop_the_old_worker(self) -> None:
        self.commit("first")
        self.init()
        self.service.ood("start", NAME)
        self.commit("broken", "process.exit(4);")
        self.assert_update_leaves_the_worker()

    def test_restart_in_place_is_tried_unless_a_service_is_down(self) -> None:
        down = self.source / "down"
        needs = (
            f"if (require('fs').existsSync('{down}')) throw Error('connect ECONNREFUSED ::1:9');"
        )
        program = needs + ALONE.replace("process.env.HOME", "__dirname")
        self.commit("first", program)
        self.service.add(NAME, self.source)
        down.touch()
        self.assertEqual(self.service.run("restart", NAME).returncode, 1)
        down.unlink()
        self.assertNotIn("whether a second instance", self.service.ood("log", NAME))
        self.service.ood("restart", NAME)
        self.assertEqual(self.page(), "first")

    def test_code_that_was_broken_in_place_does_not_stop_the_old_worker(self) -> None:
        self.commit("first")
        self.service.add(NAME, self.source)
        self.commit("broken", "process.exit(4);")
        self.assertEqual(self.service.run("restart", NAME).returncode, 1)
        self.assertEqual(self.page(), "first")

    def test_fault_outside_the_app_does_not_stop_the_only_worker_that_runs(self) -> None:
        """Each app leaves files of its own at its start, and hides the error behind its words."""
        data = self.service.home / "apps" / NAME / "data"
        needed, down = data / "needed", data / "down"
        (port,) = free_ports(1)
        program = f"""const fs = require('fs'), fail = () => {{
          console.error('Kein Start'); process.exit(4) }};
        try {{ fs.mkdirSync(`${{process.env.HOME}}/uploads`) }} catch {{}}
        try {{ JSON.parse(fs.readFileSync('{needed}')) }} catch {{ fail() }}
        if (fs.existsSync('{down}')) fail();
        const server = require('net').connect({port}, '127.0.0.1').on('error', fail);
        server.on('connect', () => {{ server.destroy(); SERVE }});//"""
        self.commit("first", program.replace("SERVE", SERVER.replace("PAGE", "first")))
        self.init()
        needed.write_text("{}")

        def assert_worker_is_kept() -> None:
            done = self.service.run("restart", NAME)
            self.assertEqual(done.returncode, 1)
            self.assertEqual(self.page(), "first")
            self.assertIn("its worker was kept", " ".join(done.stderr.split()))

        with socket.create_server(("127.0.0.1", port)):
            self.service.ood("start", NAME)
            needed.unlink()
            assert_worker_is_kept()
            needed.write_text("{")
            assert_worker_is_kept()
            needed.write_text("{}")
            down.touch()
            assert_worker_is_kept()
            down.unlink()
        assert_worker_is_kept()

    def test_hint_helps_an_app_whose_lock_ood_cannot_see(self) -> None:
        check = """const mine = `${process.env.HOME}/owner`;
        const shell = (line) => require('child_process').execSync(line);
        try { shell(`! kill -0 "$(cat ${mine})" 2>/dev/null`) } catch { process.exit(4) }
        shell(`echo ${process.pid} > ${mine}`);"""
        self.commit("first", check)
        self.init()
        self.service.ood("start", NAME)
        said = self.service.run("restart", NAME).stderr
        for step in said.rpartition("takes it down: ")[2].splitlines()[0].split(" && "):
            self.service.ood(*step.split()[1:])
        self.assertEqual(self.page(), "first")

    def test_each_kind_of_lock_is_recognized(self) -> None:
        lock = "`${process.env.HOME}/besetzt`"
        frees = f"process.on('exit', () => fs.rmSync({lock}, {{ recursive: true }}));"
        start = (
            "import fs from 'fs'; import net from 'net'; import http from 'http';"
            "const fail = () => { console.error('Schon offen'); process.exit(4) };"
            "process.on('SIGTERM', () => process.exit());"
        )
        serve = SERVER.replace("require('http')", "http")
        ways = {
            "file": f"if (fs.existsSync({lock})) fail(); fs.writeFileSync({lock}, ''); {frees}",
            "directory": f"await fs.promises.mkdir({lock}).catch(fail); {frees}",
            "socket": f"await new Promise((done) => net.createServer().on('error', fail)"
            f".listen({lock}, done)); {frees}",
            "flock": "",
        }
        for name, takes in ways.items():
            program = "node main.mjs" if takes else "flock -n $HOME/besetzt node main.mjs"
            package = {"scripts": {"prestart": "true", "start": program}}
            (self.source / "package.json").write_text(json.dumps(package))
            (self.source / "main.mjs").write_text(start + takes + serve)
            self.addCleanup(self.service.run, "delete", name, "--purge")
            self.service.ood("init", name, str(self.source), "--script", "start")
            self.name_database(name)
            self.service.ood("start", name)
            self.service.ood("restart", name)
            self.assertIn(
                "the second instance conflicts with the old worker",
                self.service.ood("log", name),
                name,
            )
