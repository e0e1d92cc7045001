"""The pure parts of the process monitor."""

from __future__ import annotations

import json

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.common.lines import LineSplitter, TooLongError
from ood.net.handoffmessages import (
    MESSAGE_BYTES_MAX,
    Ack,
    InvalidMessageError,
    Nack,
    connection_message,
)
from ood.procmon.core import join, node_ipc, restart


class LinesTests(SynchronousTestCase):
    """Splitting a stream into lines."""

    @given(st.lists(st.binary(max_size=9).filter(lambda line: b"\n" not in line)), st.data())
    def test_lines_are_the_same_however_the_stream_is_chunked(
        self, lines: list[bytes], data: st.DataObject
    ) -> None:
        stream = b"".join(line + b"\n" for line in lines)
        found: list[bytes] = []
        splitter = LineSplitter(100)
        while stream:
            size = data.draw(st.integers(1, len(stream)))
            found += splitter.feed(stream[:size])
            stream = stream[size:]
        self.assertEqual(found, lines)
        self.assertFalse(splitter.partial)

    def test_line_is_refused_as_soon_as_it_exceeds_the_limit(self) -> None:
        splitter = LineSplitter(10)
        splitter.feed(b"x" * 10)
        self.assertRaises(TooLongError, splitter.feed, b"x")

    @given(st.binary(max_size=100))
    def test_pieces_lose_nothing(self, data: bytes) -> None:
        """Splitting long lines preserves every byte, and no piece exceeds the limit."""
        splitter = LineSplitter(7)
        pieces = splitter.feed_pieces(data)
        self.assertTrue(all(len(piece) <= 7 for piece in pieces))
        rest = splitter.rest()
        self.assertLess(len(rest), 7 + 1)
        self.assertEqual((b"".join(pieces) + rest), data.replace(b"\n", b""))


class JoinTests(SynchronousTestCase):
    """The messages of the join protocol."""

    def test_each_message_type_is_decoded_with_its_values(self) -> None:
        said = {
            b'{"ood":"hello","v":1,"token":"t","pid":5,"node":"v20"}': join.Hello(1, "t", 5, "v20"),
            b'{"ood":"listening","id":63,"port":80,"host":null,"tls":true,"http":false}': (
                join.ServerListening(63, 80, None, tls=True, http=False)
            ),
            b'{"ood":"close","id":0}': join.ServerClosed(0),
            b'{"ood":"ack","n":7}': Ack(7),
            b'{"ood":"nack","n":7}': Nack(7),
            b'{"ood":"nack","n":7,"full":true}': Nack(7, full=True),
            b'{"ood":"back"}': join.ReturnedConnection(),
            b'{"ood":"drained","left":2}': join.DrainComplete(2),
            b'{"ood":"stats","requests":3,"inFlight":1,"lag":0.5}': (
                join.ProcessStats(requests=3, in_flight=1, lag=0.5)
            ),
        }
        for line, message in said.items():
            self.assertEqual(join.decode(line), message)

    def test_unknown_message_type_is_ignored(self) -> None:
        """An unknown message type, as from a later version, is ignored."""
        self.assertIsNone(join.decode(b'{"ood":"poem","text":"..."}'))

    def test_values_out_of_range(self) -> None:
        """Malformed messages and out-of-range values are refused."""
        for line in (
            b'{"ood":"listening","id":64,"port":80}',
            b'{"ood":"listening","id":-1,"port":80}',
            b'{"ood":"listening","id":0,"port":65536}',
            b'{"ood":"listening","id":true,"port":1}',
            b'{"ood":"ack","n":-1}',
            b'{"ood":"ack","n":"1"}',
            b'{"ood":"ack"}',
            b'{"ood":"stats","rss":1.7e308}',
            b'{"ood":"stats","lag":1e999}',
            b'{"ood":"stats","busy":2}',
            b'{"ood":"hello","v":%d,"token":"","pid":1}' % 10**99,
            b'["ood"]',
            b"[" * 60_000,
            b"\xff",
            b"",
        ):
            self.assertRaises(InvalidMessageError, join.decode, line)

    @given(st.binary(max_size=200) | st.text(max_size=200).map(lambda text: text.encode()))
    def test_arbitrary_bytes_raise_only_invalid_message_error(self, line: bytes) -> None:
        """Decoding arbitrary bytes raises nothing but InvalidMessageError."""
        try:
            join.decode(line)
        except InvalidMessageError:
            return

    def test_hosts_message_uses_the_keys_of_the_protocol(self) -> None:
        line = join.encode_hosts(join.RoutingConfig(("a.b",), ("c.d",), default=True, port=3001))
        self.assertTrue(line.endswith(b"\n"))
        expected = {"ood": "hosts", "own": ["a.b"], "foreign": ["c.d"], "default": True}
        self.assertEqual(json.loads(line), {**expected, "port": 3001})

    def test_too_many_hosts(self) -> None:
        """A hosts message that would be too long drops the default flag or the proxy list."""
        foreign = tuple(f"host{number}.example.com" for number in range(10_000))
        line = join.encode_hosts(join.RoutingConfig(("a.b",), foreign, default=True, port=3001))
        self.assertLess(len(line), MESSAGE_BYTES_MAX)
        self.assertFalse(json.loads(line)["default"])
        proxies = tuple(f"10.{number // 256}.{number % 256}.1/32" for number in range(10_000))
        hosts = join.RoutingConfig(("a.b",), (), default=True, port=3001, proxies=proxies)
        line = join.encode_hosts(hosts)
        self.assertLess(len(line), MESSAGE_BYTES_MAX)
        self.assertTrue(json.loads(line)["every"])

    def test_two_bytes_of_a_handoff_name_the_server(self) -> None:
        """The two bytes of a hand-off name the server."""
        self.assertEqual(connection_message(0), b"C@")
        self.assertEqual(connection_message(63), b"C\x7f")


class ClusterTests(SynchronousTestCase):
    """The messages of Node's cluster channel."""

    QUERY = (
        b'{"cmd":"NODE_CLUSTER","act":"queryServer","index":0,"data":null,"address":null,'
        b'"port":3000,"addressType":6,"fd":null,"flags":0,"backlog":511,"seq":1}'
    )

    def query(self) -> node_ipc.ListenQuery:
        message = node_ipc.decode(self.QUERY)
        assert isinstance(message, node_ipc.ListenQuery)
        return message

    def test_reply_to_listen_has_the_requested_port(self) -> None:
        """The reply to listen() has the requested port; otherwise Node reports EADDRINUSE."""
        answer = json.loads(node_ipc.listen_reply(self.query(), 9, None))
        self.assertEqual((answer["ack"], answer["errno"], answer["seq"]), (1, 0, 9))
        self.assertEqual(answer["sockname"], {"address": "::", "family": "IPv6", "port": 3000})

    def test_errno_is_sent_as_a_negative_number(self) -> None:
        self.assertEqual(json.loads(node_ipc.error_reply(self.query(), 1, 98))["errno"], -98)

    def test_app_messages_are_distinguished_from_protocol_messages(self) -> None:
        self.assertEqual(node_ipc.decode(b'"ready"'), node_ipc.AppMessage("ready"))
        self.assertEqual(node_ipc.decode(b'{"cmd":"mine"}'), node_ipc.AppMessage({"cmd": "mine"}))
        self.assertEqual(
            [node_ipc.HandleAck(arrived=True), node_ipc.HandleAck(arrived=False)],
            [node_ipc.decode(b'{"cmd":"NODE_HANDLE_%bACK"}' % one) for one in (b"", b"N")],
        )

    @given(
        st.dictionaries(
            st.sampled_from(["act", "seq", "port", "ack", "key", "address"]),
            st.text() | st.integers() | st.none(),
        )
    )
    def test_fields_of_any_type_are_decoded_without_error(self, values: dict[str, object]) -> None:
        for act in ("queryServer", "listening", "close", "exitedAfterDisconnect"):
            plain = {"act": act, **values, "cmd": "NODE_CLUSTER"}
            message = node_ipc.decode(json.dumps(plain).encode())
            if isinstance(message, node_ipc.ListenQuery):
                self.assertGreaterEqual(message.port, -1)
                json.loads(node_ipc.listen_reply(message, 1, message.data))


class RestartTests(SynchronousTestCase):
    """The restart policy."""

    LIMITS = restart.RestartLimits(min_uptime=1, max_restarts=4, first_delay=0.1)

    def die(
        self, history: restart.RestartHistory, uptime: float, **more: bool
    ) -> restart.RestartDecision:
        death = restart.WorkerExit(started=100, was_online=more.get("was_online", True))
        return restart.decide_restart(history, death, 100 + uptime, self.LIMITS, 0.5)

    def test_worker_that_ran_long_is_replaced_at_once(self) -> None:
        """A worker that ran longer than minUptime is replaced at once, whatever its history."""
        decision = self.die(restart.RestartHistory(early_deaths=3), 1.0)
        self.assertEqual((decision.delay, decision.history.early_deaths), (0, 0))
        decision = self.die(restart.RestartHistory(early_deaths=3, short_runs=3), 20.0)
        self.assertEqual((decision.delay, decision.history), (0, restart.RestartHistory()))

    def test_worker_that_keeps_dying_is_errored_until_it_runs_longer(self) -> None:
        """A worker that keeps dying after a few seconds is errored until it runs for longer."""
        history = restart.RestartHistory()
        seen = []
        for uptime in (3, 3, 3, 3, 3, 20):
            decision = self.die(history, uptime)
            history = decision.history
            seen.append(decision.state)
        self.assertEqual(seen, [*["launching"] * 3, "errored", "errored", "launching"])

    def test_worker_that_never_came_online_counts_as_an_early_death(self) -> None:
        """A worker that never came online counts as an early death, however long it ran."""
        decision = self.die(restart.RestartHistory(), 500, was_online=False)
        self.assertEqual(decision.history.early_deaths, 1)

    def test_delay_doubles_up_to_the_cap(self) -> None:
        """The delay doubles until the worker is errored; retries then continue at the cap."""
        history = restart.RestartHistory()
        seen = []
        for _ in range(6):
            decision = self.die(history, 0.5)
            history = decision.history
            seen.append((decision.state, decision.delay))
        waiting = [("waiting-restart", delay) for delay in (0.1, 0.2, 0.4)]
        self.assertEqual(seen, [*waiting, *[("errored", 15.0)] * 3])

    def test_worker_stays_down_without_autorestart(self) -> None:
        death = restart.WorkerExit(0, was_online=True)
        limits = restart.RestartLimits(autorestart=False)
        decision = restart.decide_restart(restart.RestartHistory(), death, 99, limits, 0.5)
        self.assertEqual((decision.delay, decision.state), (None, "stopped"))

    @given(st.integers(0, 10_000), st.floats(0, 1), st.floats(0, 604_800))
    def test_delay_is_positive_and_never_exceeds_the_cap(
        self, early_deaths: int, jitter: float, first: float
    ) -> None:
        """The delay after an early death is positive and never exceeds the cap."""
        limits = restart.RestartLimits(first_delay=first, max_restarts=20_000)
        death = restart.WorkerExit(0, was_online=False)
        decision = restart.decide_restart(
            restart.RestartHistory(early_deaths), death, 0, limits, jitter
        )
        assert decision.delay is not None
        self.assertTrue(0 < decision.delay <= restart.DELAY_MAX_SECONDS)
