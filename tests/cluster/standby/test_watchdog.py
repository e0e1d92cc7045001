"""The watchdog leaves no PostgreSQL behind that could still accept writes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.standby import watchdog

PATRONI = "(setsid sleep 60 &); echo $$; exec sleep 60"
"""Like Patroni, it starts a detached server. The output closes only when both have ended."""


class WatchdogTests(SynchronousTestCase):
    if os.geteuid():
        skip = "only root can change users"

    def setUp(self) -> None:
        self.deadline = Path(self.mktemp())
        self.deadline.touch()
        os.utime(self.deadline, (0, time.monotonic() + 60))
        arguments = (str(self.deadline), "no-such-user", "nobody", "/bin/sh", "-c", PATRONI)
        self.watchdog = subprocess.Popen(
            [sys.executable, "-m", watchdog.__name__, *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            text=True,
        )
        self.addCleanup(self.watchdog.kill)
        self.patroni = int(self.watchdog.stdout.readline())

    def assert_all_ended(self, reason: str) -> None:
        self.assertIn(reason, self.watchdog.communicate(timeout=30)[0])
        self.assertEqual(self.deadline.stat().st_mtime, 0)

    def test_server_ends_when_only_patroni_dies(self) -> None:
        os.kill(self.patroni, signal.SIGKILL)
        self.assert_all_ended("Patroni has exited")

    def test_server_ends_at_the_deadline_when_patroni_hangs(self) -> None:
        os.kill(self.patroni, signal.SIGSTOP)
        os.utime(self.deadline, (0, time.monotonic()))
        self.assert_all_ended("wasn't renewed")
