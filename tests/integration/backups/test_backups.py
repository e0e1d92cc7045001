"""``ood backup`` and ``ood restore`` with the real service, including kills partway through."""

from __future__ import annotations

import random
import re
import subprocess
from threading import Event

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.backups.restic import is_installed
from tests.backups.quick import KEY, make_repository
from tests.support.ood import OOD, RunningOod

FILES = 40
WORK_SECONDS = 3.0
"""Approximate duration of a backup or a restore."""


class BackupTests(SynchronousTestCase):
    """A site whose files all have the same content."""

    def setUp(self) -> None:
        if not is_installed():
            raise SkipTest("restic is not installed")
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.place = self.service.home / "backups" / "repository"
        make_repository(self.place)
        (self.place / "recovery.key").write_text(KEY)
        self.service.start()
        self.site = self.service.directory / "docs"
        self.site.mkdir()
        self.write("old")
        self.service.ood("init", "docs", "--static", str(self.site))

    def write(self, text: str) -> None:
        for number in range(FILES):
            (self.site / f"{number}.txt").write_text(text * 1000)

    def read(self) -> set[str]:
        """Return the distinct prefixes of the site's files."""
        found = [one.read_text()[:3] for one in self.site.glob("*.txt")]
        self.assertEqual(len(found), FILES)
        return set(found)

    def test_backup_restore_and_undo_work_and_the_key_stays_out_of_logs(self) -> None:
        """Backup, restore and undo work; the key stays out of logs; status reports failures."""
        service = self.service
        self.assertEqual(service.json("status")["backups"]["wanted"], False)
        self.assertIn("Recovery key: " + KEY, service.ood("backup"))
        self.assertEqual(service.ood("backup", "key").strip(), KEY)
        self.assertNotIn(KEY, service.ood("backup") + service.log())
        stored = b"".join(one.read_bytes() for one in self.place.glob("data/*/*"))
        self.assertNotIn(b"oldoldold", stored)
        self.assertIn("docs", service.ood("backup", "list"))
        self.write("new")
        self.assertIn("--yes", service.run("restore", "docs").stderr)
        service.ood("config", "-a", "docs", "-s", "errorPages.404", "/no/such.html")
        restored = service.ood("restore", "docs", "--yes")
        self.assertIn("docs: errorPages.404: /no/such.html is not used", restored)
        service.ood("config", "-a", "docs", "--unset", "errorPages")
        back = re.search("To undo that: ood (.*)", restored)
        self.assertEqual(self.read(), {"old"})
        assert back is not None
        undone = service.run(*back[1].split(), "--yes")
        self.assertEqual(undone.returncode, 3)  # the copy lacks the missing error page
        self.assertIn("/no/such.html", undone.stdout + undone.stderr)
        self.assertEqual(self.read(), {"new"})
        self.assertIn("--yes", service.run("restore", "docs", "--path", "1.txt").stderr)
        self.assertIn(".set-aside", service.ood("restore", "docs", "--path", "1.txt", "--yes"))
        self.assertEqual(self.read(), {"old", "new"})
        files = service.directory / "files"
        service.ood("restore", "docs", "--files", str(files))
        self.assertEqual(len(list(files.glob("cwd/*.txt"))), FILES)
        self.assertEqual(service.run("status").returncode, 0)
        service.ood("config", "--set", "backupTo", str(service.directory / "docs/0.txt"))
        self.assertEqual(service.run("backup").returncode, 1)
        status = service.run("status")
        self.assertEqual(status.returncode, 3)
        self.assertIn("Backups have failed", status.stdout)

    def test_killed_restore_leaves_the_site_unchanged_or_restored(self) -> None:
        self.assert_survives(kills=2)

    def test_many_kills_leave_the_site_unchanged_or_restored(self) -> None:
        self.assert_survives(kills=50)

    def assert_survives(self, kills: int) -> None:
        """After a kill the site is either unchanged or fully restored, and backups still work."""
        service, chance = self.service, random.Random(27)
        service.ood("backup")
        for number in range(kills):
            words = (("restore", "docs", "--yes"), ("backup",))[number % 2]
            seconds = chance.uniform(0, WORK_SECONDS)
            self.write("new")
            with subprocess.Popen(
                [*OOD, *words],
                env=service.environment,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            ) as command:
                Event().wait(seconds)
                service.kill()
                command.wait()
            (service.home / "run" / "api.json").unlink(missing_ok=True)
            service.start()
            with self.subTest(words=words, seconds=seconds):
                self.assertIn(self.read(), ({"old"}, {"new"}))
        self.write("old")
        service.ood("backup")
        service.ood("backup", "check")
