"""Half a minute of random commands under load; the hour-long version is run manually."""

from __future__ import annotations

import os

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.commands.random_commands import Trial
from tests.support.apps import nodes
from tests.support.ood import RunningOod

SECONDS = 30
SEED = int(os.environ.get("OOD_TEST_SEED", "27"))


class RandomCommandTests(SynchronousTestCase):
    """``OOD_TEST_SEED`` chooses the commands."""

    if not nodes():
        skip = "there is no node"

    def test_every_command_takes_effect_and_clients_notice_none(self) -> None:
        """Clients get correct responses throughout, and every command takes effect."""
        *_, newest = nodes().values()
        with RunningOod(newest) as service:
            answers = Trial(service, SEED).run(SECONDS)
        self.assertGreater(answers, 0)
