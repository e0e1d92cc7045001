"""``ood web``: creating a one-time login link and opening it in a browser."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from treq.testing import StubTreq
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.accounts.web import open_page
from tests.cli.support import CliCase
from tests.support.ood import wait_until


class WebTests(CliCase):
    def test_printed_link_logs_in(self) -> None:
        result = self.ood("web", "--no-open")
        link = result.out.strip()
        self.assertEqual(result.status, 0)
        self.assertRegex(link, r"^http://127\.0\.0\.1:2016/ui/login\?code=\S{43}$")
        self.assertIn("once, within 60 s", result.err)
        browser = StubTreq(self.api.root)
        answer = self.successResultOf(browser.get(link, allow_redirects=False))
        self.assertEqual(answer.code, 303)
        self.assertIn("#key=", answer.headers.getRawHeaders("location")[0])

    def test_json_has_the_link_and_its_lifetime(self) -> None:
        """``--json`` prints the link and its lifetime."""
        self.assertEqual(set(self.ood("web", "--json").value), {"url", "seconds"})


class SshTests(CliCase):
    """Users who are logged in over ssh have no browser on the server."""

    def test_tunnel_command_is_printed_in_an_ssh_session(self) -> None:
        """In an ssh session, the command for a tunnel is printed with the link."""
        self.patch_environment("SSH_CONNECTION", "192.0.2.7 50000 192.0.2.1 22")
        self.patch_environment("LOGNAME", "ada")
        result = self.ood("web")
        self.assertIn("ssh -N -L 2016:127.0.0.1:2016 ada@192.0.2.1\n", result.err)
        self.patch_environment("SSH_CONNECTION", "2001:db8::7 50000 2001:db8::1 2222")
        self.assertIn(" 2016:127.0.0.1:2016 ada@2001:db8::1\n", self.ood("web").err)
        self.assertIn("ssh -p 2222 -N", self.ood("web").err)

    def test_at_the_machine(self) -> None:
        """Outside an ssh session, no tunnel is suggested."""
        self.patch_environment("SSH_CONNECTION", "")
        self.assertNotIn("ssh", self.ood("web", "--no-open").err)


class BrowserTests(SynchronousTestCase):
    URL = "http://127.0.0.1:2016/ui/login?code=abc"

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        opener = self.directory / "xdg-open"
        opener.write_text(
            f'#!/bin/sh\necho "$@" >{self.directory}/new\n'
            f"mv {self.directory}/new {self.directory}/opened\n"
        )
        opener.chmod(0o755)
        self.patch(os, "environ", {**os.environ, "PATH": f"{self.directory}:{os.environ['PATH']}"})
        self.env = {"DISPLAY": ":0", "XDG_RUNTIME_DIR": str(self.directory)}

    def test_link_is_passed_to_the_browser_in_a_private_file(self) -> None:
        """The link is passed in a file with mode 0600, not in the browser's arguments."""
        (self.directory / "ood-web.html").symlink_to("/dev/null")
        self.assertTrue(open_page(self.URL, self.env))
        opened = self.directory / "opened"
        wait_until(opened.exists, "the browser is started")
        page = Path(opened.read_text().strip())
        self.assertIn(self.URL, page.read_text())
        self.assertEqual(stat.S_IMODE(page.lstat().st_mode), 0o600)

    def test_nothing_is_started_or_written_without_a_desktop(self) -> None:
        for env in ({}, {"DISPLAY": ":0"}, {"XDG_RUNTIME_DIR": str(self.directory)}):
            self.assertFalse(open_page(self.URL, env))
        self.assertFalse(open_page(self.URL, {**self.env, "XDG_RUNTIME_DIR": "/nowhere"}))
        self.assertFalse((self.directory / "ood-web.html").exists())
