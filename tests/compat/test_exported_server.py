"""Homes of the seventh release open whole, and the server files that it exported still apply."""

from __future__ import annotations

import re
import shutil

from tests.compat.test_backup import RestoredCase
from tests.compat.test_site_data import EXAMPLE, HOST_NAME, ORDERS, POSTGRES, SiteDataCase
from tests.support.http import Answer, Client, get
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.registry import Registry

NOTES, BUILT, PRIVATE, WIKI = (f"{app}7.example" for app in ("notes", "built", "private", "wiki"))
SERVER_FILE = f"{EXAMPLE}/server.yaml"
COMMIT = "e635cd580909357d1384c605f2e2c627b635f962"
SNAPSHOT = "20270102-075214-858358"
TITLE_CHANGE = "bb919989"
CHANGES = ["9bad89c1", TITLE_CHANGE, "a5996174", "4118ef73"]


def as_stranger(machine: Machine, app: str, path: str = "/") -> Answer:
    with machine.network():
        return get(80, app, path)


def with_link(machine: Machine, app: str) -> str:
    """Return a private app's home page, opened with the link that the seventh release printed."""
    (link,) = re.findall(r"/_ood/enter\S+", (machine.directory / "example/link.txt").read_text())
    cookie = as_stranger(machine, app, link).headers["Set-Cookie"].partition(";")[0]
    with machine.network():
        return get(80, app, Cookie=cookie).body.decode()


class SeventhReleaseTests(SiteDataCase):
    archive = "data-7.tar.xz"
    programs = ("node", "npm", "git", "restic", POSTGRES)
    database_app = NOTES

    def open_home(self) -> None:
        self.machine.shell("hostname", HOST_NAME)
        self.forget_missed_backups()
        self.machine.start()
        self.assert_whole()

    def assert_settings_apply(self) -> None:
        wait_until(lambda: self.answer(BUILT) == "built", "the prebuilt app answers")
        self.assertEqual(self.answer(NOTES, "/title"), "second")
        self.assertEqual(as_stranger(self.machine, NOTES, "/admin").status, 401)
        self.assertEqual(as_stranger(self.machine, PRIVATE).status, 403)

    def assert_whole(self, note: str = "second note") -> None:
        wait_until(lambda: self.answer(NOTES) == note, f"the app answers '{note}'")
        wait_until(lambda: with_link(self.machine, PRIVATE) == "built", "the link opens its app")
        self.assertEqual(self.orders(), ORDERS)
        self.assert_settings_apply()

    def newest_commit(self) -> str:
        return self.machine.json("releases", NOTES)["releases"][0]["commit"]["name"]

    def test_export_applies_without_a_change_and_history_undoes_one(self) -> None:
        machine = self.machine
        self.open_home()
        self.push()
        changes = machine.json("config", "-a", NOTES, "--history")["changes"]
        self.assertEqual([change["id"] for change in changes], CHANGES)

        machine.ood("apply", "--check", SERVER_FILE)
        self.assertFalse(machine.json("apply", SERVER_FILE)["changed"])
        self.assertEqual(self.newest_commit(), COMMIT)
        self.assert_whole()

        machine.ood("config", "-a", NOTES, "--undo", TITLE_CHANGE)
        machine.ood("restart", NOTES)
        self.assertEqual(self.answer(NOTES, "/title"), "first")

    def test_apps_keep_data_and_protection_across_deployments_and_rollbacks(self) -> None:
        machine = self.machine
        self.open_home()
        self.push()
        machine.ood("update", NOTES)
        self.assertEqual(self.newest_commit(), COMMIT)

        machine.ood("deploy", NOTES, "--ref", "master")
        machine.ood("deploy", PRIVATE)
        self.assertNotEqual(self.newest_commit(), COMMIT)
        self.assertTrue(machine.json("releases", PRIVATE)["releases"][0]["prebuilt"])
        self.assert_whole()

        with machine.network(), Client(80, NOTES) as client:
            client.ask(method="POST", body=b"third note")
        machine.ood("rollback", NOTES)
        machine.ood("rollback", PRIVATE)
        self.assert_whole("third note")

        self.client("postgres", "DELETE FROM orders")
        machine.ood("rollback", NOTES, "--snapshot", SNAPSHOT, "--yes")
        self.assert_whole("first note")

    def test_backup_alone_brings_the_apps_back(self) -> None:
        self.restore_without("home", "notes", "art")
        self.assert_whole()

    def test_export_sets_up_a_new_server(self) -> None:
        machine = self.machine
        shutil.rmtree(machine.home)
        self.push()
        machine.start()
        machine.shell("env", "NOTES7_EXAMPLE_ENV_TITLE=second", "ood", "apply", SERVER_FILE)
        self.assert_settings_apply()
        self.assertEqual(self.newest_commit(), COMMIT)
        machine.ood("apply", "--check", SERVER_FILE)


class RecipeTests(RestoredCase):
    """An app without a login, which answers with its version, its page and its generated key."""

    archive = "recipe-7.tar.xz"
    programs = ("node", "npm")

    def assert_runs(self, version: str) -> None:
        key = (self.machine.directory / "example/key.txt").read_text().strip()
        page = f"{version}, edited page, {key}"
        wait_until(lambda: with_link(self.machine, WIKI) == page, f"the app answers '{page}'")
        self.assertEqual(as_stranger(self.machine, WIKI).status, 403)

    def test_app_keeps_its_data_key_major_version_and_protection(self) -> None:
        machine = self.machine
        with machine.network():
            registry = Registry()
        self.addCleanup(registry.close)
        files = {"index.js": (machine.directory / "example/index.js").read_text()}
        for version in ("1.0.0", "1.1.0", "2.0.0"):
            package = {"name": "ood-test-wiki", "version": version, "bin": "index.js"}
            registry.publish(package, files)

        machine.start()
        self.assert_runs("1.0.0")
        self.assertFalse(machine.json("apply", SERVER_FILE)["changed"])
        self.assertIn("has no login", machine.run("publish", WIKI).stderr)
        machine.ood("env", WIKI, f"npm_config_registry={registry.url}")
        machine.ood("update", WIKI)
        self.assert_runs("1.1.0")
        machine.ood("rollback", WIKI)
        self.assert_runs("1.0.0")
