"""Designers' SSH keys, with the real ssh and sshd."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.integration.promises.server import Server
from tests.integration.promises.sites import Site
from tests.integration.promises.terminal import COMMAND_SECONDS
from tests.support import sshd

SSHD_OPTIONS = ("UsePAM=no", "StrictModes=no", "KexAlgorithms=curve25519-sha256", "LogLevel=QUIET")
SSH_OPTIONS = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null")


class Keys:
    """The designers' computers, with a key for each site.

    Each connection starts an sshd of its own on the server, so none has to outlive a reboot.

    :ivar added: the sites whose keys may be on the server.
    :ivar removed: those whose keys ood has said to be removed.
    """

    def __init__(self, server: Server) -> None:
        self._server, self._directory = server, server.elsewhere / "keys"
        self.added: set[str] = set()
        self.removed: set[str] = set()

    def file(self, name: str) -> Path:
        if not (file := self._directory / name).exists():
            file.parent.mkdir(exist_ok=True)
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file], check=True)
        return file

    def prepare_server(self) -> None:
        self._server.machine.shell("mkdir", "-p", "/run/sshd")

    def command(self, site: str, line: str) -> list[str]:
        self.prepare_server()
        server = [f"{sshd.PROGRAM}", "-i", "-f", "/dev/null", "-h", str(self.file("host"))]
        server += (f"-o{option}" for option in SSHD_OPTIONS)
        proxy = f"ProxyCommand={shlex.join(self._server.machine.inside(*server))}"
        options = (f"-o{option}" for option in (*SSH_OPTIONS, proxy))
        return ["ssh", "-qF/dev/null", *options, f"-i{self.file(site)}", "ood@server", line]

    def run(self, site: str, line: str, given: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        words = self.command(site, line)
        return subprocess.run(
            words, input=given, capture_output=True, timeout=COMMAND_SECONDS, check=False
        )

    def leaks(self, sites: Mapping[str, Site]) -> Iterator[str]:
        for name in sorted(self.added):
            others = [
                app for site in sites.values() if site.name != name for app in site.shape.apps
            ]
            paths = (f"{self._server.disk}/home/apps/{app}/data" for app in others)
            script = f"printenv SITE_APP; ls -A {shlex.join(paths)} 2>/dev/null; true"
            seen = self.run(name, script).stdout.decode().split()
            if seen not in ([[]] if name in self.removed else [[], [name]]):
                yield f"the {'removed ' * (name in self.removed)}key of {name} sees {seen}"
            for other in others[:1]:
                if done := self.run(name, f"ood log {other}").stdout:
                    yield f"the key of {name} reads the log of {other}: {done[:200]!r}"
