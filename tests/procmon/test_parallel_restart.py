"""Rolling restarts of many workers: the first is on probation, the rest start in parallel."""

from __future__ import annotations

from typing import Any

import msgspec
from twisted.internet.defer import Deferred, succeed

from ood.errors import WorkerError
from ood.procmon.rolling.proven_settings import FIRST_PROBATION_SECONDS
from ood.procmon.rolling.restart import DRAIN_RESERVE_SECONDS
from ood.system.machine import WORKER_BYTES_MIN
from ood.system.machine import FreeResources as Room
from tests.procmon.machine import Node
from tests.procmon.test_rolling import RollTestCase

MANY = 5


class TogetherTestCase(RollTestCase):
    """An app with more workers than processors."""

    def setUp(self) -> None:
        super().setUp()
        self.old = self.start(MANY)

    def roll(self, **changes: Any) -> Deferred[None]:
        """Begin a restart and get the first new worker through its probation."""
        done = self.node_app.rolling_restart(
            msgspec.structs.replace(self.app, **(changes or {"env": NEW}))
        )
        self.answer(self.machine.nodes[-1])
        self.clock.advance(FIRST_PROBATION_SECONDS)
        return done

    def answer(self, *nodes: Node) -> None:
        """Make ``nodes`` listen."""
        for node in nodes:
            node.listen()
        self.machine.pump()

    def fresh(self) -> list[Node]:
        """Return the processes spawned after the initial workers."""
        return self.machine.nodes[MANY:]

    def runs(self) -> str:
        """Return one character per slot: "o" for an old worker, "n" for a new one, "-" for none."""
        slots = self.container.slots.values()
        workers = [slot.worker for slot in slots]
        return "".join(one.settings.env.get("R", "o") if one else "-" for one in workers)

    def finish(self) -> None:
        """Let all leaving workers exit and all starting workers listen."""
        for _ in range(MANY * 2):
            leaving = {one.pid for one in self.container.launcher.leaving}
            for node in self.machine.nodes:
                if node.pid in leaving and node.channel.fileno() >= 0:
                    node.exit()
                elif node.channel.fileno() >= 0 and not node.seq:
                    self.answer(node)
            self.clock.advance(1)


NEW = {"R": "n"}


class ConnectionShortageTests(TogetherTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.context.connection_shortage = lambda _: succeed("the database is nearly full")

    def test_each_old_worker_exits_before_its_replacement_serves(self) -> None:
        done = self.roll()
        self.assertEqual((self.runs(), len(self.fresh())), ("-oooo", 1))
        self.old[0].exit()
        self.clock.advance(1)
        self.assertEqual((self.runs(), len(self.fresh())), ("noooo", 2))
        self.finish()
        self.finish()
        self.successResultOf(done)
        self.assertEqual(self.runs(), "nnnnn")

    def test_release_that_cannot_start_stops_no_old_worker(self) -> None:
        done = self.node_app.rolling_restart()
        self.fresh()[0].exit(1)
        self.clock.advance(1)
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.runs(), "ooooo")


class TogetherTests(TogetherTestCase):
    """How many workers start at once, and when they begin to serve."""

    def test_a_start_for_each_processor(self) -> None:
        """No other worker starts during the first one's probation; then one per core at a time."""
        done = self.node_app.rolling_restart()
        self.answer(self.machine.nodes[-1])
        self.clock.advance(FIRST_PROBATION_SECONDS - 0.1)
        self.assertEqual(len(self.fresh()), 1)
        self.clock.advance(0.1)
        self.assertEqual(len(self.fresh()), 3)
        self.answer(self.fresh()[1])
        self.assertEqual(len(self.fresh()), 4)
        self.answer(*self.fresh()[2:])
        self.answer(self.fresh()[-1])
        self.assertEqual(len(self.fresh()), MANY)
        self.assertEqual(len(self.container.launcher.leaving), 1)
        self.clock.advance(1)
        self.assertEqual(len(self.container.launcher.leaving), MANY)
        self.assertEqual(self.states(), ["online"] * MANY)
        self.assertNoResult(done)
        self.finish()
        self.successResultOf(done)
        self.assertEqual(len(self.fresh()), MANY)

    def test_free_memory_limits_the_extra_workers(self) -> None:
        """Free memory limits the extra workers; an old one counts until it exits, or for 5 s."""
        self.room = Room(cores=8, free_bytes=4 * WORKER_BYTES_MIN)
        done = self.roll()
        self.assertEqual(len(self.fresh()), 2, "the old one still takes its place")
        self.old[0].exit()
        self.clock.advance(0)
        self.assertEqual(len(self.fresh()), 3)
        self.answer(*self.fresh()[1:])
        self.clock.advance(1)
        self.assertEqual(len(self.fresh()), 3, "two have come, two are about to go")
        self.clock.advance(DRAIN_RESERVE_SECONDS)
        self.assertEqual(len(self.fresh()), 5)
        self.finish()
        self.successResultOf(done)

    def test_one_extra_worker_is_allowed_even_without_free_memory(self) -> None:
        self.room = Room(cores=8, free_bytes=0)
        done = self.roll()
        self.assertEqual(len(self.fresh()), 1)
        self.old[0].exit()
        self.clock.advance(1)
        self.assertEqual(len(self.fresh()), 2)
        self.finish()
        self.successResultOf(done)
        self.assertEqual(self.runs(), "n" * MANY)

    def test_rollback_to_settings_that_ran_well_skips_probation(self) -> None:
        done = self.roll()
        self.finish()
        self.successResultOf(done)
        count = len(self.machine.nodes)
        back = self.node_app.rolling_restart(self.app)
        self.assertEqual(len(self.machine.nodes), count + 2)
        for _ in range(MANY):
            self.answer(*[one for one in self.machine.nodes[count:] if not one.seq])
        self.assertEqual(self.runs(), "o" * MANY)
        self.finish()
        self.successResultOf(back)

    def test_scaled_and_stopped(self) -> None:
        """A new worker whose slot is gone is stopped; stopping the app fails the restart."""
        done = self.roll()
        self.converge(instances=2)
        self.answer(*self.fresh()[1:])
        self.answer(*self.fresh()[3:])
        self.clock.advance(1)
        self.assertEqual(self.runs(), "nn")
        self.finish()
        self.successResultOf(done)
        self.converge(instances=MANY)
        self.finish()
        again = self.roll(env={"R": "m"})
        self.converge(running=False)
        self.assertIn("the app was stopped", str(self.failureResultOf(again, WorkerError).value))
        self.assertEqual(self.node_app.rolling.pending, [])


class FailureTests(TogetherTestCase):
    """Failures in the middle of a restart."""

    def test_failed_workers_get_one_more_try_before_the_rollback(self) -> None:
        """Failed workers get one more try, alone; if that fails, all workers are rolled back."""
        done = self.roll()
        self.answer(self.fresh()[1])
        for node in self.fresh()[2:]:
            node.protocol.errReceived(b"no more than two\n")
            node.exit(1)
        self.clock.advance(1)
        self.assertEqual(self.runs(), "nnooo")
        self.assertNoResult(done)
        self.old[0].exit()
        self.old[1].exit()
        self.clock.advance(1)
        self.machine.nodes[-1].protocol.errReceived(b"no more than two\n")
        self.machine.nodes[-1].exit(1)
        self.finish()
        error = self.failureResultOf(done, WorkerError).value
        self.assertEqual(error.log, ("no more than two",))
        self.assertEqual((self.runs(), self.states()), ("o" * MANY, ["online"] * MANY))
        self.assertEqual(self.container.settings, self.app)

    def test_died_of_the_others(self) -> None:
        """A worker that fails to start alongside others is retried after them."""
        done = self.roll()
        self.fresh()[2].exit(1)
        self.answer(self.fresh()[1])
        self.finish()
        self.successResultOf(done)
        self.assertEqual((self.runs(), self.states()), ("n" * MANY, ["online"] * MANY))
        self.assertIn("continuing with one worker at a time", self.logs.texts)

    def test_dies_of_a_request(self) -> None:
        """If the first new worker dies while serving, no other serves and it is rolled back."""
        done = self.roll()
        self.answer(*self.fresh()[1:])
        self.fresh()[0].exit(1)
        self.clock.advance(1)
        self.assertNotIn("n", self.runs()[1:])
        self.finish()
        error = self.failureResultOf(done, WorkerError).value
        self.assertIn("the new worker 0 exited with status 1 soon after", error.message)
        self.assertEqual((self.runs(), self.states()), ("o" * MANY, ["online"] * MANY))

    def test_as_bad_as_before(self) -> None:
        """If the old workers were crashing too, a new worker's crash doesn't fail the restart."""
        self.clock.advance(10)
        self.old[4].exit(1)
        self.answer(self.machine.nodes[-1])
        self.old.append(self.machine.nodes[-1])
        done = self.roll()
        self.machine.nodes[MANY + 1].exit(1)
        self.finish()
        self.successResultOf(done)
        self.assertEqual(self.runs(), "n" * MANY)

    def test_a_spare_takes_its_place(self) -> None:
        """A new worker's death fails the restart even if an old spare takes over at once."""
        self.converge(spare=1)
        self.answer(self.machine.nodes[-1])
        spare = self.container.spare.worker
        done = self.node_app.rolling_restart()
        first = self.machine.nodes[-1]
        self.answer(first)
        self.clock.advance(FIRST_PROBATION_SECONDS)
        first.exit(1)
        self.assertIs(self.container.slots[0].worker, spare)
        self.finish()
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.states(), ["online"] * MANY)

    def test_workers_that_cannot_overlap_are_never_stopped_together(self) -> None:
        self.converge(overlap=False)
        done = self.node_app.rolling_restart(msgspec.structs.replace(self.app, env=NEW))
        for number in range(MANY):
            self.assertEqual(self.states().count("online"), MANY - 1)
            self.old[number].exit()
            self.clock.advance(1)
            self.answer(self.machine.nodes[-1])
            self.clock.advance(FIRST_PROBATION_SECONDS)
        self.successResultOf(done)
        self.assertEqual(self.runs(), "n" * MANY)
