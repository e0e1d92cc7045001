"""``ood delete --erase-backups``, with a service and restic."""

from __future__ import annotations

import os
import re
import shutil
import subprocess

from tests.backups.quick import KEY, make_repository
from tests.backups.test_erasure import holds
from tests.support.developers import SECRET, DeveloperCase

VARIABLE = "a-password-of-the-client"


class ErasureTests(DeveloperCase):
    def setUp(self) -> None:
        if shutil.which("restic") is None:
            self.skipTest("restic is not installed")
        super().setUp()
        self.place, key = self.service.directory / "place", self.service.directory / "key"
        make_repository(self.place)
        key.write_text(KEY)
        self.service.ood("config", "-a", self.other, "-s", "env.PASSWORD", VARIABLE)
        self.service.ood("backup", "now", "--to", str(self.place), "--key-file", str(key))

    def test_nothing_is_left_once_the_remedies_are_followed(self) -> None:
        service, clone = self.service, f"copy{os.getpid()}.test"
        self.assertTrue(holds(self.place, VARIABLE))
        self.addCleanup(service.run, "delete", clone, "--purge")
        service.ood("clone", self.other, clone)
        service.ood("delete", self.other)
        done = service.run("delete", self.other, "--erase-backups")
        self.assertEqual(done.returncode, 3, done)
        self.assertIn("Erased 1 backup", done.stdout)
        commands = re.findall(r"ood (delete .*)", done.stdout)
        self.assertEqual(len(commands), 2, done.stdout)
        for command in commands:
            service.ood(*command.split())
        service.ood("delete", self.other, "--erase-backups")
        self.assertFalse(holds(self.place, f"{SECRET}\n") or holds(self.place, VARIABLE))
        grep = ["grep", "-rlF", "-e", SECRET, "-e", VARIABLE, str(service.home)]
        found = subprocess.run(grep, capture_output=True, check=False).stdout
        self.assertFalse(found, found)
        service.ood("backup", "check")

    def test_mistyped_name_is_no_success(self) -> None:
        for name in ("typo", ".."):
            done = self.service.run("delete", name, "--purge", "--erase-backups")
            self.assertEqual(done.returncode, 1, done)
        self.service.ood("delete", "typo", "--erase-backups", "--if-exists")
