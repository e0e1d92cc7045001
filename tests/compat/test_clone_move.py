"""A clone of the fifth release moves its database off production's server."""

from __future__ import annotations

import json

from tests.compat.test_cloned_site import CLONE, FifthReleaseCase
from tests.support.ood import wait_until

DATABASE = "staging5_example"


class CloneMoveTests(FifthReleaseCase):
    def in_clone(self, text: str) -> str:
        script = 'psql "$DATABASE_URL" -XqAtc "$1"'
        return self.machine.ood("run", CLONE, "--", "sh", "-c", script, "sh", text)

    def is_paused(self) -> bool:
        apps = json.loads((self.machine.home / "config.json").read_text())["apps"]
        return "maintenance" in apps[CLONE]

    def test_clone_keeps_its_data_through_a_failed_and_an_interrupted_move(self) -> None:
        machine = self.machine
        (obstacle := machine.home / "databases/postgres-clones-15").symlink_to("missing")
        self.open_home()
        wait_until(lambda: "can't move" in machine.ood("log", CLONE), "the move fails")
        self.assertIn("not isolated", machine.run("status", CLONE).stdout)
        self.in_clone("CREATE TABLE drafts AS SELECT generate_series(1, 100000)")
        content = "TABLE orders; SELECT count(*) FROM drafts"
        before = self.in_clone(content)

        obstacle.unlink()
        dump = machine.home / "clones/saved" / CLONE
        wait_until(dump.exists, "the next attempt copies the database", 90)
        machine.kill_service()
        self.assertTrue(self.is_paused())
        machine.start()
        wait_until(lambda: "has moved" in machine.ood("log", CLONE), "the move is complete", 90)

        status = machine.json("status", CLONE)
        self.assertEqual((status["state"], status["trouble"]), ("online", []))
        self.assertFalse(self.is_paused() or dump.exists())
        self.assertEqual(self.in_clone(content), before)
        self.assertEqual(self.in_clone("SELECT current_database()").strip(), DATABASE)
        self.assertNotIn(DATABASE, self.client("postgres", "SELECT datname FROM pg_database"))
        self.assert_site_whole()
