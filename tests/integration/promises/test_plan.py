"""Plans can be replayed, and the fixed seeds leave nothing out."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.promises.access import AccessActions
from tests.integration.promises.actions import Actions
from tests.integration.promises.plan import TROUBLES, plan
from tests.integration.promises.seeds import ACCESS, SEEDS, STEPS
from tests.integration.promises.shapes import GROUPS

ROOT = Path(__file__).parents[3]


class PlanTests(SynchronousTestCase):
    def test_seed_gives_the_same_plan_in_another_process(self) -> None:
        script = "from tests.integration.promises.plan import plan; print(plan(1))"
        printed = subprocess.check_output([sys.executable, "-c", script], cwd=ROOT, text=True)
        self.assertEqual(printed, f"{plan(1)}\n")

    def test_fixed_seeds_have_every_shape_action_and_trouble(self) -> None:
        plans = [plan(seed) for seed in SEEDS]
        steps = [step for planned in plans for step in planned.steps[:STEPS]]
        self.assertEqual(
            {shape for planned in plans for shape in planned.shapes},
            {shape for group in GROUPS for shape in group},
        )
        self.assertEqual(
            {move.action for step in steps for move in step.moves},
            {name for name in vars(Actions) if not name.startswith("_")},
        )
        access = {move.action for step in plan(ACCESS).steps[:STEPS] for move in step.moves}
        self.assertLessEqual({name for name in vars(AccessActions) if name[0] != "_"}, access)
        self.assertEqual({step.trouble for step in steps}, set(TROUBLES))
