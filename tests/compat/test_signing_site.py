"""A home of the eighth release opens whole, with its keys, and its backup restores."""

from __future__ import annotations

import json

from tests.compat.surface import RELEASED
from tests.compat.test_backup import PLACE
from tests.compat.test_exported_server import SERVER_FILE, as_stranger
from tests.compat.test_site_data import EXAMPLE, HOST_NAME, ORDERS, POSTGRES, SiteDataCase
from tests.support.ood import wait_until

NOTES, DOCS = "notes8.example", "docs8.example"
SNAPSHOT = "20270108-151407-242129"
DISMISSED_STEP = "d6370c43"


class EighthReleaseTests(SiteDataCase):
    archive = "data-8.tar.xz"
    programs = ("node", "npm", "git", "restic", POSTGRES)
    database_app = NOTES

    def example_file(self, name: str) -> str:
        return (self.machine.directory / "example" / name).read_text()

    def start_with_empty_database(self) -> None:
        """Stand in for the system's PostgreSQL, which the archive lacks, with one that ood runs."""
        machine = self.machine
        seventh = str(RELEASED / "data-7.tar.xz")
        machine.shell("tar", "-xf", seventh, "-C", PLACE, "example/home/databases/postgres")
        machine.start()
        login = json.loads(self.example_file("home/databases.json"))["apps"][NOTES]["postgres"]
        server = ("-h", f"{EXAMPLE}/home/databases/postgres/data", "-p", str(login["port"]))
        is_ready = ("sh", "-c", 'pg_isready -q "$@"; echo $?', "sh", *server)
        wait_until(lambda: machine.shell(*is_ready) == "0\n", "PostgreSQL runs")
        for statement in (
            f"CREATE USER {login['user']} PASSWORD '{login['password']}'",
            f"CREATE DATABASE {login['database']} OWNER {login['user']}",
        ):
            machine.shell("runuser", "-u", "postgres", "--", "psql", *server, "-c", statement)

    def assert_whole(self, note: str = "second note") -> None:
        machine = self.machine
        wait_until(lambda: self.answer(NOTES) == note, f"the app answers '{note}'")
        self.assertEqual(self.answer(NOTES, "/signature"), self.example_file("signature.txt"))
        self.assertIn("smtp://127.0.0.1:2525", self.answer(NOTES, "/mail"))
        self.assertEqual(as_stranger(machine, NOTES, "/admin").status, 403)

        wait_until(lambda: self.answer(DOCS) == "docs\n", "the static site answers")
        moved = as_stranger(machine, DOCS, "/old")
        self.assertEqual((moved.status, moved.headers["Location"]), (301, "/index.html"))
        document = json.loads((machine.home / "config.json").read_text())
        self.assertEqual(document["apps"][DOCS]["dismissedSteps"], [DISMISSED_STEP])
        self.assertNotIn("ood dismiss", machine.ood("status", DOCS))

    def test_home_keeps_its_data_and_keys_across_an_update_and_a_rollback(self) -> None:
        machine = self.machine
        machine.shell("hostname", HOST_NAME)
        self.forget_missed_backups()
        self.start_with_empty_database()
        self.assert_whole()
        (key,) = machine.json("ssh-key", "list")["keys"]
        self.assertEqual((key["name"], key["apps"]), ("ann", [NOTES]))
        public_key = self.example_file("ann.pub").split()[1]
        self.assertIn(public_key, self.example_file("home/ssh/.ssh/authorized_keys"))
        machine.ood("apply", "--check", SERVER_FILE)

        self.push()
        machine.ood("update", NOTES)
        machine.ood("deploy", DOCS)
        self.assert_whole()

        machine.ood("rollback", NOTES, "--snapshot", SNAPSHOT, "--yes")
        self.assert_whole("first note")
        self.assertEqual(self.orders(), ORDERS)

    def test_backup_alone_brings_the_apps_back(self) -> None:
        self.restore_without("home", "notes", "site")
        self.assert_whole()
        self.assertEqual(self.orders(), ORDERS)
