"""The hot spare, on an in-memory machine."""

from __future__ import annotations

from ood.procmon.workers.slot import SPARE_REFILL_SECONDS, SPARE_RETRY_SECONDS
from tests.procmon.machine import ContainerTestCase, Node


class SpareTests(ContainerTestCase):
    """An app with ``spare: 1``."""

    def begin(self) -> tuple[Node, Node]:
        """Start a worker and its spare; return both."""
        (first,) = self.start()
        self.clock.advance(60)
        self.converge(spare=1)
        return first, self.listen()

    def listen(self) -> Node:
        node = self.machine.nodes[-1]
        node.listen()
        self.machine.pump()
        return node

    def test_spare_starts_after_the_workers_and_gets_no_requests(self) -> None:
        """The spare starts once the workers are online, and gets no requests."""
        self.begin()
        self.assertEqual(len(self.machine.nodes), 2)
        self.assertEqual(self.machine.nodes[1].env["NODE_APP_INSTANCE"], "1")
        self.assertEqual(len(self.container.pool.accepting), 1)
        self.assertTrue(self.container.is_online)

    def test_spare_takes_over_at_once_after_a_crash(self) -> None:
        """After a crash the spare serves in the same reactor turn, and a new spare is started."""
        first, second = self.begin()
        spare = self.container.spare.worker
        first.exit(None, 9)
        self.assertEqual(self.states(), ["online"])
        self.assertIs(self.container.slots[0].worker, spare)
        self.assertEqual(len(self.container.pool.accepting), 1)
        self.assertEqual(len(self.machine.nodes), 2, "first those who wait are answered")
        self.clock.advance(SPARE_REFILL_SECONDS)
        self.assertEqual(len(self.machine.nodes), 3)
        self.assertEqual(self.machine.nodes[2].env["NODE_APP_INSTANCE"], "2")
        self.listen()
        self.clock.advance(60)
        second.exit(1)
        self.assertEqual(self.states(), ["online"])

    def numbers(self) -> list[str]:
        """Return the NODE_APP_INSTANCE of each worker that isn't being stopped."""
        pids = {worker.pid for worker in self.container.workers if worker.owner is not None}
        return [node.env["NODE_APP_INSTANCE"] for node in self.machine.nodes if node.pid in pids]

    def test_scaled_after_takeover(self) -> None:
        """A new worker doesn't get the number that a former spare still has."""
        first, _ = self.begin()
        first.exit(None, 9)
        self.converge(instances=3)
        self.assertEqual(self.numbers(), ["1", "3", "2"])

    def test_scaled_while_starting(self) -> None:
        """A spare that is still starting gives up its number to a new worker."""
        self.start()
        self.converge(spare=1)
        self.converge(instances=2)
        self.assertEqual(self.numbers(), ["0", "1"])

    def test_death_of_the_spare_does_not_affect_the_workers(self) -> None:
        """A spare's death doesn't affect the workers, and it is restarted after a delay."""
        _, spare = self.begin()
        spare.exit(1)
        self.assertEqual(self.states(), ["online"])
        self.clock.advance(SPARE_RETRY_SECONDS - 1)
        self.assertEqual(len(self.machine.nodes), 2)
        self.clock.advance(1)
        self.assertEqual(len(self.machine.nodes), 3)

    def test_renewed_by_a_restart(self) -> None:
        """A restart replaces the spare too, because it has loaded the old files."""
        first, spare = self.begin()
        done = self.node_app.rolling_restart()
        self.listen()
        self.clock.advance(3)
        first.exit()
        self.clock.pump([1] * 8)
        self.successResultOf(done)
        spare.exit()
        self.clock.pump([1] * 8)
        self.assertEqual(len(self.machine.nodes), 4)
        self.assertIsNotNone(self.container.spare.worker)

    def test_setting_spare_to_0_stops_it(self) -> None:
        self.begin()
        self.converge(spare=0)
        self.assertIsNone(self.container.spare.worker)
        self.assertEqual(len(self.container.launcher.leaving), 1)
