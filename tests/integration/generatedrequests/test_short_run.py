"""A few seconds of generated requests; the hour-long version is run manually."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.generatedrequests.trial import Trial
from tests.support.apps import nodes
from tests.support.ood import RunningOod

SEED = 1
VISITS = 400


class GeneratedRequestTests(SynchronousTestCase):
    """The same requests in each run; a failure names the visit."""

    if not nodes():
        skip = "there is no node"

    def test_no_request_becomes_part_of_another_or_gets_its_response(self) -> None:
        """Apps read what was sent, rules apply to it, and no client gets another's response."""
        *_, newest = nodes().values()
        self.assertGreater(Trial(RunningOod(newest), SEED).run(range(VISITS)), VISITS // 2)
