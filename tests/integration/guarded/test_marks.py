"""Visits to the guarded sites; ``OOD_GUARDED_SEED`` chooses them."""

from __future__ import annotations

import os

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.integration.guarded.sites import plan
from tests.integration.guarded.trial import Trial
from tests.support.apps import nodes, require_registry
from tests.support.machines import Machines, why_not

SEED = int(os.environ.get("OOD_GUARDED_SEED", "1"))


class MarkTests(SynchronousTestCase):
    visits = 3500
    with_next = False

    def test_no_answer_reaches_a_client_without_the_right_to_it(self) -> None:
        if reason := why_not() or ("" if nodes() else "there is no node"):
            raise SkipTest(reason)
        require_registry()
        machines = Machines("server")
        self.addCleanup(machines.close)
        trial = Trial(machines, plan(SEED, with_next=self.with_next), SEED)
        trial.run(range(self.visits))
        if trial.faults:
            self.fail("\n".join(f"{site}: {text}" for (site, _), text in trial.faults.items()))
        expected = {"anybody", "password", "office", "login", "user", "address", "local", "member"}
        self.assertLessEqual(expected, set(trial.delivered), "refusing everybody proves nothing")
        self.assertGreater(trial.hits, 0, "the cache was never used")


class LongMarkTests(MarkTests):
    """Includes Next.js, whose build is slow."""

    visits = 30_000
    with_next = True
