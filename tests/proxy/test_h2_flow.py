"""End-to-end HTTP/2 flow control and WebSockets, with each HTTP/2 library."""

from __future__ import annotations

import struct
from base64 import b64encode
from hashlib import sha1

from h2.settings import SettingCodes

from ood.proxy.http2.connection import ENHANCE_YOUR_CALM
from ood.proxy.http2.session import Http2Session
from tests.proxy.h2client import CONNECT, GET, OK, POST, Http2TestCase
from tests.proxy.hypersession import HyperSession
from tests.proxy.support import Wire
from tests.support import h2frames


class FlowTests(Http2TestCase):
    """Back-pressure."""

    async def test_backend_is_not_read_while_the_client_window_is_full(self) -> None:
        """The proxy stops reading from the backend while the client's window is full."""
        client = await self.h2()
        client.reads = False
        number = client.request(GET)
        wire = await self.asked()
        size = 8_000_000
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + b"x" * size)
        answer = client.answers[number]
        await self.eventually(lambda: len(answer.body) >= 65_535)
        await self.settle()
        unsent = self.connection.session.unsent(number)
        self.assertLess(unsent, 400_000)
        client.reads = True
        client.h2.increment_flow_control_window(size, number)
        client.h2.increment_flow_control_window(size)
        client.flush()
        self.assertEqual(len((await client.answer(number)).body), size)

    async def test_upload_is_throttled_while_the_backend_does_not_read(self) -> None:
        client = await self.h2()
        number = client.request(POST, None)
        wire = await self.asked()
        wire.transport.pauseProducing()  # type: ignore[union-attr]
        sent = 0
        for _ in range(400):
            room = client.h2.local_flow_control_window(number)
            while room:
                piece = min(room, 16_384)
                client.h2.send_data(number, b"x" * piece)
                sent += piece
                room -= piece
            client.flush()
            await self.settle()
        self.assertLess(sent, 3_000_000)
        wire.transport.resumeProducing()  # type: ignore[union-attr]
        client.h2.end_stream(number)
        client.flush()
        await wire.until(b"0\r\n\r\n")

    async def test_app_may_take_an_hour_to_respond(self) -> None:
        """An app may take an hour to start its response, and pause as long in the middle."""
        client = await self.h2()
        number = client.request(GET)
        wire = await self.asked()
        answer = client.answers[number]
        for part, size in ((OK[:-5], 0), (b"he", 2), (b"llo", 5)):
            for _ in range(60):
                self.advance(60)
                await self.settle()
            self.assertFalse(client.over)
            wire.send(part)
            await self.eventually(lambda size=size: answer.status and len(answer.body) == size)
        self.assertEqual((await client.answer(number)).body, b"hello")

    async def test_a_small_window(self) -> None:
        """A client with a one-byte window still gets its response."""
        client = await self.h2()
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1})
        client.flush()
        number = client.request(GET)
        wire = await self.asked()
        wire.send(OK)
        self.assertEqual((await client.answer(number)).body, b"hello")


SWITCH = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Accept: %b\r\n%b\r\n"
)


def accept_of(key: bytes) -> bytes:
    """Return the Sec-WebSocket-Accept value for ``key`` (RFC 6455 1.3)."""
    return b64encode(sha1(key + b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11").digest())


class WebSocketTests(Http2TestCase):
    """WebSockets over HTTP/2 (RFC 8441)."""

    async def test_a_web_socket(self) -> None:
        """The backend gets an HTTP/1.1 handshake, then data flows both ways until the close."""
        client = await self.h2()
        number = client.request(CONNECT, None)
        wire = await self.backend.next()
        head = await wire.until(b"\r\n\r\n")
        self.assertIn(b"Connection: Upgrade\r\nUpgrade: websocket\r\n", head)
        self.assertIn(b"sec-websocket-key: ", head)
        key = head.partition(b"sec-websocket-key: ")[2].partition(b"\r\n")[0]
        wire.send(SWITCH % (accept_of(key), b"Sec-WebSocket-Protocol: chat\r\n") + b"hi")
        answer = client.answers[number]
        await self.eventually(lambda: answer.body == b"hi")
        self.assertEqual(answer.status, 200)
        self.assertEqual(answer.fields, {b"sec-websocket-protocol": b"chat"})
        client.h2.send_data(number, b"ping")
        client.flush()
        self.assertEqual(await wire.take(4), b"ping")
        wire.send(b"pong")
        await self.eventually(lambda: answer.body == b"hipong")
        client.h2.end_stream(number)
        client.flush()
        wire.close()
        self.assertTrue((await client.answer(number)).ended)
        await wire.end()

    async def test_a_wrong_key(self) -> None:
        """A wrong Sec-WebSocket-Accept causes 502; an HTTP/1.1 client would check that itself."""
        for accept in (b"x", accept_of(b"another")):
            client = await self.h2()
            number = client.request(CONNECT, None)
            wire = await self.asked()
            wire.send(SWITCH % (accept, b""))
            self.assertEqual((await client.answer(number)).status, 502)
            await wire.end()

    async def test_a_refused_one(self) -> None:
        """If the app refuses the upgrade, its response is relayed as usual."""
        client = await self.h2()
        number = client.request(CONNECT, None)
        wire = await self.asked()
        wire.send(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
        self.assertEqual((await client.answer(number)).status, 403)


class RawTests(Http2TestCase):
    """Frames that a library wouldn't send, but a high-latency or broken client does."""

    async def raw(self) -> Wire:
        """Return a client that sends raw frames."""
        client: Wire = await self.h2(Wire())
        client.send(h2frames.preface())
        return client

    async def test_data_for_refused_uploads_is_not_a_flood(self) -> None:
        """DATA in flight for refused uploads is not a flood; a parallel download continues."""
        client = await self.raw()
        client.send(h2frames.asked("site.localhost", 1))
        wire = await self.asked()
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no")
        for stream in range(3, 23, 2):
            head = h2frames.head("site.localhost", method="POST")
            client.send(h2frames.frame(h2frames.HEADERS, h2frames.END_HEADERS, stream, head))
            upload = await self.asked()
            upload.send(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno")
            await upload.end()
            for _ in range(16):
                client.send(h2frames.frame(h2frames.DATA, 0, stream, b"x" * 16_000))
                await self.settle()
        wire.send(b"k")
        await client.until(h2frames.frame(h2frames.DATA, h2frames.END_STREAM, 1, b"k"))

    async def test_data_without_end(self) -> None:
        """Endless DATA on a closed stream is a flood."""
        client = await self.raw()
        client.send(h2frames.asked("site.localhost", 1))
        wire = await self.asked()
        wire.send(OK)
        await client.until(b"hello")
        while not client.over:
            client.send(h2frames.frame(h2frames.DATA, 0, 1, b"x" * 16_000))
            await self.settle()
        self.assertEqual(client.data[-4:], struct.pack(">I", ENHANCE_YOUR_CALM))

    async def test_invalid_stream_ids_are_fatal(self) -> None:
        """A decreasing stream ID, or PRIORITY on stream 0, is fatal (RFC 9113 5.1.1, 6.3)."""
        for frames in (
            h2frames.asked("site.localhost", 5) + h2frames.asked("site.localhost", 3),
            h2frames.frame(h2frames.PRIORITY, 0, 0, b"\0\0\0\0\1"),
        ):
            client = await self.raw()
            for at in range(0, len(frames), 7):
                client.send(frames[at : at + 7])
                await self.settle()
            await client.end()
            self.assertEqual(client.data[-4:], struct.pack(">I", 1))


class HyperFlowTests(FlowTests):
    """The same tests with hyper-h2."""

    def session(self) -> Http2Session:
        return HyperSession()
