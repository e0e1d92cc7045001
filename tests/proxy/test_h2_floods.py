"""HTTP/2 floods against each library, and the limit on data buffered for clients."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable, Iterator

from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.bufferbudget import BufferBudget
from ood.proxy.core import minrate
from ood.proxy.core.minrate import FRAMING_BYTES_MAX, FRAMING_BYTES_PER_SECOND, FrameFloodLimit
from ood.proxy.http2 import connection
from ood.proxy.http2.connection import Http2Connection
from ood.proxy.http2.session import Http2Session
from ood.proxy.listener import EntryPoint, UnreadConnection
from tests.proxy.h2client import POST
from tests.proxy.hypersession import HyperSession
from tests.proxy.support import LOOPBACK
from tests.proxy.test_h2_minrate import PaceTestCase
from tests.support import h2frames

HOST = "site.localhost"
PIECE_BYTES = 65_536
SECONDS = 60


class FramingTests(SynchronousTestCase):
    def test_what_is_asked_for_counts_for_it(self) -> None:
        """Frames don't count as a flood as long as they carry requests or bodies."""
        framing = FrameFloodLimit(0)
        for _ in range(1000):
            framing.credit += 1000
            self.assertFalse(framing.is_exceeded_by(1000, 0))
        self.assertFalse(framing.is_exceeded_by(FRAMING_BYTES_MAX, 0))
        self.assertTrue(framing.is_exceeded_by(1, 0))

    def test_low_rate_of_frames_is_allowed_indefinitely(self) -> None:
        """A low rate of frames, such as occasional pings, is allowed indefinitely."""
        framing = FrameFloodLimit(0)
        for second in range(100_000):
            self.assertFalse(framing.is_exceeded_by(FRAMING_BYTES_PER_SECOND, second))


class Holding:
    """A fake connection that records being reset."""

    def __init__(self, buffers: BufferBudget) -> None:
        self.buffers = buffers
        self.cut = False

    def reset(self) -> None:
        self.cut = True
        self.buffers.set_size(self, 0)


class BufferBudgetTests(SynchronousTestCase):
    def test_the_one_with_most_goes(self) -> None:
        """Over budget, only the largest holder is reset, whichever one grew."""
        buffers = BufferBudget(Clock(), 100)
        first, second, third = (Holding(buffers) for _ in range(3))
        buffers.set_size(first, 40)
        buffers.set_size(second, 50)
        buffers.set_size(third, 10)
        self.assertEqual(buffers.total, 100)
        buffers.set_size(third, 11)
        self.assertEqual([first.cut, second.cut, third.cut], [False, True, False])
        self.assertEqual(buffers.total, 51)
        buffers.set_size(first, 101)
        self.assertEqual((first.cut, buffers.total), (True, 11))
        buffers.set_size(third, 0)
        self.assertEqual(buffers.total, 0)


class FloodTests(PaceTestCase):
    """Floods of raw frames over a plain socket."""

    def raw(self) -> socket.socket:
        """Return a connected client."""
        listening = socket.create_server((LOOPBACK, 0))
        client = socket.create_connection(listening.getsockname())
        self.addCleanup(client.close)
        accepted, address = listening.accept()
        listening.close()
        accepted.setblocking(False)
        incoming = UnreadConnection(accepted, address[:2], EntryPoint(443, scheme=b"https"))
        self.connection = Http2Connection(self.proxy.context, incoming, self.session())
        self.connection.start()
        return client

    async def cut_off(self, flood: Callable[[str], Iterator[bytes]]) -> None:
        """Send a flood and assert that the proxy closes the connection before the flood ends."""
        client = self.raw()
        ended = await deferToThread(is_cut_off, client, h2frames.preface(), flood(HOST))
        self.assertTrue(ended, flood.__name__)
        client.close()
        await self.eventually(lambda: self.connection.closed)
        self.assertEqual(self.proxy.context.counters.in_flight, 0)
        self.assertEqual(self.proxy.context.buffers.total, 0)

    async def test_each_flood_is_closed_and_leaves_nothing_behind(self) -> None:
        """Each flood gets its connection closed and leaves no requests or buffers behind."""
        for flood in h2frames.FLOODS:
            await self.cut_off(flood)


class HyperFloodTests(FloodTests):
    """The same tests with hyper-h2, which is slow, so the limits are cut to a fifth."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(minrate, "FRAMING_BYTES_MAX", FRAMING_BYTES_MAX // 5)
        self.patch(connection, "RESET_BURST", connection.RESET_BURST // 5)

    def session(self) -> Http2Session:
        return HyperSession()


def is_cut_off(client: socket.socket, preface: bytes, flood: Iterator[bytes]) -> bool:
    """Send frames while reading; return whether the connection closed before all were sent."""
    waiting = bytearray(preface)
    try:
        for one in flood:
            waiting += one
            if len(waiting) < PIECE_BYTES:
                continue
            client.settimeout(SECONDS)
            client.sendall(waiting)
            waiting.clear()
            client.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                while client.recv(PIECE_BYTES):
                    pass
                return True
    except TimeoutError:
        return False
    except OSError:
        return True
    return False


class KeptTests(PaceTestCase):
    """Data buffered because of slow clients or apps is limited across all connections."""

    def limit(self, most: int) -> BufferBudget:
        """Set the buffer budget shared by all connections."""
        buffers = self.proxy.context.buffers = BufferBudget(self.clock, most)
        return buffers

    async def answer_and_close(self, size: int) -> None:
        """Answer the next request with ``size`` bytes and ``Connection: close``."""
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        head = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % size
        wire.send(head + b"x" * size)
        await self.settle()

    async def test_client_with_the_most_unread_data_is_cut_off_first(self) -> None:
        """Of the clients that don't read, the one with the most buffered data is cut off first."""
        buffers = self.limit(700_000)
        small = self.reader(window=0)
        small.ask()
        await self.answer_and_close(1000)
        first = self.connection
        self.assertEqual(buffers.total, 1000)
        large = self.reader(window=0)
        second = self.connection
        for _ in range(20):
            if second.closed:
                break
            large.ask()
            await self.answer_and_close(100_000)
        self.assertTrue(second.closed)
        self.assertFalse(first.closed)
        self.assertEqual(buffers.total, 1000)
        first.close()
        self.assertEqual(buffers.total, 0)

    async def test_client_is_cut_off_when_unread_uploads_exceed_the_budget(self) -> None:
        """A client is cut off when uploads that no app reads exceed the budget."""
        buffers = self.limit(50_000)
        self.app.backends.clear()
        self.app.why_none = None
        client = self.reader()
        for _ in range(2):
            number = client.h2.get_next_available_stream_id()
            client.h2.send_headers(number, POST)
            client.got[number] = 0
            client.flush()
            for _ in range(12):
                if self.connection.closed:
                    break
                client.h2.send_data(number, b"x" * 2_500)
                client.flush()
                await self.settle()
            await self.eventually(lambda: self.connection.closed or buffers.total == 30_000)
        self.assertTrue(self.connection.closed)
        self.assertEqual(buffers.total, 0)
