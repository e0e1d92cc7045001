"""Starting, replacing, restarting and stopping an app's workers, on an in-memory machine."""

from __future__ import annotations

import socket
from typing import Any

from twisted.internet.error import ProcessTerminated
from twisted.python.failure import Failure

from ood.common.waiting import AVAILABLE_SECONDS
from ood.errors import UnavailableError, WorkerError
from ood.procmon.core.restart import DELAY_MAX_SECONDS
from ood.procmon.workers.shutdown import OUTPUT_FLUSH_SECONDS
from ood.procmon.workers.slot import DEPENDENCIES_SECONDS, DEPENDENCY_POLL_SECONDS, FAILED_STARTS
from tests.procmon.machine import ContainerTestCase, Node


class LifeTests(ContainerTestCase):
    def test_app_is_settled_when_every_worker_listens(self) -> None:
        """An app is settled when every worker listens, not before."""
        self.converge(instances=2)
        settled = self.container.settled()
        first, second = self.machine.nodes
        first.listen()
        self.machine.pump()
        self.assertNoResult(settled)
        self.assertEqual(self.states(), ["online", "launching"])
        second.listen()
        self.machine.pump()
        self.successResultOf(settled)
        instances = [node.env["NODE_APP_INSTANCE"] for node in self.machine.nodes]
        self.assertEqual(instances, ["0", "1"])

    def test_worker_with_wait_ready_is_online_only_once_ready(self) -> None:
        """With waitReady, a listening worker isn't online until it sends "ready"."""
        self.converge(wait_ready=True)
        (node,) = self.machine.nodes
        node.listen()
        self.machine.pump()
        self.assertEqual(self.states(), ["launching"])
        node.say("ready")
        self.machine.pump()
        self.assertEqual(self.states(), ["online"])

    def test_stop_settles_once_the_workers_have_exited(self) -> None:
        """A stop asks the workers to disconnect and settles once they have exited."""
        (node,) = self.start()
        self.converge(running=False)
        settled = self.container.settled()
        self.clock.advance(0.1)
        self.assertNoResult(settled)
        node.hear()
        self.assertEqual(node.heard[-1]["act"], "disconnect")
        node.exit()
        self.clock.advance(1)
        self.successResultOf(settled)

    def test_exits_at_once(self) -> None:
        """A process may have exited before ``spawnProcess`` returns, which reports that at once."""
        spawn = self.machine.spawnProcess

        def spawn_and_exit(*args: Any, **options: Any) -> None:
            spawn(*args, **options)
            self.machine.nodes[-1].protocol.processExited(Failure(ProcessTerminated(3)))

        self.patch(self.machine, "spawnProcess", spawn_and_exit)
        self.converge()
        settled = self.container.settled()
        self.clock.pump([0, OUTPUT_FLUSH_SECONDS])
        self.assertIn("exited with status 3", self.failureResultOf(settled).value.message)

    def test_worker_that_does_not_listen_in_time_is_restarted(self) -> None:
        """A worker that doesn't listen in time is stopped, and restarted after a delay."""
        self.converge(listen_timeout=5000)
        settled = self.container.settled()
        self.clock.advance(5)
        error = self.failureResultOf(settled, WorkerError).value
        self.assertIn("did not listen on a port within 5 s", error.message)
        self.assertIn("ood why", error.remedies[-1].command)
        self.assertEqual(self.states(), ["waiting-restart"])
        self.clock.advance(1)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_scaling_down_drains_the_newest_workers(self) -> None:
        """Scaling down drains the newest workers and leaves the others alone."""
        nodes = self.start(3)
        self.converge(instances=1)
        self.assertEqual(self.states(), ["online"])
        self.assertEqual({worker.state for worker in self.container.launcher.leaving}, {"draining"})
        self.clock.advance(0.1)
        for node in nodes:
            node.hear()
        asked = [node.heard[-1].get("act") == "disconnect" for node in nodes]
        self.assertEqual(asked, [False, True, True])

    def test_only_the_first_worker_waits_for_dependencies(self) -> None:
        """The first worker waits for the app's dependencies; its replacements don't."""
        self.dependencies.append("api")
        self.converge()
        self.clock.advance(10)
        self.assertEqual((self.states(), len(self.machine.nodes)), (["launching"], 0))
        self.assertIn("is waiting for api", self.container.slots[0].reason)
        self.dependencies.clear()
        self.clock.advance(DEPENDENCY_POLL_SECONDS)
        (node,) = self.machine.nodes
        self.dependencies.append("api")
        node.listen()
        self.machine.pump()
        self.assertEqual(self.container.slots[0].reason, "")
        self.clock.advance(60)
        node.exit(1)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_depends_in_vain(self) -> None:
        """The wait for dependencies times out, and stopping the app cancels it."""
        self.dependencies.append("api")
        self.converge()
        self.converge(running=False)
        self.clock.advance(60)
        self.assertEqual(len(self.machine.nodes), 0)
        self.converge(running=True)
        self.clock.pump([1] * int(DEPENDENCIES_SECONDS))
        self.assertEqual(len(self.machine.nodes), 1)

    def test_only_changes_to_their_own_settings_make_workers_stale(self) -> None:
        self.start()
        (worker,) = self.container.launcher.workers
        self.converge(domains=("a.example",), kill_timeout=5)
        self.assertFalse(worker.stale)
        self.converge(env={"A": "1"})
        self.assertTrue(worker.stale)
        self.assertEqual(self.states(), ["online"])


class DeathTests(ContainerTestCase):
    def test_replaced_at_once(self) -> None:
        """A long-running worker that dies is replaced at once, with the same number."""
        first, _ = self.start(2)
        self.clock.advance(60)
        first.exit(None, 9)
        self.assertEqual(len(self.machine.nodes), 3)
        self.assertEqual(self.machine.nodes[-1].env["NODE_APP_INSTANCE"], "0")
        self.assertEqual(self.container.slots[0].restarts, 1)
        self.assertIn("was killed by SIGKILL after 1 min", self.logs.texts[-1])

    def test_dies_at_boot(self) -> None:
        """A crash at boot fails the start at once with the reason and last lines; retries go on."""
        self.converge()
        settled = self.container.settled()
        (node,) = self.machine.nodes
        node.protocol.errReceived(b"SyntaxError: no\n    at line 1")
        node.exit(1)
        error = self.failureResultOf(settled, WorkerError).value
        self.assertIn("exited with status 1", error.message)
        self.assertIn("SyntaxError: no", error.log)
        self.assertIn("    at line 1", error.log)
        self.failureResultOf(self.container.settled(), WorkerError)
        self.clock.advance(0.2)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.successResultOf(self.container.settled())

    def test_worker_is_errored_after_max_restarts_and_still_retried(self) -> None:
        """After maxRestarts the worker is errored, and retried forever at the maximum delay."""
        self.converge(max_restarts=3)
        for _ in range(3):
            self.machine.nodes[-1].exit(1)
            self.clock.advance(1)
        self.assertEqual(self.states(), ["errored"])
        self.failureResultOf(self.available(), UnavailableError)
        for _ in range(3):
            before = len(self.machine.nodes)
            self.clock.advance(DELAY_MAX_SECONDS)
            self.assertEqual(len(self.machine.nodes), before + 1)
            self.machine.nodes[-1].exit(1)
            self.assertEqual(self.states(), ["errored"])

    def test_waiting_in_vain(self) -> None:
        """Requests wait for a starting app, but not for one that keeps failing to start."""
        self.converge(user="nobody-has-this-name")
        waiting = self.available()
        self.assertNoResult(waiting)
        self.clock.pump([0.1] * 10)
        refusal = self.failureResultOf(waiting, UnavailableError).value
        why = "could not be started: user: there is no user nobody-has-this-name"
        self.assertIn(f"app isn't running: its worker {why}", refusal.message)
        self.assertTrue(self.container.crashes.listed().deaths[0].reason.startswith(why))
        self.assertEqual(refusal.retry_seconds, 1)
        self.converge(user=None)
        self.container.retry()
        waiting = self.available()
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.successResultOf(waiting)

    def test_waiting_for_one_that_answers(self) -> None:
        """Requests do wait for an app that comes online each time before it crashes."""
        self.converge()
        for _ in range(FAILED_STARTS + 1):
            self.machine.nodes[-1].listen()
            self.machine.pump()
            self.machine.nodes[-1].exit(1)
            waiting = self.available()
            self.assertNoResult(waiting)
            self.clock.advance(2)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.successResultOf(waiting)

    def test_requests_do_not_wait_when_the_next_start_is_far_off(self) -> None:
        """Requests don't wait when the next start is far off or will never happen."""
        (node,) = self.start()
        self.converge(restart_delay=60_000)
        self.clock.advance(60)
        node.exit(1)
        refused = self.failureResultOf(self.available()).value
        self.assertEqual(refused.retry_seconds, 60)
        self.converge(autorestart=False)
        self.clock.advance(60)
        self.machine.nodes[-1].exit(1)
        refused = self.failureResultOf(self.available()).value
        self.assertEqual(refused.retry_seconds, 0)

    def test_exit_reason_is_shown_until_a_worker_is_online(self) -> None:
        """The last exit reason is shown until a worker is online, even while the next one boots."""
        self.converge()
        self.machine.nodes[-1].exit(3)
        said = []
        for _ in range(2):
            (worker,) = self.container.status().workers
            said.append((worker.state, worker.reason))
            self.clock.advance(1)
        self.assertEqual([state for state, _ in said], ["waiting-restart", "launching"])
        for _, reason in said:
            self.assertIn("exited with status 3", reason)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        (worker,) = self.container.status().workers
        self.assertEqual((worker.state, worker.reason), ("online", ""))

    def test_restart_delay_applies_even_to_a_long_running_worker(self) -> None:
        """With restartDelay, even a long-running worker is replaced only after the delay."""
        (node,) = self.start()
        self.converge(restart_delay=3000)
        self.clock.advance(60)
        node.exit(1)
        self.assertEqual(self.states(), ["waiting-restart"])
        self.clock.advance(2.9)
        self.assertEqual(len(self.machine.nodes), 1)
        self.clock.advance(0.1)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_worker_stays_down_without_autorestart(self) -> None:
        (node,) = self.start()
        self.converge(autorestart=False)
        node.exit(0)
        self.clock.advance(60)
        self.assertEqual((self.states(), len(self.machine.nodes)), (["stopped"], 1))
        self.failureResultOf(self.container.settled(), WorkerError)

    def test_explicit_start_reports_the_result_of_a_new_attempt(self) -> None:
        """An explicit start reports the result of a new attempt, not the previous failure."""
        self.converge()
        self.machine.nodes[-1].exit(3)
        self.assertEqual(self.states(), ["waiting-restart"])
        self.failureResultOf(self.container.settled(), WorkerError)
        self.container.retry()
        settled = self.container.settled()
        self.assertNoResult(settled)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.successResultOf(settled)
        self.assertEqual(len(self.machine.nodes), 2)
        self.clock.advance(60)
        self.container.retry()
        self.assertEqual(len(self.machine.nodes), 2)

    def test_retry_with_other_settings(self) -> None:
        """A start after a correction does not wait for an attempt with the old settings."""
        self.converge(listen_timeout=1000)
        self.machine.nodes[-1].exit(3)
        self.clock.advance(DELAY_MAX_SECONDS)
        self.converge(listen_timeout=60_000)
        self.container.retry()
        settled = self.container.settled()
        self.clock.advance(2)
        self.assertNoResult(settled)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.successResultOf(settled)
        self.assertEqual(len(self.machine.nodes), 3)

    def test_retry_left_stopped(self) -> None:
        """An explicit start retries a worker left stopped, and reports its new failure."""
        (node,) = self.start()
        self.converge(autorestart=False)
        node.exit(0)
        self.container.retry()
        settled = self.container.settled()
        self.machine.nodes[-1].exit(4)
        error = self.failureResultOf(settled, WorkerError).value
        self.assertIn("status 4", str(error))

    def test_scaled_beside_a_dead_one(self) -> None:
        """A command doesn't wait for a worker that is left stopped, or pauses for long."""
        for settings in ({"autorestart": False}, {"autorestart": True, "restart_delay": 3_600_000}):
            self.converge(running=False, **settings)
            self.converge(running=True, instances=1)
            node = self.machine.nodes[-1]
            node.listen()
            self.machine.pump()
            node.exit(1)
            self.converge(instances=2)
            error = self.failureResultOf(self.container.settled(), WorkerError).value
            self.assertIn("exited with status 1", error.message)

    def test_stop_while_waiting(self) -> None:
        """Stopping the app cancels the pending restart."""
        self.converge()
        self.machine.nodes[-1].exit(1)
        self.converge(running=False)
        self.clock.advance(60)
        self.assertEqual(len(self.machine.nodes), 1)

    def test_missing_cwd_fails_the_start_with_advice(self) -> None:
        """A missing cwd fails the start with an error that says what to do."""
        self.converge(cwd="/nowhere")
        error = self.failureResultOf(self.container.settled(), WorkerError).value
        self.assertIn("/nowhere: No such file or directory", str(error))
        self.assertIn("ood config", str(error))


class WaitingTests(ContainerTestCase):
    """Requests that wait for a worker."""

    def test_request_waits_until_a_worker_is_online(self) -> None:
        self.converge()
        available = self.available()
        self.assertNoResult(available)
        self.machine.nodes[0].listen()
        self.machine.pump()
        self.successResultOf(available)

    def test_waiting_request_times_out_or_is_cancelled(self) -> None:
        """A waiting request times out, and can be cancelled before that."""
        self.converge()
        late, gone = (
            self.available(),
            self.available(),
        )
        gone.addErrback(lambda _: None)
        gone.cancel()
        self.clock.advance(AVAILABLE_SECONDS)
        self.failureResultOf(late, UnavailableError)

    def test_requests_do_not_wait_for_a_stopped_app(self) -> None:
        self.converge(running=False)
        self.failureResultOf(self.available(), UnavailableError)


class RefusalTests(ContainerTestCase):
    """Connections that the service hands to workers over Node's cluster channel."""

    def give(self) -> socket.socket:
        """Hand a connection to the workers; return the client's end."""
        ours, theirs = socket.socketpair()
        self.addCleanup(ours.close)
        self.assertTrue(self.container.pool.sockets[0].give(theirs))
        self.sent = theirs
        return ours

    def refuse(self, node: Node) -> int:
        """Refuse all connections handed to ``node``; return their number."""
        messages = node.hear()
        for message in messages:
            node.say({"cmd": "NODE_CLUSTER", "ack": message["seq"], "accepted": False})
        node.heard.clear()
        self.machine.pump()
        return len(messages)

    def test_refused_connection_goes_to_another_worker(self) -> None:
        """A refused connection goes to another worker, and is closed if all keep refusing it."""
        first, second = self.start(2)
        self.give()
        for node in (first, second, first, second, first, second):
            self.assertEqual(self.refuse(node), 1)
        self.assertEqual(self.sent.fileno(), -1)

    def test_connection_is_closed_if_its_worker_dies_before_the_ack(self) -> None:
        first, second = self.start(2)
        self.give()
        first.exit(None, 9)
        self.machine.pump()
        self.assertEqual((self.sent.fileno(), second.hear()), (-1, []))
