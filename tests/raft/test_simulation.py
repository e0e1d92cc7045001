"""Simulated histories.

A failure names its seed, and ``python -m ood.raft.simulate --seed N`` repeats it.
"""

from __future__ import annotations

import io
import os
from contextlib import redirect_stdout

from twisted.trial.unittest import SynchronousTestCase

from ood.raft import simulate
from ood.raft.sim.history import play

PARTS = 4
FIRST_SEED = int(os.environ.get("OOD_RAFT_FIRST_SEED", "1"))


class SimulationTests(SynchronousTestCase):
    histories = 100

    def check(self, part: int) -> None:
        """Run one of several parts, so that test processes can share them."""
        first = FIRST_SEED + part * self.histories // PARTS
        last = FIRST_SEED + (part + 1) * self.histories // PARTS
        results = [play(seed) for seed in range(first, last)]
        self.assertEqual([(r.seed, r.problem) for r in results if r.problem], [])
        average = sum(result.answered for result in results) / len(results)
        self.assertGreater(average, 50, "clients hardly got an answer")
        self.assertGreater(sum(result.leaders > 1 for result in results), len(results) // 2)

    def test_guarantees_hold_for_the_first_part_of_the_seeds(self) -> None:
        """No guarantee is violated, and clients get enough answers to prove something."""
        self.check(0)

    def test_guarantees_hold_for_the_second_part_of_the_seeds(self) -> None:
        self.check(1)

    def test_guarantees_hold_for_the_third_part_of_the_seeds(self) -> None:
        self.check(2)

    def test_guarantees_hold_for_the_last_part_of_the_seeds(self) -> None:
        self.check(3)

    def test_a_seed_is_a_history(self) -> None:
        """The same seed gives the same history, step by step."""
        self.assertEqual(play(7), play(7))
        self.assertNotEqual(play(7).steps, play(8).steps)


class LongSimulationTests(SimulationTests):
    histories = 2000


class CommandTests(SynchronousTestCase):
    """``python -m ood.raft.simulate``."""

    def test_command_runs_the_given_seeds_and_prints_a_summary(self) -> None:
        output = io.StringIO()
        with redirect_stdout(output):
            status = simulate.main(["--seed", "3", "--histories", "2", "--verbose"])
        self.assertEqual(status, 0)
        self.assertIn("seed 3: ", output.getvalue())
        self.assertIn("seed 4: ", output.getvalue())
        self.assertIn("all promises kept", output.getvalue())
