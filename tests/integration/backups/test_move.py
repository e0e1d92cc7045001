"""Move sites between two services through a real SSH server."""

from __future__ import annotations

import json
import os
import random
import re
import shutil
import subprocess
import threading
import time
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.move_protocol import UNFINISHED
from ood.plugins.ood_databases import SYSTEMD
from tests.integration.deployments.test_releases import HOST, Load
from tests.integration.proxy.test_access_bypass import ANN, HASH, outer_address
from tests.support import sshd
from tests.support.apps import nodes
from tests.support.databases import NO_POSTGRES
from tests.support.http import get
from tests.support.ood import OOD, RunningOod, wait_until

KILLS = 50
SEED = int(os.environ.get("OOD_MOVE_SEED", "27"))
NOTES = 3
PAUSE_SECONDS = 0.05
"""Pause between the writing client's requests."""
SERVER = """
const fs = require('fs');
const { execFileSync } = require('child_process');
const uploads = `${process.env.HOME}/uploads`;
fs.mkdirSync(uploads, { recursive: true });
const sql = (text) => process.env.PGHOST ? execFileSync('psql', ['-XAtqc', text]) : 0;
sql('CREATE TABLE IF NOT EXISTS notes (text text)');
require('http').createServer((request, response) => {
  if (request.url === '/add') {
    fs.writeFileSync(`${uploads}/${Date.now()}-${Math.random()}`, 'one');
    sql("INSERT INTO notes VALUES ('one')");
  }
  const notes = request.url === '/' ? '' : ` ${Number(sql('SELECT count(*) FROM notes'))}`;
  response.end(JSON.stringify({ text: `${fs.readdirSync(uploads).length}${notes}` }));
}).listen(process.env.PORT);
"""
"""A site that stores notes in files, and in its database if it has one."""
NEEDY_SERVER = """
require('fs').statSync(`${__dirname}/../needed`);
require('http').createServer((request, response) => response.end('ok')).listen(process.env.PORT);
"""
AS = ("--user", "nobody") if os.geteuid() == 0 else ()
HAS_DATABASE = not NO_POSTGRES and not (os.geteuid() == 0 and SYSTEMD.is_dir())
"""As root, both services would share the machine's own database server."""


class MoveCase(SynchronousTestCase):
    """Two machines, the first of which has a site.

    :cvar database: whether the site has a database.
    :cvar server: its code.
    :cvar user: the options that choose its user.
    """

    database = False
    server = SERVER
    user: tuple[str, ...] = AS
    if sshd.is_missing() or not nodes():
        skip = "there is no SSH server, or no Node"

    def setUp(self) -> None:
        server = sshd.SshServer()
        self.addCleanup(server.stop)
        self.ssh = server.directory
        self.old, self.new = self.machine(), self.machine()
        source = self.old.directory / "source"
        source.mkdir()
        (source / "server.js").write_text(self.server)
        database = ("--database", "postgres" if self.database else "none")
        self.old.ood("init", HOST, str(source), *self.user, *database)
        self.old.ood("start", HOST)
        for _ in range(NOTES):
            self.ask(self.old, "/add")

    def machine(self) -> RunningOod:
        service = RunningOod(next(iter(nodes().values())))
        service.environment["PATH"] = f"{self.ssh}:{service.environment['PATH']}"
        self.addCleanup(service.close)
        service.start()
        return service

    def ask(self, machine: RunningOod, path: str = "/notes") -> str:
        return str(get(machine.http_port, HOST, path).json()["text"])

    def types(self) -> list[str]:
        """Return the site's app type on each machine, or "" where it is absent."""
        files = [machine.home / "config.json" for machine in (self.old, self.new)]
        documents = [json.loads(file.read_text()) if file.exists() else {} for file in files]
        apps = [document.get("apps", {}).get(HOST) for document in documents]
        return [app.get("type", "node") if app else "" for app in apps]


class MoveTests(MoveCase):
    def test_clients_get_no_errors_and_lose_no_writes_during_a_move(self) -> None:
        """During a move clients wait but get no errors, and none of their writes is lost."""
        self.new.ood("init", HOST, "--upstream", "127.0.0.1:1")
        refused = self.old.run("move", HOST, f"other:{self.new.home}")
        self.assertIn(f"other: the app {HOST} already exists", refused.stderr)
        self.new.ood("delete", HOST, "--purge")
        written, over = [200] * NOTES, threading.Event()

        def write() -> None:
            while not over.wait(PAUSE_SECONDS):
                written.append(get(self.old.http_port, HOST, "/add").status)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            with Load(self.old.http_port) as load:
                self.old.ood("move", HOST, f"other:{self.new.home}")
                answers, count = load.answers, len(written)
                wait_until(
                    lambda: load.failures or (load.answers > answers and len(written) > count),
                    "they are served there",
                )
        finally:
            over.set()
            writer.join()
        self.assertEqual((load.failures, {*written}), ([], {200}))
        self.assertEqual(self.types(), ["proxy", "node"])
        self.assertEqual(self.ask(self.new), f"{len(written)} 0")
        self.assertIn(
            f"{HOST} is on other now", self.old.ood("move", HOST, f"other:{self.new.home}")
        )
        (snapshot,) = self.old.json("snapshots", HOST)["copies"]
        command = ("rollback", HOST, "--snapshot", snapshot["name"], "--yes")
        rollback = self.old.run(*command)
        self.assertEqual(self.types(), ["proxy", "node"])
        loss = re.search(r"--accept-loss (\w+)", rollback.stderr)
        assert loss is not None, rollback
        self.old.ood(*command, "--accept-loss", loss[1])
        self.assertEqual(self.types(), ["node", "node"])

    def test_part_that_stays_behind_is_named_and_not_purged_with_its_site(self) -> None:
        self.old.ood("init", "pages", "--static", str(self.old.directory / "source"))
        self.old.ood("config", "-a", "pages", "-s", "partOf", HOST)
        said = self.old.ood("move", HOST, f"other:{self.new.home}")
        self.assertIn("Its component pages is still on this server", said)
        refused = self.old.run("delete", HOST, "--purge")
        self.assertIn("its component pages", refused.stderr)
        self.old.ood("config", "-a", "pages", "--unset", "partOf")
        self.old.ood("delete", HOST, "--purge")

    def test_move_says_how_to_get_back_the_data_of_a_deleted_namesake(self) -> None:
        self.new.ood("init", HOST, str(self.old.directory / "source"), *AS, "--database", "none")
        self.new.ood("delete", HOST)
        said = self.old.ood("move", HOST, f"other:{self.new.home}")
        self.assertIn(f"to restore it: ood rollback {HOST} --snapshot", said)

    def test_forwarding_admits_nobody_whom_the_site_refused(self) -> None:
        """The new machine doesn't trust the address from which the visitors are forwarded."""
        rules = ("-s", "rules./office", "deny=127.0.0.1", "-s", "basicAuth.ann", HASH)
        self.old.ood("config", "-a", HOST, *rules)
        told = self.old.ood("move", HOST, f"other:{self.new.home}", "--address", outer_address())

        def status(path: str, **fields: str) -> int:
            return get(self.old.http_port, HOST, path, address="127.0.0.1", **fields).status

        self.assertEqual(403, status("/office", Authorization=ANN))
        self.assertEqual((401, 200), (status("/"), status("/", Authorization=ANN)))
        self.assertIn(f"add {outer_address()} to trustedProxies", told)

    def test_move_that_would_leave_a_database_behind_stops_first(self) -> None:
        self.old.ood("config", "-a", HOST, "-s", "env.MONGO_URL", "mongodb://localhost/shop")
        move = ("move", HOST, f"other:{self.new.home}")
        refused = self.old.run(*move)
        self.assertEqual((refused.returncode, self.new.json("status")["apps"]), (1, []), refused)
        moved = self.old.run(*move, *refused.stderr.split()[-2:])
        self.assertEqual((moved.returncode, moved.stdout.count("Not moved")), (3, 1), moved)

    def test_move_says_that_client_certificates_are_not_forwarded(self) -> None:
        self.old.ood("config", "-a", HOST, "-s", "clientCa", "/etc/ssl/certs/ca-certificates.crt")
        told = self.old.ood("move", HOST, f"other:{self.new.home}")
        self.assertIn(get(self.old.http_port, HOST).status, (403, 421))
        self.assertIn("client certificates", told)


class LeftBehindTests(MoveCase):
    database = True
    if not HAS_DATABASE:
        skip = "there is no PostgreSQL of the test's own"

    def test_commands_for_the_old_database_say_that_the_site_has_left_it(self) -> None:
        self.old.ood("move", HOST, f"other:{self.new.home}")
        dump = str(self.old.directory / "stale.dump")
        for command in (("shell", HOST), ("dump", HOST, dump), ("load", HOST, dump, "--yes")):
            stale = self.old.run("database", *command)
            self.assertEqual(
                (stale.returncode, "its old database" in stale.stderr), (3, True), command
            )
        self.new.ood("database", "dump", HOST, dump)


class SealedTests(MoveCase):
    user = ()
    if os.geteuid() != 0:
        skip = "only root can seal a release"

    def test_code_stays_sealed_for_the_user_of_the_new_machine(self) -> None:
        for machine in (self.old, self.new):
            self.addCleanup(machine.run, "delete", HOST, "--purge", "--yes")
        self.old.ood("move", HOST, f"other:{self.new.home}")
        self.assertEqual(self.ask(self.new, "/add"), f"{NOTES + 1} 0")
        home = self.new.home / "apps" / HOST
        (script,) = home.glob("releases/*/server.js")
        self.assertEqual((script.owner(), script.parent.owner()), ("root", "root"))
        self.assertEqual(script.parent.group(), (home / "data").group())


class Apart(RunningOod):
    """A service that sees its directory ``own`` at the path ``shared``."""

    shared = Path()

    def command(self) -> list[str]:
        script = 'mount --bind "$1" "$2" && shift 2 && exec "$@"'
        mount = ["sh", "-c", script, "sh", str(self.directory / "own"), str(self.shared)]
        return ["unshare", "--mount", *mount, *super().command()]


class DirectoryTests(MoveCase):
    """A site runs in its own directory, below one that each machine has for itself."""

    if os.geteuid() != 0:
        skip = "only root can give a service its own mounts"

    def test_other_machines_files_survive_refused_and_failed_moves(self) -> None:
        old, new = self.old, Apart(next(iter(nodes().values())))
        self.addCleanup(new.close)
        new.shared, there = old.directory / "srv", new.directory / "own"
        for top in (new.shared, there):
            (top / "app").mkdir(parents=True)
        (new.shared / "needed").touch()
        (new.shared / "app/server.js").write_text(NEEDY_SERVER)
        (there / "app/precious").write_text("precious")
        new.start()
        old.add("shop", new.shared / "app", "--database", "none")
        old.ood("config", "-a", "shop", "-s", "maxRestarts", "1")
        move = ("move", "shop", f"other:{new.home}")

        self.assertIn(f"{new.shared}/app", old.run(*move).stderr)
        self.assertEqual(os.listdir(there / "app"), ["precious"])
        shutil.rmtree(there / "app")
        self.assertIn("shop stays on this server", old.run(*move).stderr)
        self.assertEqual((os.listdir(there), new.json("status")["apps"]), ([], []))
        self.assertEqual(get(old.http_port, "shop.localhost").body, b"ok")
        (there / "needed").touch()
        self.assertRegex(old.json(*move)["undo"], r"ood rollback shop --snapshot \d")
        self.assertEqual(os.listdir(there / "app"), ["server.js"])


def move_record(machine: RunningOod) -> dict[str, str]:
    """Return what a machine has stored about the site's latest move."""
    try:
        return json.loads((machine.home / "moves" / f"{HOST}.json").read_text())
    except FileNotFoundError:
        return {}


def start_move(here: RunningOod, there: RunningOod) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*OOD, "move", HOST, f"other:{there.home}"],
        env=here.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )


def restart(killed: RunningOod) -> None:
    (killed.home / "run/api.json").unlink()
    killed.start()


def wait_until_settled(*machines: RunningOod) -> None:
    """Wait until the machines have ended their move, without the help of a command."""
    unfinished = {phase.value for phase in UNFINISHED}

    def has_ended(machine: RunningOod) -> bool:
        in_transit = [*machine.home.glob("moves/*/")]
        return not in_transit and move_record(machine).get("state") not in unfinished

    wait_until(lambda: all(map(has_ended, machines)), "the machines end the move")


class KilledTests(MoveCase):
    database = HAS_DATABASE

    def test_site_is_intact_on_exactly_one_machine_after_any_kill(self) -> None:
        chance, here, there = random.Random(SEED), self.old, self.new
        whole = self.ask(here)
        seconds = 0.0
        for number in range(-2, KILLS):  # the first two measure the duration
            victim = chance.choice(("command", "here", "there"))
            moment = chance.uniform(0, seconds)
            told = f"{number}: {victim} killed after {moment:.3f} s of {seconds:.3f} s"
            began = time.monotonic()
            if number < 0:
                here.ood("move", HOST, f"other:{there.home}")
                seconds = time.monotonic() - began
            else:
                said = self.kill_during(here, there, victim, moment)
                self.assertNotRegex(said, "already|interrupted;|not on this server", told)
            wait_until_settled(here, there)
            self.assertEqual(self.types().count("node"), 1, told)
            self.assertEqual(self.ask(here), whole, told)
            if json.loads((here.home / "config.json").read_text())["apps"][HOST].get("type"):
                self.assertEqual(self.ask(there), whole, told)
                here, there = there, here
        here.ood("move", HOST, f"other:{there.home}")

    def kill_during(self, here: RunningOod, there: RunningOod, victim: str, seconds: float) -> str:
        """Kill one party to a move, and restart it if it is a service; return the errors."""
        service = {"here": here, "there": there}.get(victim)
        with start_move(here, there) as process:
            threading.Event().wait(seconds)
            self.assertIn(process.poll(), {None, 0}, "the move was refused")
            (service or process).kill()
            _, said = process.communicate()
        if service is not None:
            restart(service)
        return said
