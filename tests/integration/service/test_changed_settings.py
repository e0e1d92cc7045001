"""Changed settings that fail keep no app down, and every change can be undone."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.sources import write_sources

SHOP = """
const { PAYMENT_KEY, API_BASE, BROKEN, HOME } = process.env, fs = require('fs');
if (!PAYMENT_KEY) throw new Error('PAYMENT_KEY is required');
const api = new URL(API_BASE || 'http://api.example');
if (BROKEN === 'once' && !fs.existsSync(`${HOME}/failed`)) {
  fs.writeFileSync(`${HOME}/failed`, '');
  throw new Error('the database is late');
}
require('http').createServer((request, response) => {
  if (BROKEN === 'page') response.statusCode = 500;
  response.end(`${api.host} ${PAYMENT_KEY}${process.env.EDITOR_NAME ?? ''}`);
}).listen(process.env.PORT);
"""
FILES = {"package.json": '{"scripts": {"start": "node server.js"}}', "server.js": SHOP}
TYPO, GOOD = "API_BASE=api.example.com", "api.example first"


class ShopCase(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.ood, self.source = self.service.ood, self.service.directory / "shop"
        write_sources(self.source, FILES)
        self.ood("init", "shop", str(self.source), "--env", "PAYMENT_KEY=first")

    def shell(self, command: str) -> None:
        env = self.service.environment
        done = subprocess.run(["/bin/sh", "-c", command], env=env, capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def refused(self, *command: str) -> str:
        done = self.service.run(*command)
        self.assertNotIn(done.returncode, (0, 3), done.stdout)
        return done.stderr


class FallbackTests(ShopCase):
    def setUp(self) -> None:
        super().setUp()
        self.ood("start", "shop")

    def reboot(self) -> None:
        self.service.stop()
        self.service.start()

    def page(self) -> str:
        answer = get(self.service.http_port, "shop.localhost", "/")
        return answer.body.decode() if answer.status == 200 else ""

    def wait_for(self, page: str) -> None:
        try:
            wait_until(lambda: self.page() == page, f"the page says {page}")
        except AssertionError as error:
            self.fail(f"{error}, but {self.page()}\n{self.ood('log', 'shop')}{self.service.log()}")

    def problems(self) -> list[dict[str, Any]]:
        listed = self.service.json("problems")["problems"]
        return [problem for problem in listed if "--undo" in problem["command"]]

    def follow_remedy(self, key: str) -> None:
        wait_until(self.problems, "the change is a problem")
        problem = self.problems()[0]
        self.assertIn(key, problem["remedies"][0]["text"])
        self.shell(problem["remedies"][0]["command"])
        wait_until(lambda: not self.problems(), "the problem ends")

    def test_typo_is_named_by_each_command_and_survives_a_reboot(self) -> None:
        self.ood("deploy", "shop")
        self.ood("env", "shop", TYPO)
        for verb in ("restart", "rollback", "deploy"):
            error = self.refused(verb, "shop")
            self.assertRegex(error.partition("\n  - ")[2], r"^it ran until env.API_BASE.* --undo")
        self.assertNotIn("restart is pending", self.service.run("status", "shop").stdout)
        self.reboot()
        self.wait_for(GOOD)
        self.follow_remedy("env.API_BASE")

    def test_untried_typo_falls_back_but_not_the_secret_or_an_explicit_start(self) -> None:
        self.ood("env", "shop", TYPO, "PAYMENT_KEY=second")
        self.reboot()
        self.wait_for("api.example second")
        wait_until(self.problems, "the change is a problem")
        self.ood("stop", "shop")
        self.assertIn("env.API_BASE", self.refused("start", "shop"))
        self.assertEqual(self.page(), "")
        self.follow_remedy("env.API_BASE")
        self.wait_for("api.example second")

    def test_innocent_change_stays_in_the_fallback_and_in_the_first_remedy(self) -> None:
        self.ood("env", "shop", TYPO, "EDITOR_NAME=ann")
        self.assertIn("- it ran until env.API_BASE changed", self.refused("restart", "shop"))
        self.reboot()
        self.wait_for(f"{GOOD}ann")
        self.follow_remedy("env.API_BASE")
        self.assertEqual(self.page(), f"{GOOD}ann")

    def test_removed_secret_returns_only_by_the_remedy(self) -> None:
        self.ood("env", "shop", "--unset", "PAYMENT_KEY")
        self.assertNotIn("overlap", self.refused("restart", "shop"))
        os.kill(self.service.json("status", "shop")["workers"][0]["pid"], signal.SIGKILL)
        wait_until(lambda: len(self.service.json("why", "shop")["deaths"]) > 3, "starts fail")
        self.assertEqual(self.page(), "")
        self.follow_remedy("env.PAYMENT_KEY")
        self.wait_for(GOOD)

    def test_waking_app_falls_back(self) -> None:
        self.ood("config", "-a", "shop", "-s", "instances", "0-1", "-s", "idleTimeout", "1s")
        wait_until(lambda: self.service.json("status", "shop")["state"] == "asleep", "it sleeps")
        self.ood("env", "shop", TYPO)
        self.assertEqual(self.page(), GOOD)
        self.follow_remedy("env.API_BASE")

    def test_one_failed_start_is_not_blamed_on_the_change(self) -> None:
        self.ood("env", "shop", "BROKEN=once", "API_BASE=http://new.example")
        self.ood("config", "-a", "shop", "-s", "overlap", "true")
        self.reboot()
        self.wait_for("new.example first")
        self.assertEqual(self.problems(), [])

    def test_failing_home_page_falls_back(self) -> None:
        self.ood("config", "-a", "shop", "-s", "listenTimeout", "5s")
        self.ood("restart", "shop")
        self.ood("env", "shop", "BROKEN=page")
        self.reboot()
        self.wait_for(GOOD)
        self.follow_remedy("env.BROKEN")


class HistoryTests(ShopCase):
    def changes(self, *app: str) -> list[dict[str, Any]]:
        return self.service.json("config", *app, "--history")["changes"]

    def test_changes_are_undone_in_order_and_end_with_their_app(self) -> None:
        self.ood("env", "shop", "PAYMENT_KEY=second")
        self.ood("env", "shop", "PAYMENT_KEY=third")
        self.ood("scale", "shop", "2")
        self.ood("rename", "shop", "store")
        scale, third, second = changes = self.changes("-a", "store")
        self.assertEqual(scale["settings"], [{"key": "instances", "before": None, "after": "2"}])
        self.assertEqual(scale["by"]["via"], "command")
        self.assertNotIn("second", f"{changes} {self.ood('config', '-a', 'store', '--history')}")
        undo = ("config", "-a", "store", "--undo")
        self.assertIn("changed again", self.refused(*undo, second["id"]))
        self.assertIn("instances", self.ood(*undo))
        self.ood(*undo, third["id"])
        self.ood(*undo, second["id"])
        self.assertEqual(self.ood("env", "store", "PAYMENT_KEY"), "first\n")
        file = self.service.home / "settings/store"
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)
        self.ood("delete", "store", "--purge", "--yes")
        self.assertFalse(file.exists() or file.with_name("shop").exists())

    def test_undo_closes_an_app_but_never_publishes_it(self) -> None:
        self.ood("private", "shop")
        self.assertIn("ood publish shop", self.refused("config", "-a", "shop", "--undo"))
        self.ood("publish", "shop")
        self.ood("config", "-a", "shop", "--undo")
        self.assertTrue(self.service.json("config", "-a", "shop", "-g", "private"))

    def test_change_of_a_stopped_server_is_recorded_once(self) -> None:
        self.service.stop()
        self.shell("ood config -s backupDaily 3")
        self.service.start()
        self.service.stop()
        self.service.start()
        self.assertEqual(str(self.changes()).count("backupDaily"), 1)
        self.ood("config", "--undo")
        self.assertNotEqual(self.service.json("config", "-g", "backupDaily"), 3)

    def test_developer_undoes_only_what_developers_may_set(self) -> None:
        if os.geteuid():
            raise SkipTest("only root can sandbox an app")
        token = self.service.json("token", "add", "ci", "--app", "shop")["token"]

        def undo(change: str) -> int:
            port, path = self.service.api_port, f"/api/v1/apps/shop/changes/{change}/undo"
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
            with closing(HTTPConnection("127.0.0.1", port)) as connection:
                connection.request("POST", path, "{}", headers)
                return connection.getresponse().status

        self.ood("env", "shop", TYPO)
        self.ood("config", "-a", "shop", "-s", "allow", "10.0.0.1", "-s", "env.A", "b")
        self.assertEqual([undo(change["id"]) for change in self.changes("-a", "shop")], [403, 200])
        self.assertEqual(self.changes("-a", "shop")[0]["by"], {"via": "api", "name": "ci"})
