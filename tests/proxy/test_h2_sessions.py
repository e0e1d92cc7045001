"""The same HTTP/2 session tests for each library, with hyper-h2 as the client."""

from __future__ import annotations

from typing import Any

import ngh2
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import (
    ConnectionTerminated,
    DataReceived,
    InformationalResponseReceived,
    ResponseReceived,
    StreamEnded,
    StreamReset,
    TrailersReceived,
    WindowUpdated,
)
from h2.settings import SettingCodes
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.h2 import Field
from ood.proxy.http2 import session as limits
from ood.proxy.http2.nghttp2 import ServerSession
from ood.proxy.http2.session import (
    ConnectionEnded,
    HeadReceived,
    Http2Error,
    Http2Session,
    SessionEvent,
    StreamClosed,
)
from ood.proxy.http2.session import DataReceived as Data
from ood.proxy.http2.session import TrailersReceived as Trailers
from tests.proxy.h2client import GET, POST
from tests.proxy.hypersession import HyperSession

OK: list[Field] = [(b":status", b"200")]
CANCEL, CALM = 8, 11


class SessionTests:
    """The contract that every session implementation must meet."""

    def session(self) -> Http2Session:
        """Return the session implementation under test."""
        raise NotImplementedError

    def setUp(self) -> None:
        self.server = self.session()
        self.client = H2Connection(H2Configuration(client_side=True, header_encoding=None))
        self.client.initiate_connection()
        self.heard: list[SessionEvent] = []
        self.pump()

    def pump(self) -> list[Any]:
        """Exchange pending data in both directions and return the client's events."""
        told: list[Any] = []
        for _ in range(100):
            up = self.client.data_to_send()
            if up:
                self.heard += self.server.receive(up)
            down, came = self.server.take()
            self.heard += came
            if down:
                told += self.client.receive_data(down)
            if not up and not down:
                return told
        raise AssertionError("the two never fall silent")

    def request(self, fields: list[Field], *, ended: bool = True) -> int:
        """Send a request and return its stream ID."""
        stream = self.client.get_next_available_stream_id()
        self.client.send_headers(stream, fields, end_stream=ended)
        return stream

    def test_a_request_and_its_answer(self) -> None:
        """Request, interim response, response, body and trailers arrive, and the stream ends."""
        stream = self.request(GET)
        self.pump()
        self.assertEqual([(one.stream, one.ended) for one in self.heard], [(stream, True)])
        self.assertEqual([tuple(one) for one in self.heard[0].fields], GET)
        self.server.interim(stream, [(b":status", b"103"), (b"link", b"</a>")])
        self.server.respond(stream, OK, ended=False)
        self.server.send(stream, b"hello", ended=False)
        self.server.end(stream, [(b"x-sum", b"1")])
        told = self.pump()
        kinds = [type(one) for one in told]
        for kind in (InformationalResponseReceived, ResponseReceived, TrailersReceived):
            self.assertIn(kind, kinds)
        self.assertEqual([one.data for one in told if isinstance(one, DataReceived)], [b"hello"])
        self.assertIn(StreamClosed(stream, 0, by_peer=False), self.heard)

    def test_a_head_alone(self) -> None:
        """A response without a body ends with its head."""
        stream = self.request(GET)
        self.pump()
        self.server.respond(stream, [(b":status", b"204")], ended=True)
        self.assertIn(StreamEnded, [type(one) for one in self.pump()])

    def test_a_body_with_trailers(self) -> None:
        """A request body produces a Data event without the padding, then a Trailers event."""
        stream = self.request(POST, ended=False)
        self.client.send_data(stream, b"one", pad_length=10)
        self.client.send_headers(stream, [(b"x-sum", b"1")], end_stream=True)
        self.pump()
        self.assertEqual(self.heard[1], Data(stream, b"one", ended=False))
        self.assertIsInstance(self.heard[2], Trailers)

    def test_nothing_is_read_ahead(self) -> None:
        """The stream's window only reopens when received data is consumed."""
        stream = self.request(POST, ended=False)
        self.pump()
        sent = 0
        while (room := self.client.local_flow_control_window(stream)) and sent < 2**22:
            piece = b"x" * min(room, self.client.max_outbound_frame_size)
            self.client.send_data(stream, piece)
            sent += len(piece)
            self.pump()
        self.assertEqual(sent, limits.STREAM_WINDOW_BYTES)
        self.server.consumed(stream, sent)
        self.assertIn(WindowUpdated, [type(one) for one in self.pump()])
        self.assertEqual(self.client.local_flow_control_window(stream), sent)

    def test_a_reset_stream_gives_its_window_back(self) -> None:
        """Unread bodies of reset streams don't use up the connection window."""
        for _ in range(3 * limits.CONNECTION_WINDOW_BYTES // 65_536):
            stream = self.request(POST, ended=False)
            for _ in range(4):
                self.client.send_data(stream, b"x" * 16_384)
            self.pump()
            self.server.reset(stream, CANCEL)
            self.pump()
            self.server.consumed(stream, 65_536)
        self.pump()
        self.assertGreater(self.client.outbound_flow_control_window, 65_536)

    def test_a_body_waits_for_the_window(self) -> None:
        """Data that exceeds the client's window is queued and sent when the window opens."""
        self.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1000})
        stream = self.request(GET)
        self.pump()
        self.server.respond(stream, OK, ended=False)
        self.server.send(stream, b"x" * 5000, ended=True)
        told = self.pump()
        got = sum(len(one.data) for one in told if isinstance(one, DataReceived))
        self.assertEqual((got, self.server.unsent(stream)), (1000, 4000))
        self.client.increment_flow_control_window(4000, stream)
        told = self.pump()
        self.assertEqual(sum(len(one.data) for one in told if isinstance(one, DataReceived)), 4000)
        self.assertEqual(self.server.unsent(stream), 0)
        self.assertIn(StreamEnded, [type(one) for one in told])

    def test_the_client_gives_up(self) -> None:
        """A client's reset is reported, and later calls for that stream are ignored."""
        stream = self.request(GET)
        self.pump()
        self.client.reset_stream(stream, CANCEL)
        self.pump()
        self.assertEqual(self.heard[-1], StreamClosed(stream, CANCEL, by_peer=True))
        self.server.respond(stream, OK, ended=False)
        self.server.send(stream, b"x", ended=False)
        self.server.end(stream, ())
        self.server.reset(stream, CANCEL)
        self.server.consumed(stream, 1)
        self.assertEqual(self.pump(), [])

    def test_we_give_up(self) -> None:
        """The server's reset reaches the client."""
        stream = self.request(GET)
        self.pump()
        self.server.respond(stream, OK, ended=False)
        self.server.reset(stream, CANCEL)
        told = self.pump()
        self.assertEqual([one.error_code for one in told if isinstance(one, StreamReset)], [CANCEL])
        self.assertEqual(self.heard[-1], StreamClosed(stream, CANCEL, by_peer=False))

    def test_too_many_streams(self) -> None:
        """Streams beyond the concurrency limit are not accepted."""
        self.client.remote_settings.update({SettingCodes.MAX_CONCURRENT_STREAMS: 10_000})
        self.client.remote_settings.acknowledge()
        try:
            for _ in range(limits.STREAMS_MAX + 1):
                self.request(GET)
            self.pump()
        except Http2Error:
            pass
        heads = [one for one in self.heard if isinstance(one, HeadReceived)]
        self.assertLessEqual(len(heads), limits.STREAMS_MAX)

    def test_a_broken_frame_ends_the_connection(self) -> None:
        """An invalid frame ends the connection with GOAWAY."""
        ended = False
        try:
            self.heard += self.server.receive(b"\x00\x00\x01\x00\x00\x00\x00\x00\x00x")
        except Http2Error:
            ended = True
        down, came = self.server.take()
        self.assertTrue(
            ended or any(isinstance(one, ConnectionEnded) for one in [*self.heard, *came])
        )
        if down:
            told = self.client.receive_data(down)
            self.assertIn(ConnectionTerminated, [type(one) for one in told])

    def test_an_endless_head_ends_the_connection(self) -> None:
        """Endless CONTINUATION frames are not accumulated (CVE-2024-27316)."""
        frame = b"\x00\x00\x01\x01\x00\x00\x00\x00\x01\x82"  # HEADERS without END_HEADERS
        more = b"\x00\x00\x02\x09\x00\x00\x00\x00\x01\x40\x00"[:9] + b"\x82\x82"
        with self.assertRaises(Http2Error):
            self.server.receive(frame)
            for _ in range(10_000):
                if any(isinstance(one, ConnectionEnded) for one in self.server.receive(more)):
                    raise Http2Error
                if any(isinstance(one, ConnectionEnded) for one in self.server.take()[1]):
                    raise Http2Error

    def test_a_compressed_bomb_ends_the_connection(self) -> None:
        """A small header block that decompresses to a huge one ends the connection."""
        bomb = [*GET, (b"x", b"y" * 4000)]
        with self.assertRaises(Http2Error):
            for _ in range(3):
                self.request([*bomb, *([(b"x", b"y" * 4000)] * 50)])
                self.pump()
                if any(isinstance(one, ConnectionEnded) for one in self.heard):
                    raise Http2Error

    def test_finish_sends_goaway(self) -> None:
        stream = self.request(GET)
        self.pump()
        self.server.respond(stream, OK, ended=True)
        self.pump()
        self.server.finish(0)
        down, _ = self.server.take()
        self.assertIn(ConnectionTerminated, [type(one) for one in self.client.receive_data(down)])


class FastSessionTests(SessionTests, SynchronousTestCase):
    """Sessions on ngh2."""

    def session(self) -> Http2Session:
        return ServerSession()

    def test_rapid_reset_ends_the_connection(self) -> None:
        """A client that keeps opening and resetting streams is cut off (CVE-2023-44487)."""
        with self.assertRaises(Http2Error):
            for _ in range(2 * limits.RESET_BURST):
                self.client.reset_stream(self.request(GET), CANCEL)
                self.pump()
                if any(isinstance(one, ConnectionEnded) for one in self.heard):
                    raise Http2Error

    def test_what_began_before_the_end_is_served(self) -> None:
        """After ``announce_end`` the client can't open streams, but still gets its response."""
        client = ngh2.Connection(ngh2.Role.CLIENT)
        client.initiate_connection()
        server = ServerSession()
        stream = client.send_request(GET, end_stream=True)
        server.receive(client.data_to_send())
        server.announce_end()
        client.receive_data(server.take()[0])
        self.assertFalse(client.can_send_request)
        server.respond(stream, OK, ended=True)
        client.receive_data(server.take()[0])
        self.assertIn(ngh2.ResponseReceived, [type(one) for one in client.events()])


class HyperSessionTests(SessionTests, SynchronousTestCase):
    """Sessions on hyper-h2."""

    def session(self) -> Http2Session:
        return HyperSession()
