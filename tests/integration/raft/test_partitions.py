"""Network partitions, with client histories checked for linearizability."""

from __future__ import annotations

from contextlib import ExitStack

from twisted.trial.unittest import SkipTest

from tests.integration.raft.clients import Recorder, sleep
from tests.integration.raft.cluster import Processes
from tests.integration.raft.namespaces import Network, why_not
from tests.integration.raft.test_processes import RECOVERY_SECONDS, ProcessCase, leader_of


class PartitionTests(ProcessCase):
    """Each member in a network namespace of its own."""

    def setUp(self) -> None:
        reason = why_not()
        if reason:
            raise SkipTest(reason)
        self.network = Network("abc")
        self.addCleanup(self.network.down)
        self.network.up()
        self.processes: Processes = self.cluster(
            3, hosts=self.network.hosts, prefix=self.network.prefixes
        )
        self.processes.start()
        # Only now: ports are reserved in the host's namespace.
        stack = ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(self.network.as_client())

    async def goes_on(self, recorder: Recorder) -> None:
        await recorder.until_more(30, RECOVERY_SECONDS)

    async def test_isolating_the_leader_loses_nothing(self) -> None:
        """The leader is isolated twice; the others continue and nothing is lost."""
        recorder = await self.working(self.processes)
        for _ in range(2):
            leader = await leader_of(self.processes.addresses)
            self.network.unplug(leader)
            await self.goes_on(recorder)
            self.network.plug(leader)
            await self.goes_on(recorder)
        await self.judge(recorder)

    async def test_cluster_survives_a_partial_partition(self) -> None:
        """Two members can't reach each other, the third reaches both (Cloudflare 2020)."""
        recorder = await self.working(self.processes)
        leader = await leader_of(self.processes.addresses)
        other = next(name for name in "abc" if name != leader)
        for source, target in ((leader, other), (other, leader)):
            self.network.lose(source, target)
        await self.goes_on(recorder)
        await self.goes_on(recorder)
        for source, target in ((leader, other), (other, leader)):
            self.network.carry(source, target)
        await self.goes_on(recorder)
        await self.judge(recorder)

    async def test_cluster_survives_a_leader_that_can_only_receive(self) -> None:
        """The leader's outgoing messages are lost while it still receives the others'."""
        recorder = await self.working(self.processes)
        leader = await leader_of(self.processes.addresses)
        others = [name for name in "abc" if name != leader]
        for other in others:
            self.network.lose(leader, other)
        await self.goes_on(recorder)
        for other in others:
            self.network.carry(leader, other)
        await self.goes_on(recorder)
        await self.judge(recorder)

    async def test_cut_off_from_members(self) -> None:
        """An old leader that only clients can reach must not serve stale values."""
        recorder = await self.working(self.processes)
        for _ in range(2):
            leader = await leader_of(self.processes.addresses)
            pairs = [
                pair
                for other in "abc"
                if other != leader
                for pair in ((leader, other), (other, leader))
            ]
            for source, target in pairs:
                self.network.lose(source, target)
            await self.goes_on(recorder)
            for source, target in pairs:
                self.network.carry(source, target)
            await self.goes_on(recorder)
        await self.judge(recorder)

    async def test_nothing_is_acknowledged_without_a_majority(self) -> None:
        """Nothing is acknowledged while all members are disconnected; they recover afterwards."""
        recorder = await self.working(self.processes)
        for name in "abc":
            self.network.unplug(name)
        before = recorder.done
        await sleep(2)
        self.assertLessEqual(recorder.done - before, 4)  # answers already in flight
        for name in "abc":
            self.network.plug(name)
        await self.goes_on(recorder)
        await self.judge(recorder)
