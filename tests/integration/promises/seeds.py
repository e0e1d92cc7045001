"""The fixed seeds. After a change of the plan, ``test_plan`` tells whether they still suffice."""

from __future__ import annotations

from contextlib import closing

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.integration.promises.playing import cannot_play, play
from tests.integration.transcript import Transcript

NEIGHBOURS, DIRECTORIES, UPLOADS, PARTS, MARIADB = SEEDS = (2898, 110, 1630, 2647, 2762)
STEPS = 12
"""The steps of each seed that the tests play."""


class SeedCase(SynchronousTestCase):
    def assert_promises_kept(self, seed: int) -> None:
        if reason := cannot_play(seed):
            raise SkipTest(reason)
        with closing(play(Transcript(seed), lambda step: step <= STEPS)) as findings:
            for finding in findings:
                self.fail(finding.report)
