""":class:`RaftClient` against a cluster in memory."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.raft.client import RaftClient
from ood.raft.core.sessions import SESSIONS
from ood.raft.errors import CommandError, HandshakeError, OutcomeUnknownError, RemoteError
from ood.raft.memory import MemoryTransport
from ood.testing.raft_cluster import MemoryCluster


def silence(*_: Any) -> None:
    """Ignore a call."""


class ClientTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = MemoryCluster()
        self.addCleanup(self.cluster.stop)
        self.nodes = self.cluster.start("a", "b", "c")
        self.client = self.make(["a", "b", "c"])

    def make(self, addresses: list[str], cluster: str = "test") -> RaftClient:
        transport = MemoryTransport(self.cluster.clock, self.cluster.network)
        client = RaftClient(transport, addresses, cluster, self.cluster.clock)
        self.addCleanup(lambda: self.cluster.result(Deferred.fromCoroutine(client.close())))
        return client

    def do(self, coroutine: Any, seconds: float = 60.0) -> Any:
        return self.cluster.result(Deferred.fromCoroutine(coroutine), seconds)

    def test_command_and_query(self) -> None:
        """The client finds the leader through any member."""
        for number, address in enumerate("abc", 1):
            client = self.make([address])
            self.assertEqual(self.do(client.command(b"x")), number)
            self.assertEqual(self.do(client.query(b"")), number)

    def test_many_at_once(self) -> None:
        """Concurrent commands share a connection and a session."""
        work = [Deferred.fromCoroutine(self.client.command(b"%d" % n)) for n in range(50)]
        self.assertEqual(sorted(self.cluster.result(each) for each in work), [*range(1, 51)])

    def test_commands_continue_with_the_next_leader(self) -> None:
        """Commands continue with the next leader, and each is applied once."""
        self.do(self.client.command(b"1"))
        for number in (2, 3):
            leader = self.cluster.leader()
            assert leader is not None
            if number == 2:
                self.cluster.result(leader.transfer_leadership())
            else:
                self.cluster.result(leader.stop())
            self.assertEqual(self.do(self.client.command(b"%d" % number)), number)

    def test_command_whose_answer_is_lost_is_applied_once(self) -> None:
        """A command whose answer is lost is sent again, and applied once."""
        self.do(self.client.command(b"first"))
        leader = self.cluster.leader()
        assert leader is not None
        self.cluster.network.cut.add((leader.id, ""))  # its answers to the client
        done = Deferred.fromCoroutine(self.client.command(b"second"))
        self.cluster.pass_time(1)
        self.assertNoResult(done)
        self.assertEqual(len(leader.machine.commands), 2)  # type: ignore[attr-defined]
        self.cluster.heal()
        self.assertEqual(self.cluster.result(done, 60), 2)
        self.assertEqual(len(leader.machine.commands), 2)  # type: ignore[attr-defined]

    def test_repeated_command_is_applied_once(self) -> None:
        """A command with an unknown outcome can be repeated, and is applied once."""
        self.do(self.client.command(b"first"))
        leader = self.cluster.leader()
        assert leader is not None
        self.cluster.network.cut |= {(node.id, "") for node in self.nodes}  # answers to the client
        with self.assertRaises(OutcomeUnknownError) as caught:
            self.do(self.client.command(b"second", timeout=2))
        self.cluster.heal()
        self.do(self.client.command(b"third"))
        error = caught.exception
        again = self.client.command(b"second", session=error.session, sequence=error.sequence)
        self.assertEqual(self.do(again), 2)
        self.assertEqual(leader.machine.commands, [b"first", b"second", b"third"])  # type: ignore[attr-defined]

    def test_error_gives_the_reason_of_the_last_attempt(self) -> None:
        client = self.make(["nowhere"])
        with self.assertRaisesRegex(OutcomeUnknownError, "the last one: .*nowhere"):
            self.do(client.command(b"x", timeout=2))

    def test_old_leader_serves_no_old_value(self) -> None:
        """A client connected to a deposed leader gets the new value."""
        self.assertEqual(self.do(self.client.command(b"1")), 1)
        old = self.cluster.leader()
        assert old is not None
        self.cluster.isolate(old.id)  # from members; the client still reaches it
        others = [node for node in self.nodes if node is not old]
        self.cluster.until(lambda: any(node.driver.leading for node in others))
        new = next(node for node in others if node.driver.leading)
        self.assertEqual(self.cluster.result(new.command(b"2")), 2)
        self.assertEqual(self.do(self.client.query(b"")), 2)

    def test_member_that_never_answers_delays_nothing(self) -> None:
        """A member that accepts connections but never answers delays nothing."""
        deaf = MemoryTransport(self.cluster.clock, self.cluster.network)
        self.cluster.result(deaf.listen("deaf", lambda connection: connection.listen(silence)))
        client = self.make(["deaf", "a"])
        self.assertEqual(self.do(client.command(b"x"), 1), 1)

    def test_client_leaves_a_silent_leader_after_an_election(self) -> None:
        """The client leaves a silent leader soon after another one was elected."""
        self.do(self.client.command(b"1"))
        leader = self.cluster.leader()
        assert leader is not None
        self.cluster.isolate(leader.id)
        self.cluster.network.cut |= {(leader.id, ""), ("", leader.id)}
        self.assertEqual(self.do(self.client.command(b"2"), 2.5), 2)

    def test_state_machine_exceptions_are_reported_with_their_type(self) -> None:
        machines = [node.machine for node in self.nodes]
        for machine in machines:
            self.patch(machine, "apply", lambda _: {}["x"])
            self.patch(machine, "query", lambda _: {}["y"])
        with self.assertRaisesRegex(CommandError, "KeyError: 'x'"):
            self.do(self.client.command(b"1"))
        with self.assertRaisesRegex(RemoteError, "KeyError: 'y'"):
            self.do(self.client.query(b"1"))

    def test_closing_ends_pending_commands(self) -> None:
        """Closing ends pending commands, and no connection is made afterwards."""
        self.do(self.client.command(b"1"))
        for client in (self.client, self.make(["a"])):
            self.cluster.network.cut |= {(node.id, "") for node in self.nodes}
            done = Deferred.fromCoroutine(client.command(b"2"))
            self.do(client.close())
            with self.assertRaisesRegex(OutcomeUnknownError, "the client was closed"):
                self.cluster.result(done, 1)

    def test_expired_session_fails_one_command_and_is_replaced(self) -> None:
        """When the session has expired, one command fails, and the next opens a new session."""
        self.do(self.client.command(b"1"))
        leader = self.cluster.leader()
        newer = [leader.command(b"", f"session {number}") for number in range(SESSIONS)]
        self.cluster.result(newer[-1])
        with self.assertRaisesRegex(RemoteError, "is not open"):
            self.do(self.client.command(b"2"))
        self.assertEqual(self.do(self.client.command(b"2")), 2)

    def test_client_of_another_cluster_is_refused_at_once(self) -> None:
        """A client of another cluster is refused at once, not after its timeout."""
        stranger = self.make(["a"], "another cluster")
        with self.assertRaises(RemoteError) as caught:
            self.do(stranger.query(b"", timeout=2))
        self.assertEqual(caught.exception.remote_code, HandshakeError.code)
