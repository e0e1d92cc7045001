"""The fixed seeds. After a change of the plan, ``test_plan`` tells whether they still suffice."""

from __future__ import annotations

from contextlib import closing

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.integration.commands.transcript import Transcript
from tests.integration.promises.playing import Player

SEEDS = (2898, 110, 1630, 2647, 2762, 2674)
NEIGHBOURS, DIRECTORIES, UPLOADS, PARTS, MARIADB, UNATTENDED = SEEDS
ACCESS = 6986
STEPS = 12
"""The steps of each seed that the tests play."""
MONGODB, MONGODB_STEPS = -2670, 5
"""Fewer steps, because each load starts two servers."""


class SeedCase(SynchronousTestCase):
    player = Player

    def assert_promises_kept(self, seed: int, steps: int = STEPS) -> None:
        if reason := self.player.cannot_play(seed):
            raise SkipTest(reason)
        with closing(self.player(Transcript(seed)).play(lambda step: step <= steps)) as findings:
            for finding in findings:
                self.fail(finding.report)
