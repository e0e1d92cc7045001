"""The real service with the kernel engine: twistd in user-mode Linux."""

from __future__ import annotations

import sys

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.uml import runner

RUN_SECONDS = 400
COMMAND = [sys.executable, "-m", "tests.integration.balancer.kernel_service"]


class KernelServiceTests(SynchronousTestCase):
    def test_from_the_api_to_the_kernel(self):
        """A PUT reaches the kernel's table, services answer, and connections survive a restart."""
        obstacle = runner.obstacle()
        if obstacle:
            raise SkipTest(obstacle)
        done = runner.run(COMMAND, seconds=RUN_SECONDS, modules=(*runner.IPVS_MODULES, "veth"))
        self.assertEqual(done.output.splitlines()[-1:], ["done"], done.output + done.errors)
