from __future__ import annotations

import socket

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.minrate import BYTES_PER_SECOND_MIN, WINDOW_SECONDS, MinRate
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire

HOST = b"Host: site.localhost\r\n"
GET = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"
POST = b"POST / HTTP/1.1\r\n" + HOST + b"Content-Length: 99999\r\n\r\n"
SMALL_BUFFER_BYTES = 2048


class PaceTests(SynchronousTestCase):
    @given(st.lists(st.floats(0.1, 59), max_size=50), st.floats(1, 50))
    def test_sender_at_the_minimum_rate_is_never_slow(
        self, pauses: list[float], factor: float
    ) -> None:
        """A sender that meets the minimum rate is never slow, however long its pauses."""
        now, pace = 0.0, MinRate(0)
        for pause in pauses:
            now += pause
            self.assertFalse(pace.slow(int(pause * BYTES_PER_SECOND_MIN * factor) + 1, now))

    @given(st.floats(0.1, 59))
    def test_trickle_is_detected_after_the_window(self, pause: float) -> None:
        """A trickle is detected by the first byte after the window."""
        now, pace, slow = 0.0, MinRate(0), False
        while now < WINDOW_SECONDS + pause:
            now += pause
            slow = slow or pace.slow(1, now)
        self.assertTrue(slow)


class BodyTests(ProxyTestCase):
    async def test_a_dripping_body(self) -> None:
        """A body that trickles in gets 408, and the backend connection is closed."""
        client = await self.client()
        client.send(POST)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        for _ in range(5):
            self.advance(10)
            client.send(b"x")
            await wire.take(1)
        self.advance(10)
        client.send(b"x")
        answer = await client.end()
        self.assertIn(b"408 Request Timeout", answer)
        self.assertIn(b"took too long to arrive", answer)
        await wire.end()

    async def test_while_the_app_answers(self) -> None:
        """A slow request body is allowed while the app is streaming its response."""
        client = await self.client()
        client.send(POST)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        await client.until(b"\r\n\r\n")
        for _ in range(20):
            self.advance(10)
            client.send(b"x")
            await wire.take(1)
            wire.send(b"1\r\ny\r\n")
            await client.until(b"y\r\n")

    async def test_an_app_that_takes_its_time(self) -> None:
        """Time in which the app doesn't read the body doesn't count against the client."""
        client = await self.client()
        size = 20_000_000
        client.send(POST.replace(b"99999", b"%d" % size) + b"x" * size)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        transport = wire.transport
        assert transport is not None
        transport.pauseProducing()  # type: ignore[attr-defined]
        await self.settle()
        self.advance(58)
        transport.resumeProducing()  # type: ignore[attr-defined]
        await wire.take(size - len(wire.data))
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
        await client.until(b"\r\n\r\nok")


class ReaderTests(ProxyTestCase):
    def reader(self) -> socket.socket:
        """Return a client with a small buffer that only reads when the test tells it to."""
        client = socket.socket()
        self.addCleanup(client.close)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER_BYTES)
        client.connect((LOOPBACK, self.port))
        client.setblocking(False)
        client.send(GET)
        return client

    async def answer(self) -> Wire:
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        size = 20_000_000
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + b"x" * size)
        await self.settle()
        return wire

    def read(self, client: socket.socket, size: int) -> Deferred[int]:
        def work() -> int:
            client.settimeout(self.timeout)
            got = 0
            while got < size:
                data = client.recv(size - got)
                if not data:
                    break
                got += len(data)
            return got

        return deferToThread(work)

    async def test_client_that_reads_too_slowly_is_reset(self) -> None:
        """A client that reads too slowly is reset, and its backend connection is closed."""
        client = self.reader()
        wire = await self.answer()
        with self.assertRaises(ConnectionResetError):
            while True:
                await self.read(client, 3000)
                await self.settle()
                self.advance(40)
        await wire.end()

    async def test_client_at_the_minimum_rate_may_take_any_time(self) -> None:
        """A client that sustains the minimum rate may take as long as it needs."""
        client = self.reader()
        wire = await self.answer()
        for _ in range(20):
            self.assertEqual(30_000, await self.read(client, 30_000))
            await self.settle()
            self.advance(40)
        self.assertFalse(wire.over)

    async def test_much_at_once(self) -> None:
        """After receiving megabytes, a client may pause for minutes to process them."""
        client = self.reader()
        wire = await self.answer()
        self.assertEqual(3_000_000, await self.read(client, 3_000_000))
        for _ in range(4):
            await self.settle()
            self.advance(40)
        self.assertEqual(30_000, await self.read(client, 30_000))
        self.assertFalse(wire.over)
        await self.pass_until(lambda: wire.over)

    async def test_events_that_nobody_reads(self) -> None:
        """An event stream has no deadline until its client stops reading."""
        client = self.reader()
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
        await self.read(client, 60)
        self.advance(1000)
        self.assertFalse(wire.over)
        wire.send(b"data: " + b"x" * 20_000_000)
        await self.settle()
        await self.pass_until(lambda: wire.over)
