"""Installations that are interrupted, with the real apt and dpkg in a directory of their own."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
from twisted.trial.unittest import SynchronousTestCase

from tests.procmon.support import alive
from tests.support.ood import PATIENCE_SECONDS, wait_until

INSTALL = """
import sys
from ood.cli.console.output import Output
from ood.cli.packages import DebianPackage, install_package
from ood.cli.session import run_coroutine
from ood.errors import OodError

output = Output(sys.stdout, sys.stderr)
run_coroutine(lambda: install_package(output, DebianPackage("ood-slow"), OodError("not here")))
"""
CONTROL = """Package: ood-slow
Version: 1
Architecture: all
Maintainer: Test <test@example.com>
Description: waits while it is set up
"""
POSTINST = """#!/bin/sh
touch "$DPKG_ROOT/begun"
while [ -d "$DPKG_ROOT" ] && [ ! -e "$DPKG_ROOT/go" ]; do echo waiting; sleep 0.1; done
"""
DIRECTORIES = (
    *(f"etc/apt/{name}.d" for name in ("apt.conf", "preferences", "sources.list")),
    *(f"var/{name}" for name in ("lib/dpkg/updates", "lib/dpkg/info", "cache/apt", "log/apt")),
    "var/lib/apt/lists",
    "package/DEBIAN",
)


class InterruptionTests(SynchronousTestCase):
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        skip = "needs root and apt-get"

    def setUp(self) -> None:
        root = self.root = Path(tempfile.mkdtemp(prefix="ood-"))
        self.addCleanup(shutil.rmtree, root, ignore_errors=True)
        for name in DIRECTORIES:
            (root / name).mkdir(parents=True)
        (root / "package/DEBIAN").chmod(0o755)
        (root / "package/DEBIAN/control").write_text(CONTROL)
        (root / "package/DEBIAN/postinst").write_text(POSTINST)
        (root / "package/DEBIAN/postinst").chmod(0o755)
        (root / "var/lib/dpkg/status").touch()
        self.environment = {
            **os.environ,
            "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin",
            "APT_CONFIG": str(root / "apt.conf"),
            "DPKG_ROOT": str(root),
            "DPKG_ADMINDIR": str(root / "var/lib/dpkg"),
            "DPKG_FORCE": "script-chrootless",
        }
        self.output("dpkg-deb", "--build", str(root / "package"), str(root / "slow.deb"))
        size = (root / "slow.deb").stat().st_size
        digest = self.output("sha256sum", str(root / "slow.deb")).split()[0]
        about = f"Filename: ./slow.deb\nSize: {size}\nSHA256: {digest}\n"
        (root / "Packages").write_text(CONTROL + about)
        (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] file:{root} ./\n")
        options = f'DPkg::Options {{ "--root={root}"; "--log={root}/dpkg.log"; }};'
        (root / "apt.conf").write_text(f'Dir "{root}/"; APT::Sandbox::User "root"; {options}\n')

    def output(self, *command: str) -> str:
        return subprocess.check_output(command, env=self.environment, text=True)

    def begin(self) -> subprocess.Popen[str]:
        """Start an installation; return it once the package is being set up."""
        (self.root / "begun").unlink(missing_ok=True)
        process = subprocess.Popen(
            (sys.executable, "-c", INSTALL),
            env=self.environment,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        begun = self.root / "begun"
        wait_until(lambda: begun.exists() or process.poll() is not None, "dpkg runs")
        if not begun.exists():
            self.fail(process.communicate()[1])
        return process

    def is_installed(self) -> bool:
        return "install ok installed" in self.output("dpkg-query", "--status", "ood-slow")

    def test_stopped_command_waits_for_dpkg(self) -> None:
        process = self.begin()
        os.killpg(process.pid, signal.SIGTERM)
        assert process.stderr is not None
        self.assertTrue(any("Waiting until ood-slow" in line for line in process.stderr))
        (self.root / "go").touch()
        process.wait(PATIENCE_SECONDS)
        self.assertTrue(self.is_installed())

    def test_dpkg_outlives_a_killed_command(self) -> None:
        process = self.begin()
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        (self.root / "go").touch()
        wait_until(self.is_installed, "it is installed")

    def test_installation_that_was_cut_off_is_repaired(self) -> None:
        process = self.begin()
        family = [
            psutil.Process(process.pid),
            *psutil.Process(process.pid).children(recursive=True),
        ]
        for number in (signal.SIGSTOP, signal.SIGKILL):  # all at once, as in a power cut
            for member in family:
                with contextlib.suppress(psutil.NoSuchProcess):
                    member.send_signal(number)
        wait_until(lambda: not any(alive(member.pid) for member in family), "all have ended")
        self.assertFalse(self.is_installed())
        (self.root / "go").touch()
        self.assertEqual(self.begin().wait(PATIENCE_SECONDS), 0)
        self.assertTrue(self.is_installed())
