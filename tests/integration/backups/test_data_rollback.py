"""Rollback of code and data under the real service, with clients connected.

``tests.snapshots.test_killed_restore`` kills the service at each single file operation.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import threading
import time
from functools import partial

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.releases import RELEASES_KEPT
from ood.persistent_files.records import read_set_aside
from tests.integration.deployments.test_releases import HOST, Load, git
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import OOD, RunningOod, wait_until

KILLS = 50
SEED = int(os.environ.get("OOD_ROLLBACK_SEED", "27"))
NOTES = 3
SERVER = """
const fs = require('fs');
const {DatabaseSync} = require('node:sqlite');
const db = new DatabaseSync('notes.db', {timeout: 5000});
db.exec('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS notes (text)');
fs.mkdirSync('uploads', {recursive: true});
require('http').createServer((q, r) => {
  if (q.url === '/add') {
    db.exec("INSERT INTO notes VALUES ('one')");
    fs.writeFileSync(`uploads/${Date.now()}-${Math.random()}`, 'one');
  } else if (q.url === '/ruin') {
    db.exec('DELETE FROM notes');
    fs.readdirSync('uploads').forEach((name) => fs.unlinkSync(`uploads/${name}`));
  }
  const notes = db.prepare('SELECT count(*) AS n FROM notes').get().n;
  const files = fs.readdirSync('uploads').length;
  r.end(JSON.stringify({text: `VERSION ${notes} ${files}`}));
}).listen(process.env.PORT);
"""
"""A notes site that responds with its version and its numbers of notes and files."""


def node_with_sqlite() -> str | None:
    """Return a Node that has SQLite without a flag."""
    return next((path for version, path in nodes().items() if version > 22), None)


class NotesCase(SynchronousTestCase):
    """A notes site deployed from a git repository."""

    if node_with_sqlite() is None:
        skip = "there is no Node with SQLite"

    def setUp(self) -> None:
        self.service = RunningOod(node_with_sqlite())
        self.addCleanup(self.service.close)
        self.site = self.service.directory / "site"
        self.site.mkdir()
        (self.site / "package.json").write_text('{"name": "notes", "scripts": {"start": "node ."}}')
        self.write("v1")
        git(self.site, "init", "-q")
        git(self.site, "add", ".")
        git(self.site, "commit", "-qm", "v1")
        self.service.start()
        user = ("--user", "nobody") if os.geteuid() == 0 else ()
        self.service.ood("init", HOST, f"file://{self.site}", *user)
        self.service.ood("start", HOST)
        for _ in range(NOTES):
            self.ask("/add")

    def write(self, version: str) -> None:
        (self.site / "index.js").write_text(SERVER.replace("VERSION", version))

    def commit(self, version: str) -> None:
        """Commit a new version of the site."""
        self.write(version)
        git(self.site, "commit", "-qam", version)

    def release(self) -> str:
        return str(self.service.json("status", HOST)["release"])

    def copied(self) -> list[str]:
        """Return the releases that have data copies, newest first."""
        copies = self.service.home / "copies" / HOST
        records = [path / "site.json" for path in sorted(copies.glob("*"), reverse=True)]
        return [json.loads(path.read_text())["release"] for path in records if path.exists()]

    def ask(self, path: str = "/") -> str:
        return str(get(self.service.http_port, HOST, path).json()["text"])


class DataRollbackTests(NotesCase):
    def test_rollback_restores_data_that_a_release_destroyed(self) -> None:
        """Rolling back a release that destroyed data restores it, and clients see no errors."""
        self.commit("v2")
        self.service.ood("update", HOST)
        self.assertEqual(self.ask("/ruin"), "v2 0 0")
        with Load(self.service.http_port) as load:
            told = self.service.ood("rollback", HOST, "--data", "--yes")
            back = f"v1 {NOTES} {NOTES}"
            wait_until(lambda: back in load.texts or load.failures, "its notes are back")
        self.assertEqual(load.failures, [])
        self.assertEqual(load.texts, {"v2 0 0", back})
        typed = told.splitlines()[-1].partition("ood ")[2].split()
        self.service.ood(*typed, "--yes")
        self.assertEqual(self.ask(), "v2 0 0")

    def test_replaced_data_is_kept_but_not_missed_when_its_release_expires(self) -> None:
        ood, home = self.service.ood, self.service.home / "apps" / HOST
        self.commit("v2")
        ood("update", HOST)
        ood("run", HOST, "--", "sh", "-c", "echo damaged > state.json")
        left = self.release()
        ood("rollback", HOST, "--data", "--yes")
        for _ in range(RELEASES_KEPT + 1):
            ood("deploy", HOST)
        wait_until(lambda: not (home / "releases" / left).exists(), "the release has expired")
        self.assertEqual((home / f"data/.set-aside/{left}/state.json").read_text(), "damaged\n")
        self.assertEqual(read_set_aside(home), {})

    def test_undo_of_settings_passes_over_the_paths_that_an_update_has_found(self) -> None:
        config = partial(self.service.ood, "config", "-a", HOST)
        config("-s", "env.GREETING", "oops")
        self.commit("v2")
        self.service.ood("update", HOST)
        self.assertIn("shared", config("--history"))
        self.assertIn("env.GREETING", config("--undo"))


class KilledTests(NotesCase):
    def test_code_and_data_are_both_old_or_both_new_after_a_kill(self) -> None:
        """After a kill at any point, code and data are both old or both new."""
        chance = random.Random(SEED)
        states = {self.release(): self.ask()}
        durations: dict[str, float] = {}
        for number in range(-2, KILLS):  # the first two measure the durations
            release, before = self.release(), self.ask()
            states[release] = before
            other = next((one for one in self.copied() if one != release), None)
            if number % 2 == 0 or other is None:
                self.commit(f"u{number}")
                command, after = ["update", HOST], before.replace(before.split()[0], f"u{number}")
            else:
                command, after = ["rollback", HOST, other, "--data", "--yes"], states[other]
            moment = chance.uniform(0, durations.get(command[0], 0))
            began = time.monotonic()
            if number < 0:
                self.service.ood(*command)
                durations[command[0]] = time.monotonic() - began
            else:
                self.kill_during(command, moment)
            found = self.ask()
            told = f"{number}: {command[0]} killed after {moment:.3f} s"
            self.assertIn(found, (before, after) if number >= 0 else (after,), told)
            if command[0] == "update" and found == after:
                self.ask("/ruin")

    def kill_during(self, command: list[str], seconds: float) -> None:
        """Kill the service during a command, then start it again."""
        with subprocess.Popen(
            [*OOD, *command],
            env=self.service.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        ) as process:
            threading.Event().wait(seconds)
            self.service.kill()
            process.wait()
        (self.service.home / "run/api.json").unlink()
        self.service.start()
        journals = self.service.home / "copies/.replacing"
        wait_until(lambda: not list(journals.glob("[!.]*")), "what was interrupted has ended")
