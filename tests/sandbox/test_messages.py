"""Which lines of a site's output count as refusals."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.system.sandbox import messages


class MessageTests(SynchronousTestCase):
    def test_node_that_cannot_start_its_threads_has_met_the_process_limit(self) -> None:
        line = "  #  Assertion failed: (0) == (uv_thread_create(t.get(), start_thread, this))"
        self.assertTrue(messages.DENIAL_MARKERS.search(line))
        self.assertEqual(
            [attempt.action for attempt in messages.failed_attempts(line)], [messages.FORK]
        )
