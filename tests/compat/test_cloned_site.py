"""A home of the fifth release opens whole, with tasks, a token and a clone; its backup restores."""

from __future__ import annotations

from tests.compat.test_site_data import HOST_NAME, ORDERS, POSTGRES, SiteDataCase
from tests.support.http import get
from tests.support.ood import wait_until

SITE, CLONE = "notes5.example", "staging5.example"
RELEASE = "20261231-015316-c6ef"
SNAPSHOT = "20261231-015318-260291"


class FifthReleaseCase(SiteDataCase):
    archive = "data-5.tar.xz"
    programs = ("node", "npm", "restic", "redis-server", POSTGRES)
    database_app = SITE

    def setUp(self) -> None:
        super().setUp()
        self.machine.environment["PYTHONTZPATH"] = ""  # like Debian 13, which lacks US/Eastern

    def open_home(self) -> None:
        self.machine.shell("hostname", HOST_NAME)
        self.forget_missed_backups()
        self.machine.start()

    def assert_site_whole(self) -> None:
        wait_until(lambda: self.answer(SITE) == "second note", "the site has its upload")
        self.assertEqual(self.orders(), ORDERS)
        self.assertIn("7", self.client("redis", "GET queued"))
        shown = self.machine.ood("run", SITE, "--", "sh", "-c", "cat built; printenv LINK")
        self.assertRegex(shown, rf"mine\nhttps?://{SITE}/x\n")
        self.assertRegex(self.machine.ood("cron", "list", SITE, "--json"), r"T04:00:00-0[45]:00")
        wait_until(lambda: "setInterval" in self.machine.shell("ps", "axww"), "the mailer runs")

    def status_with_token(self, path: str) -> int:
        token = (self.machine.directory / "example/token.txt").read_text().strip()
        port = self.machine.api_port
        with self.machine.network():
            return get(port, f"127.0.0.1:{port}", path, Authorization=f"Bearer {token}").status


class FifthReleaseTests(FifthReleaseCase):
    def test_home_opens_and_keeps_its_data_and_tasks_across_an_update(self) -> None:
        machine = self.machine
        self.open_home()
        self.assert_site_whole()
        self.assertEqual(self.status_with_token(f"/api/v1/apps/{SITE}"), 200)
        self.assertEqual(self.status_with_token("/api/v1/users"), 403)
        wait_until(lambda: machine.json("status", CLONE)["state"] == "online", "the clone runs")

        with (machine.directory / "example/notes/server.js").open("a") as server:
            server.write("// 4\n")
        machine.ood("update", SITE)
        self.assertNotEqual(machine.json("status", SITE)["release"], RELEASE)
        self.assert_site_whole()

        machine.ood("rollback", SITE, "--snapshot", SNAPSHOT, "--yes")
        self.assertEqual(self.answer(SITE), "first note")

    def test_backup_alone_brings_the_site_back(self) -> None:
        self.restore_without("home", "notes")
        self.assert_site_whole()
