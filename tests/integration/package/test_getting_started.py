"""An administrator types the guide "Getting started" into a terminal on a bare Debian."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.package import providers
from tests.integration.package.installed import SERVER
from tests.support import debian, pebble
from tests.support.mailserver import ADDRESS
from tests.support.pages import ROOT, transcript
from tests.support.terminal import Terminal, plain

GUIDE = ROOT / "docs/guides/getting-started.md"
NOTES = "curl -sf https://shop.example/notes"
ANSWERS = {
    r"\[[Yy]/[Nn]\]: ": "y",
    r"\[fingerprint\]\)\? ": "yes",
    r"[Pp]assword[^\n]*: ": providers.PASSWORD,
    r"Enter[^\n]*: ": "",
}
SURROUNDINGS = f"""
    apt-get update; apt-get install --no-install-recommends git openssh-server
    echo 127.0.0.1 shop.example git.example nas.example {providers.MAIL_HOST} >>/etc/hosts
    for user in admin git ann; do useradd -m $user; done
    echo ann:{providers.PASSWORD} | chpasswd
    echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin
    update-ca-certificates
    """
"""The same container is the git host and the backup server."""
COMMIT = """cd /home/git/shop.git; chown -R git .
    runuser git -c 'git init; git add .; git -c user.name=a -c user.email=a@b commit -m shop'"""


def pattern(lines: list[str]) -> str:
    """Match printed output, however it is wrapped; an ellipsis stands for any text."""
    pieces = (piece.split() for line in lines for piece in line.split("…"))
    return "(?s)" + ".*?".join(r"\s+".join(map(re.escape, words)) for words in pieces if words)


class GettingStartedTests(SynchronousTestCase):
    def setUp(self) -> None:
        if pebble.MISSING:
            self.skipTest(pebble.MISSING)
        self.server = server = debian.with_source(self)
        server.boot()
        trusted = server.root / "usr/local/share/ca-certificates"
        self.providers = subprocess.Popen(
            [*server.enter("--net"), sys.executable, "-m", providers.__name__, trusted],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(self.providers.__exit__, None, None, None)
        self.ca = self.providers.stdout.readline().strip()
        server.run(SURROUNDINGS)
        self.commit(version=1)

    def commit(self, version: int) -> None:
        self.server.write("/home/git/shop.git/server.js", SERVER.replace("VERSION", str(version)))
        self.server.run(COMMIT)

    def type(self, command: str) -> tuple[int, str]:
        script = debian.with_little_memory(
            f"cd /srv/ood; runuser -u admin -- sh -c {shlex.quote(command)}"
        )
        with Terminal(
            "sh", "-ec", script, environment=debian.ENVIRONMENT, program=self.server.enter()
        ) as terminal:
            return terminal.ended(ANSWERS, debian.COMMAND_SECONDS_MAX), plain(terminal.seen)

    def assert_serves(self, version: int) -> None:
        expected = {"version": version, "rows": ["a"], "uploads": ["a"]}
        self.assertEqual(json.loads(self.server.run(NOTES)), expected)

    def play_the_rest_of_the_world(self, command: str, output: str) -> None:
        if "scripts/install" in command:
            self.server.run(f"ood config -s acmeDirectory {self.ca}")
        elif key := re.search(r"\| (ssh-ed25519 \S+)", output):
            self.server.write("/home/git/.ssh/authorized_keys", key[1])
        elif "ood start" in command:
            self.server.wait_for(NOTES)
            self.server.run(f"{NOTES} -d a")
            self.commit(version=2)
        elif "ood update" in command:
            self.assert_serves(version=2)

    def test_commands_work_and_print_what_the_guide_shows(self) -> None:
        for command, shown in transcript(GUIDE):
            status, output = self.type(command)
            shows_error = any(line.startswith("ood: ") for line in shown)
            self.assertEqual(status, int(shows_error), f"{command}\n{output}")
            self.assertRegex(output, pattern(shown))
            self.play_the_rest_of_the_world(command, output)
        self.assert_serves(version=1)
        self.assertTrue(any((self.server.root / "home/ann/ood/snapshots").iterdir()))
        self.assertIn(ADDRESS, self.providers.communicate()[0])
