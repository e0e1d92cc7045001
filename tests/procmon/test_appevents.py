"""Events published for workers, on an in-memory machine."""

from __future__ import annotations

from typing import Any

from ood.errors import WorkerError
from ood.events.bus import Event
from tests.procmon.test_rolling import RollTestCase


class TellingTests(RollTestCase):
    """Each occurrence is published once."""

    def setUp(self) -> None:
        super().setUp()
        self.published: list[Event] = []
        self.addCleanup(self.context.events.subscribe(self.published.append))

    def data(self, kind: str, *keys: str) -> list[tuple[Any, ...]]:
        events = [event for event in self.published if event.kind == kind]
        self.assertLessEqual({event.app for event in events}, {"app"})
        return [tuple(event.data[key] for key in keys) for event in events]

    def test_state_changes_are_published_in_order(self) -> None:
        """A worker's state changes are published in order, with its pid."""
        (node,) = self.start()
        self.converge(running=False)
        node.exit()
        self.clock.advance(1)
        states = [state for (state,) in self.data("worker", "state")]
        self.assertEqual(states, ["launching", "online", "draining", "stopping", "stopped"])
        self.assertEqual({pid for (pid,) in self.data("worker", "pid")}, {node.pid})
        self.assertEqual(self.data("death"), [])

    def test_death_event_has_exit_status_and_uptime(self) -> None:
        """A death event has the exit status or signal, and the uptime."""
        (node,) = self.start()
        self.clock.advance(2.5)
        node.exit(None, 9)
        keys = ("instance", "pid", "code", "signal", "uptimeMs", "reason")
        expected = [(0, node.pid, None, "SIGKILL", 2500, "was killed by SIGKILL")]
        self.assertEqual(self.data("death", *keys), expected)
        self.machine.nodes[-1].exit(3)
        self.assertEqual(self.data("death", "code", "signal")[-1], (3, None))

    def test_errored_and_recovered(self) -> None:
        """ "errored" and "recovered" are published once per app, not per worker."""
        self.converge(instances=2, max_restarts=2)
        for _ in range(3):
            for node in self.machine.nodes[-2:]:
                node.exit(1)
            self.clock.advance(60)
        self.assertEqual(self.data("errored", "reason"), [("exited with status 1",)])
        self.assertEqual(self.data("recovered"), [])
        for node in self.machine.nodes[-2:]:
            self.assertEqual(self.data("recovered"), [])
            node.listen()
            self.machine.pump()
        self.assertEqual(self.data("recovered"), [()])
        self.assertIn((None, "errored"), self.data("worker", "pid", "state"))

    def test_stopped_is_not_recovered(self) -> None:
        """Stopping an errored app doesn't publish "recovered"."""
        self.converge(max_restarts=1)
        self.machine.nodes[-1].exit(1)
        self.converge(running=False)
        self.clock.advance(60)
        self.assertEqual((len(self.data("errored")), self.data("recovered")), (1, []))

    def test_restart_publishes_its_beginning_progress_and_end(self) -> None:
        """A restart publishes "begun", "progress", and then "ended" or "failed"."""
        old = self.start(2)
        done = self.node_app.rolling_restart()
        for number in range(2):
            self.listen()
            old[number].exit()
            self.clock.advance(2)
        self.successResultOf(done)
        told = [
            ("begun", 0, 2, "starting worker 0"),
            ("progress", 0, 2, "watching worker 0 for up to 3 s"),
            ("progress", 1, 2, "starting worker 1"),
            ("progress", 1, 2, "watching worker 1 for up to 1 s"),
            ("progress", 2, 2, "waiting for old workers to finish"),
            ("ended", 2, 2, ""),
        ]
        self.assertEqual(self.data("restart", "phase", "done", "workers", "doing"), told)
        self.published.clear()
        done = self.node_app.rolling_restart()
        self.machine.nodes[-1].exit(1)
        reason = self.failureResultOf(done, WorkerError).value.message
        told = [("begun", ""), ("failed", reason)]
        self.assertEqual(self.data("restart", "phase", "reason"), told)
