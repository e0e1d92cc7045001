"""With many apps, neither listing them nor changing one blocks the reactor for long."""

from __future__ import annotations

import json
import os
import signal
import sys

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.service import turncounter
from tests.support.http import get
from tests.support.manyapps import write_home
from tests.support.ood import RunningOod, wait_until

APPS = 1000
CHANGE_CALLS_MAX = 200_000
"""Maximum function calls in one reactor iteration: about 35 ms of the 50 ms allowed.

Calls are counted instead of time because the count is the same on a slow machine.
"""
LOOK_CALLS_MAX = 60_000
"""The limit for read-only operations, which work through the apps in slices."""


class CountedOod(RunningOod):
    """A service that counts the function calls in each reactor iteration.

    :ivar most: the file that describes the longest iteration.
    """

    def __init__(self) -> None:
        super().__init__()
        self.most = self.directory / "most.json"

    def command(self) -> list[str]:
        """Run the service as uncompiled Python, whose calls can be counted."""
        _, _, *options = super().command()
        return [sys.executable, turncounter.__file__, str(self.most), *options]

    def count(self) -> None:
        """Reset the count."""
        self.most.unlink(missing_ok=True)
        os.kill(self.pid, signal.SIGUSR2)
        wait_until(self.most.exists, "it counts")


class GrowthTests(SynchronousTestCase):
    """One service with more apps than any real installation is likely to have."""

    def setUp(self) -> None:
        self.service = CountedOod()
        self.addCleanup(self.service.close)
        write_home(self.service.home, self.service.directory / "site", APPS)
        self.service.start()

    def check(self, what: str, calls_max: int = LOOK_CALLS_MAX) -> None:
        """Check the longest iteration since the previous check."""
        most = json.loads(self.service.most.read_text())
        self.assertLess(most["calls"], calls_max, f"{what}: {most['functions']}")
        self.assertGreater(most["calls"], 0, what)
        self.service.count()

    def api(self, path: str) -> bytes:
        token = (self.service.home / "api-token").read_text().strip()
        host = f"127.0.0.1:{self.service.api_port}"
        answer = get(self.service.api_port, host, path, Authorization=f"Bearer {token}")
        self.assertEqual(answer.status, 200)
        return answer.body

    def test_no_reactor_iteration_takes_long(self) -> None:
        """Status, changes, metrics and event streams never take a long reactor iteration."""
        self.service.count()
        self.assertEqual(len(self.service.json("status")["apps"]), APPS)
        self.check("status")
        self.service.ood("config", "-s", "accessLog", "common")
        self.check("config -s", CHANGE_CALLS_MAX)
        self.service.ood("init", "new", "--static", str(self.service.directory))
        self.check("init", CHANGE_CALLS_MAX)
        self.service.ood("stop", "app0")
        self.check("stop", CHANGE_CALLS_MAX)
        self.assertIn(b'ood_app_workers_online{app="app999"}', self.api("/metrics"))
        self.check("/metrics")
        self.assertIn(b'"app999"', self.api("/api/v1/events?seconds=3"))
        self.check("events")
