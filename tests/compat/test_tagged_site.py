"""A home of the sixth release opens whole, with files inside its release; its backup restores."""

from __future__ import annotations

import sqlite3
from contextlib import closing

from ood.common.clock import wall_time
from tests.compat.test_site_data import EXAMPLE, HOST_NAME, ORDERS, POSTGRES, SiteDataCase
from tests.support.http import Client, get
from tests.support.ood import wait_until

SITE = "notes6.example"
OLDER = "20261231-213913-618c"
SNAPSHOT = "20261231-213926-244851"
SETTINGS = {
    "ref": "v*",
    "updateSchedule": "0 4 * * 1",
    "backupInterval": 900_000,
    "blockCrawlers": ["ai"],
    "concurrency": 20,
    "autoRollback": True,
    "shared": ["count.json", "uploads"],
}


class SixthReleaseTests(SiteDataCase):
    archive = "data-6.tar.xz"
    programs = ("node", "npm", "git", "restic", "redis-server", POSTGRES)
    database_app = SITE

    def move_statistics_to_now(self) -> None:
        """Keep the archive's statistics from expiring."""
        now = int(wall_time().timestamp())
        with closing(sqlite3.connect(self.machine.home / "history.sqlite")) as history, history:
            history.execute("UPDATE route_counts SET time = ? / seconds * seconds", (now,))

    def publish(self, tag: str) -> None:
        with (self.machine.directory / "example/notes/server.js").open("a") as server:
            server.write(f"// {tag}\n")
        git = ("git", "-C", f"{EXAMPLE}/notes", "-c", "user.name=Ann", "-c", "user.email=a@example")
        self.machine.shell(*git, "commit", "-am", tag)
        self.machine.shell(*git, "tag", tag)

    def assert_site_has(self, version: str, note: str, count: int) -> None:
        wait_until(lambda: self.answer(SITE) == note, f"the site answers '{note}'")
        self.assertEqual(self.answer(SITE, "/count"), str(count))
        self.assertEqual(self.machine.json("status", SITE)["update"]["current"], version)
        self.assertEqual(self.orders(), ORDERS)
        self.assertEqual(self.client("redis", "GET queued").strip(), "7")

    def assert_settings_apply(self) -> None:
        settings = self.machine.json("config", "-a", SITE, "-g")
        self.assertEqual({key: settings[key] for key in SETTINGS}, SETTINGS)
        self.assertIn("T04:00:00", self.machine.json("status", SITE)["update"]["nextUpdate"])
        with self.machine.network():
            self.assertEqual(get(80, SITE, "/", **{"User-Agent": "GPTBot/1.2"}).status, 403)

    def test_home_opens_and_keeps_its_data_across_an_update_and_rollbacks(self) -> None:
        machine = self.machine
        machine.shell("hostname", HOST_NAME)
        self.forget_missed_backups()
        self.move_statistics_to_now()
        machine.start()
        routes = machine.api(f"/apps/{SITE}/routes")["routes"]
        requests = {route["route"]: route["requests"] for route in routes}
        self.assertEqual(requests, {"GET /count": 30, "POST /:id": 2})
        self.assert_site_has("v1.1.0", "second note", 2)
        self.assert_settings_apply()

        self.publish("v1.2.0")
        machine.ood("update", SITE)
        self.assert_site_has("v1.2.0", "second note", 2)

        with machine.network(), Client(80, SITE) as client:
            self.assertEqual(client.ask("/third%20note", method="POST").body, b"third note")
        machine.ood("rollback", SITE, OLDER)
        self.assert_site_has("v1.0.0", "third note", 3)

        self.client("postgres", "DELETE FROM orders")
        self.client("redis", "DEL queued")
        machine.ood("rollback", SITE, "--snapshot", SNAPSHOT, "--yes")
        self.assert_site_has("v1.0.0", "first note", 1)

    def test_backup_alone_brings_the_site_back(self) -> None:
        self.restore_without("home", "notes")
        self.assert_site_has("v1.1.0", "second note", 2)
        self.assert_settings_apply()
