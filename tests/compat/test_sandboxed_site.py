"""A home of the fourth release opens whole, its site can be updated, and its backup restores."""

from __future__ import annotations

from tests.compat.test_site_data import HOST_NAME, ORDERS, POSTGRES, SiteDataCase
from tests.support.ood import wait_until

SITE = "notes4.example"
NEWER, OLDER = "20261229-212736-934d", "20261229-212728-646f"
SNAPSHOT = "20261229-212736-571886"


class FourthReleaseTests(SiteDataCase):
    archive = "data-4.tar.xz"
    programs = ("node", "npm", "restic", POSTGRES)
    database_app = SITE

    def assert_site_whole(self, note: str = "second note") -> None:
        wait_until(lambda: self.answer(SITE) == note, f"the site answers '{note}'")
        variables = (self.machine.directory / "example/env.txt").read_text()
        self.assertEqual(self.answer(SITE, "/env"), variables)
        self.assertEqual(self.orders(), ORDERS)
        self.assertTrue(self.machine.json("config", "-a", SITE, "-g")["confine"])
        (sandbox,) = self.machine.api("/confinement")["apps"]
        self.assertEqual((sandbox["ownUser"], sandbox["sealed"]), (True, True))

    def assert_user_and_channel_kept(self) -> None:
        (user,) = self.machine.api("/users")["users"]
        self.assertEqual((user["name"], user["readOnly"]), ("ann", False))
        (channel,) = self.machine.api("/notify/targets")["targets"]
        self.assertEqual((channel["kind"], channel["target"]), ("command", "/bin/true"))

    def assert_history_kept(self) -> None:
        releases = self.machine.api(f"/apps/{SITE}/releases")["releases"]
        self.assertEqual([release["name"] for release in releases], [NEWER, OLDER])
        actions = self.machine.api(f"/actions?app={SITE}")["actions"]
        kinds = [action["kind"] for action in actions if action["by"]["via"] == "command"]
        self.assertEqual(kinds, ["deploy_app", "start_app", "init_app_from"])

    def test_home_opens_and_keeps_its_data_and_variables_across_an_update(self) -> None:
        machine = self.machine
        machine.shell("hostname", HOST_NAME)
        self.forget_missed_backups()
        machine.start()
        self.assert_site_whole()
        self.assert_user_and_channel_kept()
        self.assert_history_kept()
        self.check_metrics("metrics-4.txt")
        problems = machine.api("/problems")["problems"]
        self.assertEqual([problem for problem in problems if SITE in problem["apps"]], [])

        with (machine.directory / "example/notes/server.js").open("a") as server:
            server.write("// 3\n")
        machine.ood("update", SITE)
        self.assertNotEqual(machine.json("status", SITE)["release"], NEWER)
        self.assert_site_whole()

        self.client("postgres", "DELETE FROM orders")
        machine.ood("rollback", SITE, "--copy", SNAPSHOT, "--yes")
        self.assert_site_whole("first note")

    def test_backup_alone_brings_the_site_back(self) -> None:
        self.restore_without("home", "notes")
        self.assert_site_whole()
        self.assert_user_and_channel_kept()
