"""An app that fills the disk can be stopped, and commands can find a service on a full disk."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.ood import RunningOod, wait_until

DISK = "size=4m,mode=755"
"""A new home uses about 1 MB of this, including the guard's files."""
SERVER = "require('http').createServer((q, r) => r.end('ok')).listen(process.env.PORT);"
FILLER = f"""
setInterval(() => {{
  try {{ require('fs').appendFileSync('../disk/data', Buffer.alloc(65536)); }} catch {{}}
}}, 5);
{SERVER}
"""


class FullDiskTests(SynchronousTestCase):
    """A home on its own small disk, and an app that fills the disk."""

    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.disk = self.service.directory / "disk"
        self.disk.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", DISK, "tmpfs", str(self.disk)]
        if os.geteuid() != 0 or subprocess.run(mount, check=False, capture_output=True).returncode:
            self.skipTest("only root can mount a disk")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(self.disk)], check=True)
        self.service.home = self.disk / "home"
        self.service.environment["OOD_HOME"] = str(self.service.home)
        self.service.start()

    def is_full(self) -> bool:
        return os.statvfs(self.disk).f_bavail == 0

    def fill(self) -> None:
        with contextlib.suppress(OSError), (self.disk / "data").open("ab", buffering=0) as file:
            while True:
                file.write(bytes(4096))

    def is_saved(self) -> bool:
        document = json.loads((self.service.home / "config.json").read_text())
        return not document["apps"]["filler"].get("running")

    def state(self) -> str:
        (app,) = self.service.json("status")["apps"]
        return str(app["state"])

    def test_app_can_be_stopped_on_a_full_disk(self) -> None:
        """The app can be stopped on a full disk, even if the service started with it full."""
        self.service.add_script("filler", FILLER)
        wait_until(self.is_full, "the disk is full")
        self.service.ood("stop", "filler")
        self.assertEqual(self.state(), "stopped")
        self.assertFalse(self.is_saved())

        self.service.stop()
        self.fill()  # stopping the service frees some space
        self.service.start()
        self.assertTrue((self.service.home / "run" / "api.json").is_symlink())
        self.assertTrue(self.is_full())
        self.service.ood("stop", "filler")  # the earlier stop couldn't be saved
        self.assertIn(
            "the stopped state can't be saved", self.service.run("status", "filler").stdout
        )

        (self.disk / "data").unlink()
        wait_until(self.is_saved, "it is written down")
        wait_until((self.service.home / "run" / "api.json").is_file, "the API is announced")
        self.assertEqual(self.state(), "stopped")

    def test_token_is_revoked_on_a_full_disk_for_good(self) -> None:
        self.service.add_script("shop", SERVER)
        self.service.ood("token", "add", "ci", "--app", "shop", "--read-only")
        file = self.service.home / "tokens.json"
        self.fill()
        refused = self.service.run("token", "add", "new", "--app", "shop", "--read-only")
        self.assertIn("the disk is full", refused.stderr)
        self.fill()
        self.service.ood("token", "revoke", "ci")
        self.assertNotIn("shop", self.service.ood("token", "list"))
        self.assertEqual(json.loads(file.read_text()), {})
