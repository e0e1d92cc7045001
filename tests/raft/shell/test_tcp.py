"""Frames, handshakes and TLS."""

from __future__ import annotations

import contextlib
import socket
from itertools import pairwise
from random import Random
from struct import pack
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.common.clock import MonotonicClock
from ood.raft import Node, RaftError
from ood.raft.core.types import Heartbeat
from ood.raft.errors import BusyError, FrameError, HandshakeError, RemoteError
from ood.raft.links import Links
from ood.raft.memory import MemoryNetwork, MemoryTransport
from ood.raft.network.calls import CALL, RESULT, SEND, Calls, Frame, FrameReader, encode_frame
from ood.raft.network.handshake import check_hello, greet
from ood.raft.network.wire import (
    COMMAND,
    MESSAGES,
    PROTOCOL_VERSION,
    Command,
    Hello,
    encode,
    encode_messages,
)
from ood.raft.tcp import SILENCE_OPTIONS, TcpTransport, split_address
from ood.raft.tls import TlsOptions
from tests.raft.certificates import make_certificates
from tests.support.ports import free_port

FRAMES = st.lists(
    st.builds(
        Frame,
        st.integers(0, 3),
        st.integers(0, 2**40),
        st.text(max_size=20),
        st.binary(max_size=300),
    ),
    max_size=8,
)


class FramingTests(SynchronousTestCase):
    @given(FRAMES, st.lists(st.integers(1, 200), min_size=1))
    def test_frames_are_decoded_however_the_stream_is_divided(
        self, frames: list[Frame], cuts: list[int]
    ) -> None:
        stream = b"".join(encode_frame(frame) for frame in frames)
        reader, found, place, turn = FrameReader(), [], 0, 0
        while place < len(stream):
            size = cuts[turn % len(cuts)]
            found += reader.feed(stream[place : place + size])
            place, turn = place + size, turn + 1
        self.assertEqual(found, frames)

    @given(st.binary(min_size=4, max_size=200))
    def test_invalid_data_raises_frame_error_or_waits_for_more(self, data: bytes) -> None:
        """Invalid data raises FrameError or waits for more, nothing else."""
        with contextlib.suppress(FrameError):
            list(FrameReader().feed(data))

    def test_frame_above_the_limit_is_refused_before_it_is_read(self) -> None:
        with self.assertRaises(FrameError) as caught:
            list(FrameReader().feed(b"GET / HTTP/1.1\r\n"))
        self.assertIn("a program other than ood.raft", str(caught.exception))


class CallsTests(SynchronousTestCase):
    def test_answer_to_nothing(self) -> None:
        """An answer without a call and an unknown kind of frame raise FrameError."""
        for frame in (Frame(RESULT, 7, "", b""), Frame(9, 0, "", b"")):
            with self.assertRaises(FrameError):
                Calls(lambda _: True).receive(frame)

    def test_full_queue_refuses_calls_and_drops_messages(self) -> None:
        """When the queue is full, calls are refused and messages dropped."""
        calls = Calls(lambda _: False)
        self.failureResultOf(calls.invoke("a", b""), BusyError)
        self.assertFalse(calls.send("a", b""))


class HandshakeTests(SynchronousTestCase):
    def refused(self, hello: Hello, names: Any = None, expected: str | None = None) -> str:
        with self.assertRaises(HandshakeError) as caught:
            check_hello(hello, "cluster", names, expected)
        return str(caught.exception)

    def test_wrong_version_cluster_certificate_or_id_is_refused(self) -> None:
        """A wrong version, cluster, certificate or id is refused with its reason."""
        good = Hello(PROTOCOL_VERSION, "cluster", "a")
        check_hello(good, "cluster", frozenset({"a"}), "a")
        self.assertIn("version 9", self.refused(Hello(9, "cluster", "a")))
        self.assertIn("'other'", self.refused(Hello(PROTOCOL_VERSION, "other", "a")))
        self.assertIn("names b", self.refused(good, frozenset({"b"})))
        self.assertIn("names nobody", self.refused(good, frozenset()))
        self.assertIn("at the address of b", self.refused(good, None, "b"))

    def test_address_needs_a_host_and_a_valid_port(self) -> None:
        self.assertEqual(split_address("[::1]:80"), ("::1", 80))
        for bad in ("host", ":1", "host:", "host:99999", "host:x"):
            with self.assertRaises(RaftError):
                split_address(bad)

    def test_plaintext_has_to_be_asked_for(self) -> None:
        """Without TLS options, ``plaintext=True`` is required."""
        with self.assertRaises(RaftError) as caught:
            TcpTransport(reactor)
        self.assertIn("plaintext=True", str(caught.exception))

    def test_certificates_are_read_early(self) -> None:
        """Missing and invalid PEM files are named."""
        with self.assertRaises(RaftError) as caught:
            TlsOptions("/nonexistent/cert", "k", "a").server()
        self.assertIn("/nonexistent/cert", str(caught.exception))


class InboundTests(SynchronousTestCase):
    """Calls that a node accepts on a connection."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.network = MemoryNetwork()
        self.node = Node(
            "a", "c", MemoryTransport(self.clock, self.network), clock=self.clock, random=Random(1)
        )
        self.successResultOf(self.node.start())
        self.clock.pump([0.05] * 40)
        self.transport = MemoryTransport(self.clock, self.network)
        self.connection = self.successResultOf(self.transport.connect("a"))

    def tearDown(self) -> None:
        self.successResultOf(self.node.stop())

    def answer(self, type: str, body: bytes) -> Deferred[bytes]:
        asked = self.connection.invoke(type, body)
        self.clock.pump([0] * 6)
        return asked

    def greeted(self, **fields: Any) -> None:
        hello = Hello(PROTOCOL_VERSION, "c", "b", **fields)
        self.successResultOf(self.answer("hello", encode(hello)))

    def test_nothing_before_the_handshake(self) -> None:
        """A call before the handshake closes the connection."""
        applied = self.node.stats().status.applied
        body = encode(Command(b"x"))
        error = self.failureResultOf(self.answer(COMMAND, body), RemoteError).value
        self.assertEqual(error.remote_code, HandshakeError.code)
        self.failureResultOf(self.answer("hello", b""), Exception)
        self.assertEqual(self.node.stats().status.applied, applied)

    def test_client_can_not_play_member(self) -> None:
        """A client, which has no incarnation, can't send Raft messages."""
        self.greeted()
        error = self.failureResultOf(self.answer(MESSAGES, encode_messages([]))).value
        self.assertIn("reserved for members", str(error))

    def test_member_speaks_for_itself(self) -> None:
        """A member can't send messages in another member's name."""
        self.greeted(incarnation="x")
        body = encode_messages([Heartbeat("z", "a", 9, 0)])
        error = self.failureResultOf(self.answer(MESSAGES, body)).value
        self.assertIn("another member's name", str(error))
        self.assertNotEqual(self.node.stats().status.term, 9)

    def test_unknown_call_is_refused_and_the_connection_stays_open(self) -> None:
        self.greeted()
        self.failureResultOf(self.answer("dance", b""), RemoteError)
        self.greeted()

    def test_invalid_arguments_close_the_connection(self) -> None:
        self.greeted()
        self.failureResultOf(self.answer(COMMAND, b"\xc1"), RemoteError)
        self.failureResultOf(self.answer("leader", b""), Exception)

    def test_connection_without_a_handshake_is_closed_after_a_while(self) -> None:
        gone: list[bool] = []
        self.connection.on_close(lambda: gone.append(True))
        self.clock.pump([0.5] * 12)
        self.assertEqual(gone, [True])


class ReconnectTests(SynchronousTestCase):
    def test_link_retries_forever_with_growing_intervals(self) -> None:
        clock, tries = Clock(), []

        class Nobody:
            def connect(self, options: Any) -> Any:
                tries.append(clock.seconds())
                raise OSError("nobody there")

        hello = Hello(PROTOCOL_VERSION, "c", "a", "i")
        links = Links(Nobody(), clock, Random(1), lambda: hello, lambda _: None)  # type: ignore[arg-type]
        links.want({"b": "address"})
        clock.pump([0.01] * 3000)
        gaps = [later - before for before, later in pairwise(tries)]
        self.assertLess(gaps[0], 0.06)
        self.assertGreater(max(gaps), 1.0)
        self.assertLessEqual(max(gaps), 2.02)
        self.assertGreater(len(tries), 15)
        self.successResultOf(Deferred.fromCoroutine(links.stop()))
        self.assertEqual(clock.getDelayedCalls(), [])


class SocketTests(TestCase):
    timeout = 120

    async def listening(self, transport: TcpTransport) -> str:
        self.addCleanup(transport.stop)
        return str(await transport.listen(f"127.0.0.1:{free_port()}", self.accepted))

    def accepted(self, connection: Any) -> None:
        connection.listen(lambda type, body, reply: reply(None, body))

    async def test_only_the_peer_that_sends_a_bad_frame_is_disconnected(self) -> None:
        """A peer that sends an oversized or undecodable frame is disconnected; others aren't."""
        address = await self.listening(TcpTransport(reactor, plaintext=True))
        good = TcpTransport(reactor, plaintext=True)
        self.addCleanup(good.stop)
        connection = await good.connect(address)

        def talk(data: bytes) -> bytes:
            with socket.create_connection(split_address(address), 60) as plain:
                plain.sendall(data)
                try:
                    return plain.recv(100)
                except ConnectionResetError:
                    return b""

        for data in (b"GET / HTTP/1.1\r\n\r\n", pack("!I", 1) + b"\xc1"):
            self.assertEqual(await deferToThread(talk, data), b"")
        self.assertEqual(await connection.invoke("a", b"still here"), b"still here")

    async def test_queue_for_a_peer_that_does_not_read_is_limited(self) -> None:
        """The queue for a peer that doesn't read is limited, and further messages are dropped."""
        transport = TcpTransport(reactor, plaintext=True)
        self.addCleanup(transport.stop)
        deaf = socket.socket()
        deaf.bind(("127.0.0.1", 0))
        deaf.listen()
        self.addCleanup(deaf.close)
        connection = await transport.connect(f"127.0.0.1:{deaf.getsockname()[1]}")
        chunk = bytes(1 << 20)
        sent = 0
        while connection.send("m", chunk) and sent < 500:  # type: ignore[attr-defined]
            sent += 1
        self.assertGreater(sent, 60)
        self.assertLess(sent, 100)

    async def test_sockets_have_the_options_that_drop_a_silent_peer(self) -> None:
        """Sockets have the options that drop a silent peer, with and without TLS."""
        files = make_certificates(self.mktemp(), ["a"])
        for options in ({"plaintext": True}, {"tls": TlsOptions(*files["a"])}):
            transport = TcpTransport(reactor, **options)  # type: ignore[arg-type]
            connection: Any = await transport.connect(await self.listening(transport))
            for option, value in SILENCE_OPTIONS.items():
                found = connection.transport.socket.getsockopt(socket.IPPROTO_TCP, option)
                self.assertEqual(found, value)

    async def test_certificates_from_another_authority_are_refused(self) -> None:
        ours = make_certificates(self.mktemp(), ["a"])
        theirs = make_certificates(self.mktemp(), ["b"])
        address = await self.listening(TcpTransport(reactor, TlsOptions(*ours["a"])))
        stranger = TcpTransport(reactor, TlsOptions(*theirs["b"]))
        self.addCleanup(stranger.stop)
        with self.assertRaises(Exception):  # noqa: B017  OpenSSL's, or a lost connection
            await stranger.connect(address)

    async def test_id_against_certificate(self) -> None:
        """A member can't connect with another member's id."""
        files = make_certificates(self.mktemp(), ["a", "b", "c"])
        node = Node(
            "a",
            "c",
            TcpTransport(reactor, TlsOptions(*files["a"])),
            clock=MonotonicClock(reactor),  # type: ignore[arg-type]
            address=f"127.0.0.1:{free_port()}",
        )
        await node.start()
        self.addCleanup(node.stop)
        transport = TcpTransport(reactor, TlsOptions(*files["b"]))
        self.addCleanup(transport.stop)
        connection = await transport.connect(node.address)
        with self.assertRaises(RemoteError) as caught:
            await greet(
                connection,
                Hello(PROTOCOL_VERSION, "c", "c", "incarnation"),
                MonotonicClock(reactor),  # type: ignore[arg-type]
            )
        self.assertIn("certificate of c names b", str(caught.exception))


class FrameKinds(SynchronousTestCase):
    def test_encoding_of_a_call_is_stable(self) -> None:
        """The encoding of a call doesn't change by accident."""
        body = b"\x94\x01\x07\xa1t\xc4\x02hi"
        self.assertEqual((SEND, CALL), (0, 1))
        self.assertEqual(encode_frame(Frame(CALL, 7, "t", b"hi")), pack(">I", len(body)) + body)
