"""Apps whose workers can't overlap, and apps that don't listen, on an in-memory machine."""

from __future__ import annotations

import msgspec

from ood.errors import WorkerError
from ood.procmon.rolling.proven_settings import FIRST_PROBATION_SECONDS
from tests.procmon.machine import Node
from tests.procmon.test_rolling import RollTestCase

TAKEN = b"Error: bind EADDRINUSE 127.0.0.1:53\n    at x (/srv/a.js:1:1)\n"


class InTurnTests(RollTestCase):
    """The old worker is stopped before the new one starts."""

    def setUp(self) -> None:
        super().setUp()
        self.found: list[str] = []
        self.context.found_exclusive = self.found.append

    def leave(self, node: Node) -> None:
        """Make an old worker exit as requested."""
        node.exit()
        self.pause()

    def test_requests_wait_during_the_gap_between_workers(self) -> None:
        """Requests wait during the gap between the old worker and the new one."""
        self.converge(overlap=False)
        (old,) = self.start()
        done = self.node_app.rolling_restart()
        self.assertEqual((len(self.machine.nodes), self.states()), (1, ["launching"]))
        waiting = self.available()
        self.clock.advance(20)
        self.assertNoResult(waiting)
        self.leave(old)
        self.assertEqual(len(self.machine.nodes), 2)
        self.listen()
        self.successResultOf(waiting)
        self.successResultOf(done)

    def test_only_one_worker_can_have_a_fixed_debugger_port(self) -> None:
        """Only one worker can have the debugger's port; with port 0 each has its own."""
        self.converge(node_args=("--inspect=127.0.0.1:9229",))
        (old,) = self.start()
        done = self.node_app.rolling_restart()
        self.assertEqual(len(self.machine.nodes), 1)
        self.leave(old)
        self.listen()
        self.successResultOf(done)
        self.converge(node_args=("--inspect=0",))
        done = self.node_app.rolling_restart()
        self.assertEqual(self.states(), ["online"])
        self.listen()
        self.pause()
        self.assertEqual(self.states(), ["online"])

    def test_worker_that_fails_on_the_old_port_is_retried_after_the_stop(self) -> None:
        """A new worker that fails on the old one's port is retried once the old one stops."""
        (old,) = self.start()
        done = self.node_app.rolling_restart()
        self.assertEqual(self.states(), ["online"])
        self.machine.nodes[-1].protocol.errReceived(TAKEN)
        self.machine.nodes[-1].exit(1)
        self.assertEqual(self.states(), ["launching"])
        self.leave(old)
        self.listen()
        self.successResultOf(done)
        self.assertEqual(self.found, ["app"])

    def test_overlap_is_not_blamed_without_evidence(self) -> None:
        self.start()
        done = self.node_app.rolling_restart()
        self.machine.nodes[-1].protocol.errReceived(b"Error: connect ECONNREFUSED 127.0.0.1:5432\n")
        self.machine.nodes[-1].exit(1)
        self.assertNotIn("overlap", self.failureResultOf(done, WorkerError).value.hint)
        self.assertEqual((self.states(), self.found), (["online"], []))

    def test_it_was_not_that(self) -> None:
        """If the new worker also dies without the old one, the app is rolled back."""
        (old,) = self.start()
        candidate = msgspec.structs.replace(self.app, env={"R": "new"})
        done = self.node_app.rolling_restart(candidate)
        for number in range(2):
            self.machine.nodes[-1].protocol.errReceived(TAKEN)
            self.machine.nodes[-1].exit(1)
            if not number:
                self.leave(old)
        self.assertNotIn("R", self.machine.nodes[-1].env)
        self.listen()
        self.failureResultOf(done, WorkerError)
        self.assertEqual((self.states(), self.found), (["online"], []))

    def test_old_worker_is_never_stopped_first_with_explicit_overlap(self) -> None:
        """With an explicit ``overlap: true``, the old worker is never stopped first."""
        self.converge(overlap=True)
        self.start()
        done = self.node_app.rolling_restart()
        self.machine.nodes[-1].protocol.errReceived(TAKEN)
        self.machine.nodes[-1].exit(1)
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.states(), ["online"])

    def test_death_during_probation_rolls_the_app_back(self) -> None:
        """If the new worker dies during probation, the app is rolled back."""
        self.converge(overlap=False)
        (old,) = self.start()
        done = self.node_app.rolling_restart(msgspec.structs.replace(self.app, env={"R": "new"}))
        self.leave(old)
        fresh = self.machine.nodes[-1]
        fresh.listen()
        self.machine.pump()
        self.clock.advance(FIRST_PROBATION_SECONDS / 2)
        fresh.exit(1)
        self.leave(self.machine.nodes[-1])  # its replacement
        self.assertNotIn("R", self.machine.nodes[-1].env)
        self.listen()
        error = self.failureResultOf(done, WorkerError).value
        self.assertIn("exited with status 1 soon after it started", error.message)
        self.assertEqual(self.states(), ["online"])

    def test_old_release_starts_only_when_the_failed_worker_has_ended(self) -> None:
        self.converge(overlap=False, listen_timeout=1000)
        (old,) = self.start()
        done = self.node_app.rolling_restart(msgspec.structs.replace(self.app, env={"R": "new"}))
        old.exit()
        self.clock.pump([0.1] * 15)
        self.assertEqual([worker.state for worker in self.node_app.workers], ["stopping"])
        self.machine.nodes[-1].exit(signal=15)
        self.clock.advance(0.1)
        self.assertNotIn("R", self.listen().env)
        self.failureResultOf(done, WorkerError)

    def test_successor_of_a_hung_worker_starts_as_soon_as_it_exits(self) -> None:
        self.converge(overlap=False)
        (old,) = self.start()
        self.clock.advance(60)
        self.node_app.workers[0].hangs("hangs")
        self.clock.pump([0.1] * 10)
        self.assertEqual((len(self.machine.nodes), self.states()), (1, ["launching"]))
        self.leave(old)
        self.listen()
        self.assertEqual((len(self.machine.nodes), self.states()), (2, ["online"]))

    def test_restart_waits_for_a_worker_that_is_still_leaving(self) -> None:
        """A restart waits for a worker that was stopped before it."""
        self.converge(overlap=False)
        (old,) = self.start()
        self.converge(running=False)
        self.converge(running=True)
        done = self.node_app.rolling_restart()
        self.assertEqual(len(self.machine.nodes), 1)
        self.leave(old)
        self.listen()
        self.successResultOf(done)


class SilentTests(RollTestCase):
    """A queue worker."""

    def test_queue_worker_stops_before_its_replacement_starts(self) -> None:
        """A queue worker is online after minUptime, and stops before its replacement starts."""
        self.converge(type="worker", port=0)
        (old,) = self.machine.nodes
        self.clock.advance(0.9)
        self.assertEqual(self.states(), ["launching"])
        self.clock.advance(0.1)
        self.assertEqual(self.states(), ["online"])
        self.assertNotIn("PORT", old.env)
        self.clock.advance(100)
        self.assertEqual(self.states(), ["online"])
        done = self.node_app.rolling_restart()
        self.assertEqual(len(self.machine.nodes), 1)
        old.exit()
        self.pause()
        self.successResultOf(done)
        self.assertEqual((len(self.machine.nodes), self.states()), (2, ["online"]))

    def test_queue_worker_with_wait_ready_is_online_once_ready(self) -> None:
        """With waitReady, a queue worker is online once it sends "ready"."""
        self.converge(type="worker", wait_ready=True)
        self.clock.advance(5)
        self.assertEqual(self.states(), ["launching"])
        self.machine.nodes[0].say("ready")
        self.machine.pump()
        self.assertEqual(self.states(), ["online"])
