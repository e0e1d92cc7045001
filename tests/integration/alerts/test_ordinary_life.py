"""One round of ``ordinary_life.py``, with faster watching."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.common.speed import SPEED
from tests.integration.alerts.ordinary_life import Life
from tests.support.apps import nodes


class OrdinaryLifeTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def test_only_deployments_are_mailed(self) -> None:
        life = Life({SPEED: "8"})
        self.addCleanup(life.close)
        life.begin()
        for step in life.steps:
            step()
        self.assertEqual(life.faults(), [])
