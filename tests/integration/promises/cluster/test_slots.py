"""The registry tells a job's repeated run from a late one."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.promises.cluster.registry import JOB, SLOT_SECONDS, Claim, repeated_slots


def repeated(*slots: float) -> set[int]:
    return repeated_slots(Claim(JOB, "tick", "server1", slot * SLOT_SECONDS) for slot in slots)


class SlotTests(SynchronousTestCase):
    def test_second_run_in_a_slot_is_a_repetition(self) -> None:
        self.assertEqual(repeated(1.0, 2.0, 2.5, 3.0), {2})

    def test_one_late_run_may_share_the_next_slot(self) -> None:
        self.assertEqual(repeated(1.0, 3.0, 3.5), set())
        self.assertEqual(repeated(1.0, 3.0, 3.2, 3.5), {3})
