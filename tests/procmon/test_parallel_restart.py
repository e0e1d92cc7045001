"""Rolling restarts of many workers: the first is watched, the others follow together; in memory."""

from __future__ import annotations

from typing import Any

import msgspec
from twisted.internet.defer import Deferred

from ood.errors import WorkerError
from ood.procmon.rolling.restart import DRAIN_RESERVE_SECONDS
from ood.procmon.rolling.trust import FIRST_PROBATION_SECONDS
from ood.procmon.system.machine import WORKER_BYTES_MIN
from ood.procmon.system.machine import Machine as Room
from tests.procmon.machine import Node
from tests.procmon.test_rolling import RollTestCase

MANY = 5


class TogetherTestCase(RollTestCase):
    """An app with more workers than processors."""

    def setUp(self) -> None:
        super().setUp()
        self.old = self.start(MANY)

    def roll(self, **changes: Any) -> Deferred[None]:
        """Begin a restart; the first new worker stays up, and serves."""
        done = self.node_app.roll(msgspec.structs.replace(self.app, **(changes or {"env": NEW})))
        self.answer(self.machine.nodes[-1])
        self.clock.advance(FIRST_PROBATION_SECONDS)
        return done

    def answer(self, *nodes: Node) -> None:
        """New processes listen."""
        for node in nodes:
            node.listen()
        self.machine.pump()

    def fresh(self) -> list[Node]:
        """Return the processes since the app was started."""
        return self.machine.nodes[MANY:]

    def runs(self) -> str:
        """Return for each place whether an old or a new worker serves there."""
        slots = self.container.slots.values()
        workers = [slot.worker for slot in slots]
        return "".join(one.settings.env.get("R", "o") if one else "-" for one in workers)

    def finish(self) -> None:
        """All processes that are to end do so, and all others answer."""
        for _ in range(MANY * 2):
            leaving = {one.pid for one in self.container.launcher.leaving}
            for node in self.machine.nodes:
                if node.pid in leaving and node.channel.fileno() >= 0:
                    node.exit()
                elif node.channel.fileno() >= 0 and not node.seq:
                    self.answer(node)
            self.clock.advance(1)


NEW = {"R": "n"}


class TogetherTests(TogetherTestCase):
    """How many start at once, and when they serve."""

    def test_a_start_for_each_processor(self) -> None:
        """While the first is watched nobody else starts; then two do, others as these answer."""
        done = self.node_app.roll()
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

    def test_little_memory(self) -> None:
        """Never more than there is memory for; an old one counts until it is gone, or for 5 s."""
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

    def test_no_memory(self) -> None:
        """There is always room for one."""
        self.room = Room(cores=8, free_bytes=0)
        done = self.roll()
        self.assertEqual(len(self.fresh()), 1)
        self.old[0].exit()
        self.clock.advance(1)
        self.assertEqual(len(self.fresh()), 2)
        self.finish()
        self.successResultOf(done)
        self.assertEqual(self.runs(), "n" * MANY)

    def test_way_back(self) -> None:
        """What ran well before needs no trial: all are replaced at once."""
        done = self.roll()
        self.finish()
        self.successResultOf(done)
        count = len(self.machine.nodes)
        back = self.node_app.roll(self.app)
        self.assertEqual(len(self.machine.nodes), count + 2)
        for _ in range(MANY):
            self.answer(*[one for one in self.machine.nodes[count:] if not one.seq])
        self.assertEqual(self.runs(), "o" * MANY)
        self.finish()
        self.successResultOf(back)

    def test_scaled_and_stopped(self) -> None:
        """Who has no place any more when it answers goes; and the end of the app ends it all."""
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
    """Half-way something goes wrong."""

    def test_two_die(self) -> None:
        """They are tried once more, alone; then all run what they ran before."""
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
        """One that can't start while others do gets its turn after them."""
        done = self.roll()
        self.fresh()[2].exit(1)
        self.answer(self.fresh()[1])
        self.finish()
        self.successResultOf(done)
        self.assertEqual((self.runs(), self.states()), ("n" * MANY, ["online"] * MANY))
        self.assertIn("going on with one worker at a time", self.logs.texts)

    def test_dies_of_a_request(self) -> None:
        """If the first dies while it serves, no other one gets to serve, and it is put back."""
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
        """Where workers kept dying of requests, one more that does so doesn't end the restart."""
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
        """That a spare with the files of before serves at once does not hide the death."""
        self.converge(spare=1)
        self.answer(self.machine.nodes[-1])
        spare = self.container.spare.worker
        done = self.node_app.roll()
        first = self.machine.nodes[-1]
        self.answer(first)
        self.clock.advance(FIRST_PROBATION_SECONDS)
        first.exit(1)
        self.assertIs(self.container.slots[0].worker, spare)
        self.finish()
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.states(), ["online"] * MANY)

    def test_in_turn(self) -> None:
        """Workers that can't overlap are never stopped together."""
        self.converge(overlap=False)
        done = self.node_app.roll(msgspec.structs.replace(self.app, env=NEW))
        for number in range(MANY):
            self.assertEqual(self.states().count("online"), MANY - 1)
            self.old[number].exit()
            self.clock.advance(1)
            self.answer(self.machine.nodes[-1])
            self.clock.advance(FIRST_PROBATION_SECONDS)
        self.successResultOf(done)
        self.assertEqual(self.runs(), "n" * MANY)
