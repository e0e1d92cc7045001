"""Workers in control groups, on a kernel that has them."""

from __future__ import annotations

import json
import sys

from twisted.trial.unittest import SynchronousTestCase

from tests.uml import runner

SECONDS = 300
RIGHT = {"limits": ["50000 100000", str(64 << 20)], "killed": True, "left": [], "groups": []}


class GroupTests(SynchronousTestCase):
    """No process outlives the worker that started it, and resource limits are enforced."""

    timeout = SECONDS

    def setUp(self) -> None:
        if obstacle := runner.obstacle():
            self.skipTest(obstacle)

    def found(self, what: str) -> object:
        command = [sys.executable, "-m", "tests.integration.processes.cgroups_guest", what]
        result = runner.run(command, seconds=SECONDS, modules=())
        self.assertEqual(0, result.status, result.output[-3000:] + result.errors[-3000:])
        return json.loads(result.output)

    def test_no_process_of_a_tree_outlives_its_worker(self) -> None:
        self.assertEqual({**RIGHT, "strays": ["parent"]}, self.found("tree"))

    def test_limits_and_cleanup_hold_under_the_real_service(self) -> None:
        self.assertEqual(RIGHT, self.found("service"))
