"""Installations that are interrupted, with the real apt and dpkg in a directory of their own."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from io import StringIO

import psutil

from ood.cli.console.output import Output
from ood.cli.packages import DebianPackage, install_package
from ood.errors import OodError
from tests.cli.support import PackageCase
from tests.procmon.support import alive
from tests.support.apt import AptCase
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
POSTINST = """#!/bin/sh
touch "$DPKG_ROOT/begun"
while [ -d "$DPKG_ROOT" ] && [ ! -e "$DPKG_ROOT/go" ]; do echo waiting; sleep 0.1; done
"""


class InterruptionTests(AptCase):
    def setUp(self) -> None:
        super().setUp()
        self.offer("ood-slow", postinst=POSTINST)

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


class ServiceTests(PackageCase):
    def test_server_of_redis_is_disabled_and_that_of_postgresql_is_not(self) -> None:
        self.program("apt-get")
        self.program("systemctl")
        for name in ("redis-server", "postgresql"):
            output = Output(StringIO(), StringIO())
            self.successResultOf(install_package(output, DebianPackage(name), OodError("no apt")))
        calls = [line for line in self.called.read_text().splitlines() if "systemctl" in line]
        self.assertEqual(calls, ["systemctl disable --now redis-server"])
