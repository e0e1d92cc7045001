"""Plans and plays a seed's changes of source."""

from __future__ import annotations

import random

from tests.integration.promises.plan import STEPS, Move, Plan, Step, weighted
from tests.integration.promises.playing import Player
from tests.integration.promises.shapes import MEMORY, Shape
from tests.integration.promises.sources.checkout import CheckoutSite
from tests.integration.promises.sources.hazards import HAZARDS, HazardActions
from tests.integration.promises.terminal import Terminal

SHAPE = Shape("legacy", ("uploads", "sqlite", MEMORY), "legacy", built=True, from_git=True)
SOURCES = {"from_directory": 2, "from_git": 2, "from_ci": 2, "from_archive": 2, "from_artifact": 3}
BETWEEN = {"update": 3, "apply_again": 3, "apply_variable": 2, "rollback": 3, "rollback_older": 2}
"""Both tables have the weights of methods of :class:`.actions.SourceActions`."""


class SourcePlayer(Player):
    programs = ("node", "npm", "git")

    @staticmethod
    def plan(seed: int) -> Plan:
        chance = random.Random(seed)
        actions = [weighted(chance, SOURCES | BETWEEN) for _ in range(STEPS)]
        if seed % 3 == 0:
            for index, hazard in enumerate(chance.sample(HAZARDS, len(HAZARDS))):
                actions[3 * index : 3 * index + 2] = "from_git", hazard
        steps = (Step((Move(action, SHAPE.name, chance.random()),)) for action in actions)
        return Plan((SHAPE,), tuple(steps))

    def _new_site(self, shape: Shape) -> CheckoutSite:
        return CheckoutSite(self._server, shape, imported=self._transcript.seed % 2 == 1)

    def _actions(self, step: Step, move: Move, when: str) -> HazardActions:
        terminal = Terminal(self._server, self._sites, self._transcript, step.trouble)
        return HazardActions(self._world, terminal, self._sites[move.site], move.pick, when)
