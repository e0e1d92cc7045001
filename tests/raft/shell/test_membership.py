"""Removed members, learners, preferred leaders, and refused changes."""

from __future__ import annotations

from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectingCancelledError
from twisted.trial.unittest import SynchronousTestCase

from ood.raft import Node, Options, Settings
from ood.raft.errors import ChangeError, ReadTimeoutError
from ood.raft.events import Removed
from ood.raft.memory import MemoryTransport
from ood.testing.raft_cluster import ListMachine, MemoryCluster


class ClusterCase(SynchronousTestCase):
    """Starts a cluster of a, b and c."""

    settings: Settings | None = None

    def setUp(self) -> None:
        self.cluster = MemoryCluster(self.settings)
        self.addCleanup(self.cluster.stop)
        self.nodes = {node.id: node for node in self.cluster.start("a", "b", "c")}

    def leader(self) -> Node:
        self.cluster.until(lambda: self.cluster.leader() is not None)
        leader = self.cluster.leader()
        assert leader is not None
        return leader

    def follower(self) -> Node:
        leader = self.leader()
        return next(node for node in self.nodes.values() if node is not leader)


class RemovedTests(ClusterCase):
    def test_removed_member_is_notified_once_and_disconnected(self) -> None:
        """A removed member is notified once, and all its connections are closed."""
        gone = self.follower()
        seen: list[object] = []
        gone.subscribe(lambda event: seen.append(event) if isinstance(event, Removed) else None)
        self.cluster.result(self.leader().leave(gone.id))
        self.cluster.until(lambda: seen)
        self.cluster.pass_time(5)
        self.assertEqual(seen, [Removed()])
        self.assertEqual(gone.links.connected(), {})
        for node in self.nodes.values():
            if node is not gone:
                self.assertNotIn(gone.id, node.links.connected())

    def test_member_removed_while_down_is_notified_when_it_returns(self) -> None:
        gone, leader = self.follower(), self.leader()
        self.cluster.result(gone.stop())
        self.cluster.result(leader.leave(gone.id))
        seen: list[object] = []
        back = self.cluster.node(gone.id, peers={id: id for id in self.nodes if id != gone.id})
        back.subscribe(lambda event: seen.append(event) if isinstance(event, Removed) else None)
        self.cluster.result(back.start())
        self.cluster.until(lambda: seen)

    def test_member_that_the_majority_depends_on_cannot_be_removed(self) -> None:
        """A member that the majority depends on can't be removed; a down member can."""
        leader = self.leader()
        down, up = (node for node in self.nodes.values() if node is not leader)
        self.cluster.result(down.stop())
        self.cluster.until(lambda: not leader.links.connected()[down.id])
        refused = self.failureResultOf(leader.leave(up.id), ChangeError)
        self.assertIn(f"no connection to {down.id}", refused.value.message)
        self.cluster.result(leader.leave(down.id))
        self.cluster.result(leader.leave(up.id))

    def test_newcomer_is_not_removed(self) -> None:
        """A node that is about to join isn't mistaken for a removed member."""
        seen: list[object] = []
        follower, new = self.follower(), self.cluster.node("d", bootstrap=False)
        new.subscribe(lambda event: seen.append(event) if isinstance(event, Removed) else None)
        self.cluster.result(new.start())
        self.cluster.result(follower.join("d"))
        self.cluster.pass_time(1)
        self.assertEqual(seen, [])


class LearnerTests(ClusterCase):
    def test_read_only_member(self) -> None:
        """A learner has all data and serves reads, but never becomes a voter."""
        follower = self.follower()
        self.cluster.result(self.cluster.node("d", bootstrap=False).start())
        self.cluster.result(follower.join("d", voter=False))
        self.cluster.result(self.leader().command(b"x"))
        new = self.cluster.nodes["d"]
        self.cluster.result(new.read())
        self.assertEqual(new.machine.commands, [b"x"])  # type: ignore[attr-defined]
        self.cluster.pass_time(5)
        self.assertEqual(self.leader().driver.committed_configuration.voters, set("abc"))

    def test_joining_a_learner_again_as_a_voter_promotes_it(self) -> None:
        leader = self.leader()
        self.cluster.result(self.cluster.node("d", bootstrap=False).start())
        self.cluster.result(leader.join("d", voter=False))
        self.cluster.result(self.leader().join("d"))
        self.assertIn("d", self.leader().driver.committed_configuration.voters)


class PreferredTests(ClusterCase):
    settings = Settings(core=Options(preferred_leader="b"))

    def test_preferred_leader_takes_over_again_after_it_was_cut_off(self) -> None:
        self.cluster.until(lambda: self.leader().id == "b")
        self.cluster.isolate("b")
        others = [self.nodes["a"], self.nodes["c"]]
        self.cluster.until(lambda: any(node.driver.leading for node in others))
        self.cluster.result(self.nodes["a"].command(b"x"))
        self.cluster.heal()
        self.cluster.until(lambda: self.leader().id == "b")
        self.assertEqual(self.cluster.result(self.nodes["c"].command(b"y")), 2)


class RefusalTests(ClusterCase):
    def test_by_type_through_a_follower(self) -> None:
        """Followers raise the leader's error with the same type."""
        follower = self.follower()
        self.cluster.result(self.cluster.node("other").start())
        self.cluster.until(lambda: self.cluster.nodes["other"].driver.leading)
        with self.assertRaises(ChangeError) as caught:
            self.cluster.result(follower.join("other"))
        self.assertIn("holds a log of its own", str(caught.exception))
        self.cluster.result(self.cluster.nodes.pop("other").stop())

    def test_read_without_a_majority(self) -> None:
        """An unconfirmed read fails with ReadTimeoutError."""
        leader = self.leader()
        self.cluster.isolate(leader.id)
        with self.assertRaises(ReadTimeoutError):
            self.cluster.result(leader.read(timeout=0.3))

    def test_session_without_a_number(self) -> None:
        """A session's command needs an explicit sequence, since 0 would only open the session."""
        with self.assertRaises(ValueError):
            self.leader().command(b"x", "session")


class RepeatingTransport(MemoryTransport):
    def connect(self, options: Any) -> Any:
        return super().connect(options).addCallback(self._repeating)

    def _repeating(self, connection: Any) -> Any:
        invoke = connection.invoke

        def twice(type: str, arguments: bytes, callback: Any = None) -> Deferred[bytes]:
            if type == "command":
                invoke(type, arguments).addErrback(lambda _: None)
            return invoke(type, arguments, callback)

        connection.invoke = twice
        return connection


class RepetitionTests(SynchronousTestCase):
    """Transports may deliver a call more than once."""

    def test_forwarded_command_without_a_session_is_applied_once(self) -> None:
        cluster = MemoryCluster()
        self.addCleanup(cluster.stop)
        for id in "abc":
            transport = RepeatingTransport(cluster.clock, cluster.network)
            peers = {peer: peer for peer in "abc" if peer != id}
            cluster.nodes[id] = Node(
                id,
                "test",
                transport,
                clock=cluster.clock,
                random=Random(id),
                machine=ListMachine(),
                peers=peers,
            )
            cluster.result(cluster.nodes[id].start())
        cluster.until(lambda: cluster.leader() is not None)
        answers = [cluster.result(node.command(b"x")) for node in cluster.nodes.values()]
        self.assertEqual(answers, [1, 2, 3])


class StubbornTransport:
    """Never connects; cancelling raises an error of its own, as with Twisted's endpoints."""

    def __init__(self) -> None:
        self.asked = 0

    def connect(self, _: Any) -> Deferred[Any]:
        self.asked += 1
        return Deferred(lambda this: this.errback(ConnectingCancelledError("there")))

    def listen(self, options: Any, _: Any) -> Any:
        return options


class PlainTransportTests(SynchronousTestCase):
    def test_stop_while_connecting(self) -> None:
        """A node can be stopped while connecting, even if its transport has no ``stop``."""
        cluster = MemoryCluster()
        transport = StubbornTransport()
        node = Node(
            "a",
            "test",
            transport,  # type: ignore[arg-type]
            clock=cluster.clock,
            peers={"b": "b"},
            machine=ListMachine(),
        )
        cluster.result(node.start())
        cluster.pass_time(0.2)
        self.assertIsNone(cluster.result(node.stop(), 1))
        self.assertEqual(transport.asked, 1)
        self.assertEqual(cluster.clock.getDelayedCalls(), [])
