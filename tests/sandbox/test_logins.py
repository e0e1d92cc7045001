"""A confined site can't let anybody log in as its user, whose session would be unconfined."""

from __future__ import annotations

import subprocess

from tests.sandbox.support import ConfinedTestCase
from tests.support import sshd

AS_ON_DEBIAN = ("UsePAM=yes", "StrictModes=yes", "AuthorizedKeysFile=.ssh/authorized_keys")


class LoginTests(ConfinedTestCase):
    def test_key_that_a_site_authorizes_opens_no_session(self) -> None:
        if sshd.is_missing():
            self.skipTest("there is no sshd")
        server = sshd.SshServer(*AS_ON_DEBIAN)
        self.addCleanup(server.stop)
        site = self.deployed()
        user = site.data.owner()
        site.tries("mkdir", site.data / ".ssh")
        key = (server.directory / "user.pub").read_text()
        self.assertEqual(site.tries("write", site.data / ".ssh/authorized_keys", key), "done")

        def logs_in() -> bool:
            """Whether the server connects to the site's port for the key, which needs no shell."""
            tunnel = ("-oBatchMode=yes", "-l", user, "-W", f"127.0.0.1:{site.port}", "other")
            request = b"HEAD / HTTP/1.0\r\nHost: localhost\r\n\r\n"
            command = (server.directory / "ssh", *tunnel)
            done = subprocess.run(command, input=request, capture_output=True, check=False)
            return done.returncode == 0

        self.assertFalse(logs_in())
        self.assertEqual(self.finding(site)["level"], "ok")

        subprocess.run(["/usr/sbin/usermod", "--expiredate", "", user], check=True)
        self.assertTrue(logs_in())
        self.assertEqual(self.finding(site)["fix"], f"usermod --expiredate 1 {user}")
