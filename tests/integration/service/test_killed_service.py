"""When ood is killed without systemd, the next service adopts the running workers."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from typing import Any

import psutil
from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.load import SERVER, Load
from tests.support.ood import OOD, RunningOod, wait_until

KEEP_ALIVE, SHORT = 12, 4
TICKS = "let count = 0; setInterval(() => console.log(`tick ${++count} ${process.pid}`), 20);"
"""Logs numbered lines."""

SCRIPT = """
const { spawn, fork } = require('child_process');
if (process.argv[2] === 'child') return void setInterval(() => {}, 1000);
const detached = spawn('sleep', ['600'], { detached: true });
const started = [detached, spawn('sleep', ['600']), fork(__filename, ['child'])];
const pids = [process.pid, ...started.map((child) => child.pid)];
require('http').createServer((q, r) => r.end(JSON.stringify(pids))).listen(process.env.PORT);
"""
SAVES = """
const { appendFileSync } = require('fs');
process.on('SIGTERM', () => {
  appendFileSync('saved', 'once');
  setTimeout(() => {
    appendFileSync('saved', ', to its end');
    process.exit(0);
  }, 2000);
});
require('http').createServer((q, r) => r.end()).listen(process.env.PORT);
"""
"""Takes a while to stop."""
RELEASE = "require('http').createServer((q, r) => r.end('{}')).listen(process.env.PORT);"
PROGRAM = """
import http.server, json, os, subprocess
pids = [os.getpid(), subprocess.Popen(["sleep", "600"]).pid]
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(pids).encode())
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def lives(pid: int) -> bool:
    """Return whether a process is running; an unreaped zombie is not."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


class KilledServiceTests(SynchronousTestCase):
    def setUp(self) -> None:
        found = nodes()
        if not found:
            self.skipTest("there is no node")
        self.service = RunningOod(list(found.values())[-1])
        self.addCleanup(self.service.close)
        self.service.start()

    def pids(self, app: str = "site") -> list[int]:
        return [one["pid"] for one in self.service.json("status", app)["workers"]]

    def ask(self, name: str) -> Any:
        """Return the JSON that an app responds with, usually its pids."""
        return json.loads(get(self.service.http_port, f"{name}.localhost").body)

    def kill(self) -> None:
        self.service.kill()
        (self.service.home / "run" / "api.json").unlink()

    def ticks(self, pid: int) -> list[int]:
        """Return the tick numbers that a worker has logged."""
        log = self.service.ood("log", "site", "-n", "10000")
        return [int(one) for one in re.findall(rf"tick (\d+) {pid}\b", log)]

    def test_kills_lose_no_worker_connection_or_log_line(self) -> None:
        """Two kills in a row keep the same workers and lose no connection or log line."""
        self.service.add_script("site", SERVER + TICKS, "--instances", "2")
        before = self.pids()
        load = Load(self.service.http_port, KEEP_ALIVE, 2)
        load.start()
        try:
            wait_until(lambda: load.requests > 20 * KEEP_ALIVE, "all connections are handed over")
            for _ in range(2):
                last = max(self.ticks(before[0]))
                self.kill()
                enough = load.requests + 2 * KEEP_ALIVE
                wait_until(lambda: load.requests > enough, "workers answer without ood")  # noqa: B023
                self.service.start()
                self.assertEqual(self.pids(), before)
                wait_until(lambda: max(self.ticks(before[0])) > last + 100, "its lines arrive")  # noqa: B023
                enough = load.requests + 4 * KEEP_ALIVE
                wait_until(lambda: load.requests > enough, "it goes on")  # noqa: B023
        finally:
            load.stop()
        for pid in before:
            ticks = self.ticks(pid)
            self.assertEqual(ticks, [*range(1, len(ticks) + 1)])
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)

    def test_adopted_workers_are_still_supervised(self) -> None:
        """Adopted Node and Python workers keep their children; one that dies is replaced."""
        self.service.add_script("script.example", SCRIPT)
        program = self.service.directory / "program"
        program.mkdir()
        (program / "server.py").write_text(PROGRAM)
        self.service.add(
            "program.example", program, "--interpreter", "python3", "--script", "server.py"
        )
        before = {name: self.ask(name) for name in ("script.example", "program.example")}
        self.kill()
        self.service.start()
        for name, old in before.items():
            self.assertEqual(self.ask(name), old)
            self.assertEqual([*filter(lives, old)], old, name)
        old = before["program.example"]
        os.kill(old[0], signal.SIGKILL)
        wait_until(lambda: old[0] not in self.pids("program.example"), "it is replaced")
        self.assertFalse({*old} & {*self.ask("program.example")})
        self.assertEqual([*filter(lives, old)], [])
        self.assertIn("unknown exit status", self.service.ood("why", "program.example"))

    def test_worker_that_died_while_ood_was_down_is_replaced(self) -> None:
        self.service.add_script("site", SERVER, "--instances", "2")
        dead, alive = self.pids()
        self.kill()
        os.kill(dead, signal.SIGKILL)
        wait_until(lambda: not lives(dead), "it is dead")
        self.service.start()
        wait_until(
            lambda: self.service.json("status", "site")["state"] == "online", "all workers answer"
        )
        self.assertNotIn(dead, self.pids())
        self.assertIn(alive, self.pids())

    def test_workers_get_one_sigterm_if_ood_is_killed_while_stopping(self) -> None:
        """If ood is killed while stopping, as by a systemd timeout, workers get one SIGTERM."""
        self.service.add_script("site", SAVES)
        (worker,) = self.pids()
        os.kill(self.service.pid, signal.SIGTERM)
        saved = self.service.directory / "site" / "saved"
        wait_until(saved.exists, "the worker is told to stop")
        self.service.kill()
        self.assertTrue(lives(worker))
        wait_until(lambda: not lives(worker), "it has ended")
        self.assertEqual(saved.read_text(), "once, to its end")

    def test_deployment_under_way(self) -> None:
        """After a kill during a deployment, all workers run the previous release."""
        source = self.service.directory / "source"
        source.mkdir()
        (source / "server.js").write_text(RELEASE.format(1))
        options = ("--cwd", str(source), "--script", "server.js", "--instances", "2")
        self.service.ood("init", "site", *options)
        self.service.ood("deploy", "site")
        self.service.ood("start", "site")
        self.slow_restarts_down()
        before = set(self.pids())
        (source / "server.js").write_text(RELEASE.format(2))
        with self.begun("deploy", "site"):
            wait_until(lambda: before - self.serving(), "one worker is replaced")
            self.kill()
        self.service.start()
        wait_until(
            lambda: (
                len(self.pids()) == len(self.serving()) == 2
                and {self.ask("site") for _ in range(10)} == {1}
            ),
            "all run the first release",
        )

    def slow_restarts_down(self) -> None:
        """Leave time for a kill between the first worker's replacement and the others'."""
        self.service.ood("config", "-a", "site", "-s", "minUptime", "2s")

    def begun(self, *command: str) -> subprocess.Popen[bytes]:
        """Start an ``ood`` command in the background."""
        return subprocess.Popen(
            [*OOD, *command],
            env=self.service.environment,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def test_restart_under_way(self) -> None:
        """A kill during a restart leaves the right number of workers and fails no new client.

        Idle connections that were moving between workers are lost with the edges.
        """
        self.service.add_script("site", SERVER, "--instances", "3")
        self.slow_restarts_down()
        load = Load(self.service.http_port, 0, SHORT)
        load.start()
        try:
            wait_until(lambda: load.requests > SHORT, "clients are served")
            before = set(self.pids())
            with self.begun("restart", "site"):
                wait_until(lambda: before - self.serving(), "one worker is replaced")
                self.kill()
            self.service.start()
            wait_until(lambda: len(self.pids()) == len(self.serving()) == 3, "there are three")
            enough = load.requests + 4 * SHORT
            wait_until(lambda: load.requests > enough, "it goes on")
        finally:
            load.stop()
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)

    def serving(self) -> set[int]:
        """Return the pids of the online workers."""
        workers = self.service.json("status", "site")["workers"]
        return {one["pid"] for one in workers if one["state"] == "online"}
