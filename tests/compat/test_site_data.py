"""A home of the third release opens, and its copies and backups restore whole."""

from __future__ import annotations

import json
import shutil

from ood.common.clock import to_rfc3339, wall_time
from tests.compat.test_backup import PLACE, RestoredCase
from tests.support.http import Client
from tests.support.ood import wait_until

EXAMPLE = f"{PLACE}/example"
SITES = {"docs3.example", "notes3.example", "shop3.example"}
POSTGRES = "/usr/lib/postgresql/15/bin/postgres"
"""The home has the data directory of this version."""
ORDERS = "1 tea, 2 Käse"
HOST_NAME = "vm"
"""Name of the machine that made the backups."""


class SiteDataCase(RestoredCase):
    """A home with backups, and with an app whose database has the table ``orders``."""

    database_app = ""

    def client(self, engine: str, text: str) -> str:
        """Run ``text`` in the client of one of the app's databases."""
        script = 'printf "%s\\n" "$1" | ood database shell "$2" "$3"'
        return self.machine.shell("sh", "-c", script, "sh", text, self.database_app, engine)

    def orders(self) -> str:
        columns = "trim(both '()' from replace(orders::text, ',', ' '))"
        query = f"SELECT '<' || string_agg({columns}, ', ' ORDER BY orders) || '>' FROM orders"
        return self.client("postgres", query).partition("<")[2].partition(">")[0]

    def forget_missed_backups(self) -> None:
        """Keep the service from starting with a backup, which would depend on today's date."""
        path = self.machine.home / "backups/schedule.json"
        path.write_text(
            json.dumps(json.loads(path.read_text()) | {"since": to_rfc3339(wall_time())})
        )

    def push(self) -> None:
        """Commit a change to the source of the app that has the notes."""
        with (self.machine.directory / "example/notes/server.js").open("a") as server:
            server.write("// three\n")
        git = ("git", "-C", f"{EXAMPLE}/notes", "-c", "user.name=Ann", "-c", "user.email=a@example")
        self.machine.shell(*git, "commit", "-am", "three")

    def restore_without(self, *directories: str) -> None:
        """Delete directories of the example, start the service, and restore the backup."""
        for name in directories:
            shutil.rmtree(self.machine.directory / "example" / name)
        self.machine.start()
        source = ("--from", f"{EXAMPLE}/backups", "--key-file", f"{EXAMPLE}/recovery-key.txt")
        self.machine.ood("restore", *source, "--yes")


class ThirdReleaseCase(SiteDataCase):
    archive = "data-3.tar.xz"
    programs = ("node", "restic", "redis-server", POSTGRES)
    database_app = "shop3.example"

    def setUp(self) -> None:
        super().setUp()
        self.page = (self.machine.directory / "example/docs/index.html").read_text()

    def note(self) -> str:
        return self.answer("notes3.example").strip()

    def write_note(self, text: str) -> None:
        with self.machine.network(), Client(80, "notes3.example") as client:
            self.assertEqual(client.ask(method="POST", body=text.encode()).body, b"saved")

    def assert_whole(self) -> None:
        """Assert that every site has the data and settings that it had in the third release."""
        wait_until(lambda: self.note() == "second note", "notes3 has its upload")
        wait_until(lambda: self.answer("shop3.example") == "empty", "shop3 answers")
        self.assertEqual(self.answer("docs3.example"), self.page)
        self.assertEqual(self.orders(), ORDERS)
        self.assertIn("PONG", self.client("redis", "PING"))
        self.assertEqual({app["name"] for app in self.machine.json("status")["apps"]}, SITES)
        shop = self.machine.json("config", "-a", "shop3.example", "-g")
        self.assertEqual((shop["instances"], shop["cache"]), ("0-2", 10000))
        self.assertEqual(shop["rules"]["/admin"]["allow"], ["10.0.0.0/8"])


class HomeTests(ThirdReleaseCase):
    def setUp(self) -> None:
        super().setUp()
        self.machine.shell("hostname", HOST_NAME)
        self.machine.start()
        self.assert_whole()

    def test_copy_restores_and_is_undone(self) -> None:
        said = self.machine.ood("rollback", "notes3.example", "--data", "--yes")
        self.assertEqual(self.note(), "first note")
        undo = said.partition("To undo that: ood ")[2].splitlines()[0]
        self.machine.ood(*undo.split(), "--yes")
        self.assertEqual(self.note(), "second note")

    def test_backup_passes_its_test_and_replaces_newer_data(self) -> None:
        self.machine.ood("backup", "check")
        self.check_metrics("metrics-3.txt")
        self.write_note("third note")
        self.client("postgres", "DELETE FROM orders")
        self.machine.ood("restore", "notes3.example", "shop3.example", "--yes")
        self.assert_whole()


class NewMachineTests(ThirdReleaseCase):
    def test_backup_alone_brings_every_site_back(self) -> None:
        self.restore_without("home", "docs", "src")
        self.assert_whole()
