"""A command names the machines that it hasn't reached, whatever their version."""

from __future__ import annotations

import json
import subprocess

from tests.compat import LAST_RELEASE
from tests.integration.cluster.case import MachinesCase
from tests.support.container import ROOT
from tests.support.forks import PYTHON
from tests.support.http import Answer, Client
from tests.support.machines import Machine
from tests.support.ood import PROGRAMS, wait_until

HOST = "shop.localhost"
SERVER = """
require('http').createServer((request, response) => {
  const headers = request.url === '/cached' ? {'Cache-Control': 'public, max-age=3600'} : {};
  response.writeHead(200, headers).end(`${process.pid} ${Math.random()}`);
}).listen(process.env.PORT);
"""
NEWER_SETTING = """
import json, sys, zlib
from pathlib import Path
from twisted.internet.task import react
from ood.cluster.features.lifecycle.link import EtcdLink
from ood.cluster.membership.memberfile import read_membership
from types import SimpleNamespace

async def main(reactor, home):
    values = EtcdLink(reactor, reactor, SimpleNamespace(path=home), read_membership(home)).values
    stored = (await values.read("document", reactor.seconds() + 60))["document"]
    document = json.loads(zlib.decompress(stored.content))
    document["apps"]["shop"]["novelty"] = True
    content = zlib.compress(json.dumps(document).encode())
    await values.change({"document": content}, end=reactor.seconds() + 60)

react(main, [Path(sys.argv[1])])
"""
"""Gives the shop a setting, as a later version of ood would."""


class RollingUpgradeTests(MachinesCase):
    """server1 runs the last release, the others this version."""

    disks = True

    def setUp(self) -> None:
        super().setUp()
        self.old, self.new, self.other = self.machines.values()
        archive = subprocess.run(
            ["git", "archive", LAST_RELEASE, "ood"], cwd=ROOT, capture_output=True, check=False
        )
        if archive.returncode:
            self.skipTest("the history has no releases")
        code = self.old.directory / "released"
        code.mkdir()
        subprocess.run(["tar", "-x", "-C", code], input=archive.stdout, check=True)
        released = ("env", f"PYTHONPATH={code}", PYTHON)
        twistd = (*released, str(PROGRAMS / "twistd"), "-n", "--pidfile=", "ood")
        start = self.old.popen
        self.as_released = self.patch(
            self.old, "_started", lambda log: start(*twistd, stdout=log, stderr=log)
        )
        self.machines.form()

    def answer(self, machine: Machine, path: str = "/") -> Answer:
        with self.machines.client.network(), Client(80, HOST, machine.address) as client:
            return client.ask(path)

    def cached(self, machine: Machine) -> bytes:
        return self.answer(machine, "/cached").body

    def cut_off(self, machine: Machine) -> None:
        self.machines.part({machine.name}, {*self.names} - {machine.name})
        staying = {*self.names} - {machine.name}

        def settled() -> bool:
            machines = self.new.api("/cluster")["machines"]
            return {found["name"] for found in machines if found["answering"]} == staying

        wait_until(settled, "the others go on")

    def heal(self) -> None:
        self.machines.heal()
        self.machines.agree()

    def assertMisses(self, machine: Machine, *command: str) -> None:
        done = self.new.run(*command)
        self.assertEqual(done.returncode, 3, done.stderr)
        (line,) = done.stderr.splitlines()
        self.assertIn(f"Not in effect on {machine.name}: it doesn't respond", line)

    def test_commands_take_effect_everywhere_or_say_where_not(self) -> None:
        site = self.new.directory / "site"
        site.mkdir()
        (site / "package.json").write_text('{"name": "shop", "version": "1.0.0"}')
        (site / "server.js").write_text(SERVER)
        self.new.ood("init", "shop", str(site), "--domain", HOST)
        self.new.ood("config", "-a", "shop", "-s", "cache", "true")
        self.new.ood("start", "shop")
        self.check_stop_and_start_reach_the_other_version()
        self.check_events_of_the_old_machine_arrive()
        self.check_copies_on_the_old_machine_can_be_listed_and_restored()
        self.check_missed_cache_clear_is_made_up_for(self.old)
        self.check_upgraded_machine_follows_changes()
        self.check_setting_of_a_later_version_holds_back_only_its_app()
        self.check_missed_stop_is_named_and_made_up_for()

    def check_stop_and_start_reach_the_other_version(self) -> None:
        self.new.ood("stop", "shop")
        self.assertEqual(self.answer(self.old).status, 503)
        self.old.ood("start", "shop")
        self.assertEqual(self.answer(self.other).status, 200)

    def check_events_of_the_old_machine_arrive(self) -> None:
        token = (self.new.home / "api-token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}"}

        def events() -> bytes:
            with self.new.network(), Client(2016, "127.0.0.1:2016") as client:
                path = "/api/v1/events?kinds=worker&last=100&seconds=1"
                return client.ask(path, headers=headers).body

        wait_until(lambda: b'"machine":"server1"' in events(), "its events are passed on")

    def check_copies_on_the_old_machine_can_be_listed_and_restored(self) -> None:
        site = self.new.directory / "notes"
        site.mkdir()
        (site / "server.js").write_text(f"require('fs').writeFileSync('notes.txt', 'a');{SERVER}")
        settings = ("--user", "nobody", "-s", "machines", "server1", "-s", "instances", "1")
        self.new.ood("init", "notes", str(site), *settings)
        self.new.ood("start", "notes")
        self.new.ood("deploy", "notes")
        self.assertIn("before the update", self.new.ood("snapshots", "notes"))
        self.new.ood("rollback", "notes", "--data", "--yes")
        self.new.ood("delete", "notes")

    def check_missed_cache_clear_is_made_up_for(self, machine: Machine) -> None:
        wait_until(lambda: self.cached(machine) == self.cached(machine), "the page is cached")
        before = self.cached(machine)
        self.cut_off(machine)
        self.assertMisses(machine, "cache", "clear", "shop")
        self.assertEqual(self.cached(machine), before)
        self.new.ood("config", "-s", "apiPort", "2016")  # concerns only this machine
        self.heal()
        wait_until(lambda: self.cached(machine) != before, "its cache is cleared")

    def check_upgraded_machine_follows_changes(self) -> None:
        self.old.kill()
        self.old.boot()
        self.as_released.restore()
        self.old.start()
        self.heal()

        def has_old_version() -> bool:
            machines = self.new.api("/cluster")["machines"]
            return len({machine["version"] for machine in machines}) > 1

        wait_until(lambda: not has_old_version(), "its new version is known")
        self.new.ood("config", "-s", "audit", "false")
        self.assertIs(self.old.api("/settings")["audit"], False)
        wait_until(lambda: self.answer(self.old).status == 200, "the site runs there")

    def check_setting_of_a_later_version_holds_back_only_its_app(self) -> None:
        self.new.shell(PYTHON, "-c", NEWER_SETTING, self.new.environment["OOD_HOME"])
        held = self.new.run("cache", "clear", "shop")
        self.assertEqual(held.returncode, 3, held.stderr)
        self.assertIn("server3: its version of ood can't read the setting novelty", held.stderr)
        self.new.run("config", "-s", "accessLog", "json")
        self.assertEqual(self.other.api("/settings")["accessLog"], "json")

        def listed() -> set[str]:
            problems = self.new.api("/problems")["problems"]
            return {problem["subject"] for problem in problems if problem["kind"] == "version"}

        wait_until(lambda: listed() == {*self.names}, "it is a problem on each machine")

    def check_missed_stop_is_named_and_made_up_for(self) -> None:
        self.cut_off(self.other)
        self.assertMisses(self.other, "stop", "shop")
        self.assertEqual(self.answer(self.other).status, 200)
        stop = self.history(self.new, "stop_app")[0]
        self.assertEqual(stop["outcome"], "partial")
        self.assertIn("not in effect on server3: it doesn't respond", stop["detail"])
        again = self.new.run("--json", "stop", "shop")
        (missed,) = json.loads(again.stderr)["notInEffect"]
        self.assertEqual((again.returncode, missed["machine"]), (3, "server3"))
        self.heal()
        wait_until(lambda: self.answer(self.other).status == 503, "it has stopped there")
        self.new.ood("stop", "shop")
