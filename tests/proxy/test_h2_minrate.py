"""HTTP/2 clients that read their responses slowly or not at all."""

from __future__ import annotations

import socket

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import ConnectionTerminated, DataReceived, StreamEnded, StreamReset
from h2.settings import SettingCodes
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.minrate import DIGESTING_SECONDS_MAX, WINDOW_SECONDS, ReadDeadline
from ood.proxy.http2.connection import Http2Connection
from ood.proxy.http2.nghttp2 import ServerSession
from ood.proxy.http2.session import Http2Session
from ood.proxy.listener import EntryPoint, UnreadConnection
from tests.proxy.h2client import GET
from tests.proxy.hypersession import HyperSession
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire

SIZE = 20_000_000
SMALL_BUFFER_BYTES = 2048
WINDOW_MAX = 2**31 - 1


class AppetiteTests(SynchronousTestCase):
    def test_occasional_byte_barely_extends_the_deadline(self) -> None:
        read_rate = ReadDeadline(0)
        for second in range(int(WINDOW_SECONDS)):
            read_rate.record_read(1, second)
        self.assertLess(read_rate.until, WINDOW_SECONDS + 2)

    def test_a_steady_one(self) -> None:
        """A client that sustains the minimum rate never reaches the deadline."""
        read_rate = ReadDeadline(0)
        for second in range(0, 100_000, 40):
            self.assertGreater(read_rate.until, second)
            read_rate.record_read(40 * 101, second)

    def test_much_at_once(self) -> None:
        """A large read extends the deadline by minutes, up to a maximum."""
        read_rate = ReadDeadline(0)
        read_rate.record_read(5_000_000, 0)
        self.assertGreater(read_rate.until, 240)
        read_rate.record_read(10**9, 0)
        self.assertEqual(read_rate.until, DIGESTING_SECONDS_MAX)


class Reader:
    """A client that only reads when the test tells it to.

    :ivar got: body bytes received, by stream.
    :ivar over: streams that ended normally.
    :ivar cut: streams that were reset.
    :ivar gone: whether GOAWAY was received.
    """

    def __init__(self, port: int, window: int, connection_window: int) -> None:
        self.sock = socket.socket()
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER_BYTES)
        self.sock.connect((LOOPBACK, port))
        self.h2 = H2Connection(H2Configuration(client_side=True, header_encoding=None))
        self.got: dict[int, int] = {}
        self.over: set[int] = set()
        self.cut: set[int] = set()
        self.gone = False
        self.h2.initiate_connection()
        self.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: window})
        if connection_window > 65_535:
            self.h2.increment_flow_control_window(connection_window - 65_535)
        self.flush()

    def flush(self) -> None:
        """Send hyper-h2's pending output."""
        self.sock.sendall(self.h2.data_to_send())

    def ask(self) -> int:
        """Send a request and return its stream ID."""
        number = self.h2.get_next_available_stream_id()
        self.h2.send_headers(number, GET, end_stream=True)
        self.got[number] = 0
        self.flush()
        return number

    def allow(self, stream: int, size: int) -> None:
        """Increase a stream's window by ``size``."""
        self.h2.increment_flow_control_window(size, stream)
        self.flush()

    def read(self, size: int) -> Deferred[int]:
        """Read ``size`` bytes from the connection, or fewer if no more arrive."""
        return deferToThread(self._read, size)

    def _read(self, size: int) -> int:
        self.sock.settimeout(0.1)
        left = size
        try:
            while left:
                data = self.sock.recv(left)
                if not data:
                    break
                left -= len(data)
                self._hear(data)
        except TimeoutError:
            pass
        return size - left

    def _hear(self, data: bytes) -> None:
        for event in self.h2.receive_data(data):
            if isinstance(event, DataReceived):
                self.got[event.stream_id] += len(event.data)
            elif isinstance(event, StreamEnded):
                self.over.add(event.stream_id)
            elif isinstance(event, StreamReset):
                self.cut.add(event.stream_id)
            elif isinstance(event, ConnectionTerminated):
                self.gone = True


class PaceTestCase(ProxyTestCase):
    def session(self) -> Http2Session:
        """Return the session implementation under test."""
        return ServerSession()

    def reader(self, window: int = WINDOW_MAX, connection_window: int = WINDOW_MAX) -> Reader:
        """Return a connected client with the given window sizes."""
        listening = socket.create_server((LOOPBACK, 0))
        client = Reader(listening.getsockname()[1], window, connection_window)
        self.addCleanup(client.sock.close)
        accepted, address = listening.accept()
        listening.close()
        accepted.setblocking(False)
        incoming = UnreadConnection(accepted, address[:2], EntryPoint(443, scheme=b"https"))
        self.connection = Http2Connection(self.proxy.context, incoming, self.session())
        self.connection.start()
        return client

    async def answer(self, size: int = SIZE) -> Wire:
        """Answer the next request with a body of ``size`` bytes."""
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + b"x" * size)
        await self.settle()
        return wire


class NetworkTests(PaceTestCase):
    """The windows are wide open, and the network is slow."""

    async def test_slow_but_steady(self) -> None:
        """A client that sustains the minimum rate is not cut off, even with several streams."""
        client = self.reader()
        streams = [client.ask() for _ in range(3)]
        wires = [await self.answer() for _ in streams]
        for _ in range(30):
            await client.read(30_000)
            await self.settle()
            self.advance(40)
        self.assertEqual(client.cut, set())
        self.assertFalse(self.connection.closed)
        self.assertFalse(any(wire.over for wire in wires))

    async def test_client_that_reads_too_slowly_is_reset(self) -> None:
        """A client that reads too slowly is reset, and its backend connection is closed."""
        client = self.reader()
        client.ask()
        wire = await self.answer()
        with self.assertRaises(ConnectionResetError):
            for _ in range(10):
                await client.read(3000)
                await self.settle()
                self.advance(40)
        await wire.end()

    async def test_nothing_is_lost_at_the_end(self) -> None:
        """The last response arrives in full even if the proxy already considers the client idle."""
        client = self.reader()
        number = client.ask()
        await self.answer(900_000)
        for _ in range(8):
            await client.read(20_000)
            await self.settle()
            self.advance(40)
        await client.read(SIZE)
        await self.settle()
        self.assertEqual((client.got[number], client.over), (900_000, {number}))
        for _ in range(5):
            self.advance(76)
            await client.read(SIZE)
        self.assertTrue(client.gone)
        self.assertTrue(self.connection.closed)

    async def test_shutdown_waits_for_a_client_that_is_still_reading(self) -> None:
        """A graceful shutdown waits for a client that is still reading its response."""
        client = self.reader()
        number = client.ask()
        await self.answer(300_000)
        self.proxy.context.draining = True
        self.connection.drain()
        await self.settle()
        for _ in range(5):
            await client.read(30_000)
            await self.settle()
            self.advance(5)
        await client.read(SIZE)
        self.assertEqual((client.got[number], client.over), (300_000, {number}))


class WindowTests(PaceTestCase):
    """The network is fast, and the client opens its windows slowly."""

    async def test_slow_but_steady(self) -> None:
        """A stream whose window keeps opening in small steps is not reset."""
        client = self.reader(window=65_535)
        number = client.ask()
        wire = await self.answer()
        for _ in range(20):
            await client.read(SIZE)
            client.allow(number, 10_000)
            await self.settle()
            self.advance(40)
        self.assertEqual(client.cut, set())
        self.assertFalse(wire.over)

    async def test_at_the_end_of_a_body(self) -> None:
        """Data still queued after the app has finished gets the same time to be read."""
        client = self.reader(window=1000)
        number = client.ask()
        await self.answer(60_000)
        for _ in range(6):
            await client.read(SIZE)
            client.allow(number, 10_000)
            await self.settle()
            self.advance(40)
        await client.read(SIZE)
        self.assertEqual((client.got[number], client.over), (60_000, {number}))

    async def test_stream_whose_window_never_opens_is_reset(self) -> None:
        """A stream whose window never opens is reset, and its backend connection is closed."""
        client = self.reader(window=0)
        number = client.ask()
        wire = await self.answer()
        self.advance(61)
        await client.read(SIZE)
        self.assertEqual(client.cut, {number})
        await wire.end()

    async def test_stream_whose_window_opens_bytewise_is_reset(self) -> None:
        """A stream whose window opens a byte at a time is reset, while other streams continue."""
        client = self.reader(window=1)
        slow, well = client.ask(), client.ask()
        wires = [await self.answer() for _ in range(2)]
        for _ in range(10):
            if slow not in client.cut:
                client.allow(slow, 1)
            client.allow(well, 10_000)
            await self.settle()
            self.advance(20)
            await client.read(SIZE)
        self.assertEqual(client.cut, {slow})
        self.assertEqual([wire.over for wire in wires].count(True), 1)

    async def test_much_at_once(self) -> None:
        """After reading megabytes at once, a client has minutes to open its window again."""
        client = self.reader(window=5_000_000)
        number = client.ask()
        wire = await self.answer()
        while await client.read(SIZE):
            await self.settle()
        self.assertEqual(client.got[number], 5_000_000)
        for _ in range(4):
            self.advance(60)
            await self.settle()
        client.allow(number, 5_000_000)
        while await client.read(SIZE):
            await self.settle()
        self.assertEqual(client.got[number], 10_000_000)
        self.assertFalse(wire.over)
        for _ in range(11):
            self.advance(60)
            await self.settle()
        await client.read(SIZE)
        self.assertEqual(client.cut, {number})

    async def test_the_connections_window(self) -> None:
        """Streams that wait their turn for the connection window are not reset."""
        client = self.reader(connection_window=65_535)
        streams = [client.ask() for _ in range(3)]
        wires = [await self.answer() for _ in streams]
        for _ in range(20):
            await client.read(SIZE)
            client.h2.increment_flow_control_window(7_000)
            client.flush()
            await self.settle()
            self.advance(40)
        self.assertEqual(client.cut, set())
        self.assertFalse(any(wire.over for wire in wires))


class HyperWindowTests(WindowTests):
    """The same tests with hyper-h2."""

    def session(self) -> Http2Session:
        return HyperSession()
