"""Random commands on three machines, with a cut, a power failure, a removal and a return."""

from __future__ import annotations

from tests.integration.promises import seeds
from tests.integration.promises.cluster.playing import ClusterPlayer

SEED, STEPS = 62769, 6
"""Cuts off a migration, restores the sites of a dead machine, and boots that again."""


class PromiseTests(seeds.SeedCase):
    player = ClusterPlayer

    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(SEED, STEPS)
