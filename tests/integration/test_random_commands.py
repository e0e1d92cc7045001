"""Half a minute of random commands under load; the hour-long version is run manually."""

from __future__ import annotations

import random

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.randomcommands import Trial
from tests.support.apps import nodes
from tests.support.ood import RunningOod

SECONDS = 30
SEEDS = 1 << 16


class RandomCommandTests(SynchronousTestCase):
    """Each run uses different commands; a failure names the seed that reproduces them."""

    if not nodes():
        skip = "there is no node"

    def test_nobody_notices(self) -> None:
        """Clients get correct responses throughout, and every command takes effect."""
        *_, newest = nodes().values()
        with RunningOod(newest) as service:
            answers = Trial(service, random.randrange(SEEDS)).run(SECONDS)
        self.assertGreater(answers, 0)
