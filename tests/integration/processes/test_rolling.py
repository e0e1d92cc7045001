"""Restarts under load, through the whole service: no request fails, no connection closes."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import Client
from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, wait_until

KEEP_ALIVE, SHORT = 48, 4
HEAVY_LOAD = 200, 16
"""Numbers of keep-alive clients and of clients with short connections."""
RELEASES = (20, 22, 24)
"""Node versions to test, where available."""


def site(service: RunningOod, text: str = SERVER) -> Path:
    """Make the app's directory."""
    directory = service.directory / "site"
    directory.mkdir(exist_ok=True)
    (directory / "server.js").write_text(text)
    scripts = {"start": "node server.js"}
    (directory / "package.json").write_text(json.dumps({"scripts": scripts}))
    return directory


class LoadTests(SynchronousTestCase):
    """Two workers are replaced under clients of every style."""

    keep_alive, short = KEEP_ALIVE, SHORT
    restarts = 1

    def roll(self, node: str, *options: str) -> None:
        """Restart under load; assert that new processes serve and that no client noticed."""
        with RunningOod(node=node) as service:
            service.add("site", site(service), "--instances", "2", *options)
            load = Load(service.http_port, self.keep_alive, self.short)
            load.start()
            try:
                before = self.pids(service)
                wait_until(lambda: load.requests > self.keep_alive, "the load runs")
                for _ in range(self.restarts):
                    service.ood("restart", "site")
                after = self.pids(service)
                enough = load.requests + self.keep_alive
                wait_until(lambda: load.requests > enough, "the load goes on")
            finally:
                load.stop()
        self.assertEqual((len(before), len(after), before & after), (2, 2, set()))
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)
        self.assertGreater(load.requests, self.keep_alive * 2)

    @staticmethod
    def pids(service: RunningOod) -> set[int]:
        workers = service.json("status", "site")["workers"]
        return {one["pid"] for one in workers if one["state"] == "online"}

    def chosen(self) -> list[str]:
        """Return the available Nodes, at least one."""
        found = nodes()
        if not found:
            self.skipTest("there is no node")
        return [found[one] for one in RELEASES if one in found] or list(found.values())[-1:]

    def chosen_for_npm(self) -> list[str]:
        return self.chosen()[-1:]

    def test_clients_do_not_notice_a_restart_under_node(self) -> None:
        """Clients don't notice the restart of an app that Node runs directly."""
        for node in self.chosen():
            self.roll(node)

    def test_clients_do_not_notice_a_restart_under_npm(self) -> None:
        """Clients don't notice the restart of an app that runs by ``npm start``."""
        for node in self.chosen_for_npm():
            self.roll(node, "--interpreter", "npm", "--script", "start")


class HeavyLoadTests(LoadTests):
    keep_alive, short = HEAVY_LOAD
    restarts = 3

    def chosen_for_npm(self) -> list[str]:
        return self.chosen()


MANY = 5
"""Enough workers that they are not all started and watched one by one."""
NO_MORE_THAN_THREE = """
if (process.env.NODE_APP_INSTANCE > 2) { console.log('there are three already'); process.exit(1); }
"""


class TogetherTests(SynchronousTestCase):
    """Many workers are replaced under clients of every style."""

    keep_alive, short = KEEP_ALIVE, SHORT

    def setUp(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.site = site(self.service)
        self.service.ood("init", "site", "--cwd", str(self.site), "--instances", str(MANY))

    def serving(self) -> dict[int, str]:
        """Return each worker's working directory by pid."""
        workers = self.service.json("status", "site")["workers"][:MANY]
        self.assertEqual([one["state"] for one in workers], ["online"] * MANY)
        return {one["pid"]: os.readlink(f"/proc/{one['pid']}/cwd") for one in workers}

    def under_load(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command under load, and assert that no client noticed."""
        load = Load(self.service.http_port, self.keep_alive, self.short)
        load.start()
        try:
            wait_until(lambda: load.requests > self.keep_alive, "the load runs")
            done = self.service.run(*command)
            enough = load.requests + self.keep_alive
            wait_until(lambda: load.requests > enough, "the load goes on")
        finally:
            load.stop()
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)
        return done

    def test_restart_replaces_every_worker_unnoticed(self) -> None:
        """A restart replaces every worker without clients noticing."""
        self.service.ood("start", "site")
        before = self.serving()
        done = self.under_load("restart", "site")
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertEqual(before.keys() & self.serving().keys(), set())

    def test_release_that_fails_half_way_is_rolled_back_everywhere(self) -> None:
        """If a release fails after some of its workers are serving, all return to the old one."""
        self.service.ood("deploy", "site")
        self.service.ood("start", "site")
        before = self.serving()
        (self.site / "server.js").write_text(NO_MORE_THAN_THREE + SERVER)
        done = self.under_load("deploy", "site")
        self.assertEqual(done.returncode, 1)
        self.assertIn("there are three already", done.stderr)
        after = self.serving()
        self.assertEqual(set(after.values()), set(before.values()))
        self.assertEqual(len(before.keys() & after.keys()), 2, "these were never touched")

    def test_dies_of_a_request(self) -> None:
        """A release that starts but crashes on a request gets no further than its first worker."""
        self.service.ood("deploy", "site")
        self.service.ood("start", "site")
        before = self.serving()
        # Not on the home page: that death would race with the end of the worker's verification.
        crash = "if (request.url !== '/') setImmediate(() => { throw new Error('oh') });"
        (self.site / "server.js").write_text(SERVER.replace("let bytes", f"{crash} let bytes"))
        load = Load(self.service.http_port, self.short, self.short)
        load.start()
        try:
            done = self.service.run("deploy", "site")
        finally:
            load.stop()
        self.assertEqual(done.returncode, 1)
        self.assertIn("Error: oh", done.stderr)
        after = self.serving()
        self.assertEqual(set(after.values()), set(before.values()))
        self.assertEqual(len(before.keys() & after.keys()), MANY - 1)


class HeavyTogetherTests(TogetherTests):
    keep_alive, short = HEAVY_LOAD


BAD_RELEASES = {
    "throws at boot": ("throw new Error('no such luck')", "no such luck"),
    "never listens": ("setInterval(() => {}, 1000); console.log('idle')", "did not listen"),
    "exits after 2 s": (
        SERVER + "setTimeout(() => { console.log('giving up'); process.exit(3) }, 2000)",
        "exited with status 3",
    ),
    "is not healthy": (
        SERVER.replace("let bytes", "response.statusCode = 500; let bytes"),
        "GET /up returned 500",
    ),
}
"""Each bad script, and the text that the command's error must contain."""
SHORT_LIMITS = {
    "never listens": "listenTimeout 3s",
    "is not healthy": "listenTimeout 60s healthTimeout 3s",
}
"""Cases in which a timeout must expire. In the others it must not, however slow the machine is."""


class BadReleaseTests(SynchronousTestCase):
    """A release that does not work changes nothing."""

    def test_restart_fails_and_the_old_worker_keeps_serving(self) -> None:
        """The restart fails with the reason, and the old worker keeps serving its connection."""
        if not nodes():
            self.skipTest("there is no node")
        with RunningOod() as service:
            good = SERVER.replace("response.end(answer)", "response.end(String(process.pid))")
            directory = site(service, good)
            service.add("site", directory, "--instances", "2")
            service.ood("config", "-a", "site", "-s", "healthPath", "/up")
            with Client(service.http_port, "site.localhost") as client:
                before = client.ask().body
                for what, (text, reason) in BAD_RELEASES.items():
                    (directory / "server.js").write_text(text)
                    limits = SHORT_LIMITS.get(what, "listenTimeout 60s healthTimeout 60s").split()
                    pairs = zip(limits[::2], limits[1::2], strict=True)
                    words = [word for pair in pairs for word in ("-s", *pair)]
                    service.ood("config", "-a", "site", *words)
                    self.refused(service, what, reason)
                    self.assertEqual(client.ask().body, before, what)
                self.unreadable(service, directory)
                self.assertEqual(client.ask().body, before)
            self.assertEqual(service.json("status", "site")["state"], "online")

    def refused(self, service: RunningOod, what: str, reason: str) -> None:
        done = service.run("restart", "site")
        self.assertEqual(done.returncode, 1, what)
        self.assertIn(reason, done.stderr, f"{what}: {done.stderr}")
        if what in ("throws at boot", "exits after 2 s"):
            self.assertIn("no such luck" if "throws" in what else "giving up", done.stderr)

    def unreadable(self, service: RunningOod, directory: Path) -> None:
        (directory / "server.js").unlink()
        self.refused(service, "its files can't be read", "server.js")
