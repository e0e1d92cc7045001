from __future__ import annotations

import os
import socket

from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.common.handshake import WriteFirstError
from ood.net.closing import as_untrusted
from ood.net.stream import READ_BYTES, READ_BYTES_MAX, WRITE_HIGH_BYTES, WRITE_LOW_BYTES, Stream


class Recorder(Stream):
    """A stream that records its callbacks."""

    def __init__(self, reactor: MemoryReactor, sock: socket.socket, connecting: bool = False):
        self.told: list[object] = []
        super().__init__(reactor, sock, connecting=connecting)

    def received(self, data: bytes) -> None:
        self.told.append(data)

    def ended(self) -> None:
        self.told.append("ended")

    def drained(self) -> None:
        self.told.append("drained")

    def flushed(self) -> None:
        if "flushed" not in self.told:
            self.told.append("flushed")

    def connected(self) -> None:
        self.told.append("connected")

    def failed(self) -> None:
        self.told.append("failed")

    def gone(self) -> None:
        self.told.append("gone")


class MemoryFile:
    """A file of zeros."""

    def __init__(self, size: int) -> None:
        self.descriptor = os.memfd_create("zeros")
        os.truncate(self.descriptor, size)

    def close(self) -> None:
        os.close(self.descriptor)


class StreamTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.reactor = MemoryReactor()
        ours, self.peer = socket.socketpair()
        self.stream = Recorder(self.reactor, ours)
        self.addCleanup(self.stream.close)
        self.addCleanup(self.peer.close)

    def writing(self) -> bool:
        return self.stream in self.reactor.getWriters()

    def reading(self) -> bool:
        return self.stream in self.reactor.getReaders()

    def drain_peer(self) -> bytes:
        """Read from the peer until the stream has flushed its backlog."""
        self.peer.setblocking(False)
        data = b""
        while True:
            try:
                part = self.peer.recv(1 << 20)
            except BlockingIOError:
                if not self.writing():
                    return data
                self.stream.doWrite()
                continue
            if not part:
                return data
            data += part

    def fill(self) -> None:
        """Write until the backlog exceeds the high-water mark."""
        while self.stream.backlog <= WRITE_HIGH_BYTES:
            self.stream.write(bytes(100_000))

    def test_accepted_write_does_not_involve_the_reactor(self) -> None:
        """A write that the kernel accepts at once doesn't involve the reactor."""
        self.stream.write(b"abc")
        self.assertEqual(b"abc", self.peer.recv(9))
        self.assertFalse(self.writing())
        self.assertFalse(self.reading())

    def test_stream_reads_when_resumed_and_reports_eof_once(self) -> None:
        """The stream reads after ``resume_reading`` and reports EOF once."""
        self.stream.resume_reading()
        self.peer.send(b"abc")
        self.stream.doRead()
        self.stream.doRead()
        self.peer.shutdown(socket.SHUT_WR)
        self.stream.doRead()
        self.assertEqual([b"abc", "ended"], self.stream.told)
        self.assertFalse(self.reading())

    def test_read_size_grows_in_bulk_and_shrinks_after_a_short_read(self) -> None:
        """The read size grows during a bulk transfer and shrinks after a short read."""
        self.stream.resume_reading()
        self.peer.sendall(bytes(100_000))
        self.stream.doRead()
        self.stream.doRead()
        self.peer.sendall(b"x")
        self.stream.doRead()
        self.peer.sendall(bytes(100_000))
        self.stream.doRead()
        sizes = [len(data) for data in self.stream.told if isinstance(data, bytes)]
        self.assertEqual([READ_BYTES, 100_000 - READ_BYTES, 1, READ_BYTES], sizes)
        self.assertLess(100_000, READ_BYTES_MAX)

    def test_unaccepted_data_is_queued_in_order(self) -> None:
        """Data that the kernel doesn't accept is queued in order; ``drained`` follows later."""
        self.stream.write(b"first")
        self.fill()
        self.stream.write(b"last")
        self.assertTrue(self.writing())
        data = self.drain_peer()
        self.assertTrue(data.startswith(b"first") and data.endswith(b"last"))
        self.assertEqual(0, self.stream.backlog)
        self.assertEqual(["flushed", "drained"], self.stream.told)

    def test_drained_at_the_mark(self) -> None:
        """``drained`` is called at the low-water mark, not after each write."""
        self.fill()
        self.peer.setblocking(False)
        while "drained" not in self.stream.told:
            before = self.stream.backlog
            self.peer.recv(65536)
            self.stream.doWrite()
        self.assertGreater(before, WRITE_LOW_BYTES)
        self.assertLessEqual(self.stream.backlog, WRITE_LOW_BYTES)

    def test_sending_a_file_never_blocks(self) -> None:
        """Sending a file to a peer that doesn't read never blocks, even on a blocking socket."""
        size = 10 * WRITE_HIGH_BYTES
        self.assertIsNotNone(self.stream.write_file(MemoryFile(size), 0, size))
        self.stream.doWrite()
        self.assertTrue(self.writing())
        self.assertEqual(size, len(self.drain_peer()))

    def test_a_file_on_a_held_socket(self) -> None:
        """``write_file`` declines a held socket, which a site could make blocking again."""
        stream = Recorder(self.reactor, as_untrusted(self.stream.sock.dup()))
        self.addCleanup(stream.close)
        file = MemoryFile(1)
        self.addCleanup(file.close)
        self.assertIsNone(stream.write_file(file, 0, 1))

    def test_finish_closes_once_the_backlog_is_sent(self) -> None:
        self.fill()
        self.stream.finish()
        self.assertFalse(self.stream.closed)
        self.drain_peer()
        self.assertEqual("gone", self.stream.told[-1])

    def test_peer_can_still_send_after_writing_has_ended(self) -> None:
        """After ``end_writing`` the peer gets all data, then EOF, and can still send."""
        self.fill()
        self.stream.end_writing()
        self.assertTrue(self.drain_peer())
        self.assertEqual(b"", self.peer.recv(1))
        self.peer.send(b"x")
        self.stream.doRead()
        self.assertIn(b"x", self.stream.told)

    def test_a_broken_pipe(self) -> None:
        """A write to a closed peer marks the stream as broken but runs no callback."""
        self.peer.close()
        self.stream.write(b"x")
        self.assertTrue(self.stream.broken)
        self.assertEqual([], self.stream.told)
        self.stream.finish()
        self.assertEqual(["gone"], self.stream.told)

    def test_lost_connection_is_reported_only_once(self) -> None:
        self.stream.resume_reading()
        self.stream.connectionLost(Failure(ConnectionError()))
        self.stream.connectionLost(Failure(ConnectionError()))
        self.stream.close()
        self.assertEqual(["failed", "gone"], self.stream.told)
        self.assertFalse(self.reading())


class ConnectingTests(SynchronousTestCase):
    def connecting(self, address: tuple[str, int]) -> Recorder:
        sock = socket.socket()
        sock.setblocking(False)
        sock.connect_ex(address)
        stream = Recorder(MemoryReactor(), sock, connecting=True)
        self.addCleanup(stream.close)
        return stream

    def test_data_written_while_connecting_is_sent_afterwards(self) -> None:
        """Data written while connecting is sent once the connection is established."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            stream = self.connecting(server.getsockname())
            stream.write(b"abc")
            self.assertEqual(3, stream.backlog)
            with server.accept()[0] as peer:
                stream.doWrite()
                self.assertEqual("connected", stream.told[0])
                self.assertEqual(b"abc", peer.recv(9))

    def test_refused_connection_fails_and_is_gone(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server:
            address = server.getsockname()
        stream = self.connecting(address)
        stream.doWrite()
        self.assertEqual(["failed", "gone"], stream.told)


class Owing:
    """A socket that must write before it can read again, as TLS sometimes does."""

    def __init__(self) -> None:
        self.debt = 0
        self.shuts = 0
        self.closed = False

    def fileno(self) -> int:
        return 99

    def recv(self, size: int, flags: int = 0) -> bytes:
        if self.debt:
            self.debt -= 1
            raise WriteFirstError(11, "an answer has to be sent first")
        return b"data"

    def shutdown(self, how: int) -> None:
        if self.debt:
            self.debt -= 1
            raise BlockingIOError(11, "the kernel takes no more")
        self.shuts += 1

    def close(self) -> None:
        self.closed = True


class OwingTests(SynchronousTestCase):
    """Streams on a socket that blocks where a plain socket never would."""

    def setUp(self) -> None:
        self.reactor = MemoryReactor()
        self.sock = Owing()
        self.stream = Recorder(self.reactor, self.sock)

    def test_reading_waits_for_writing(self) -> None:
        """A read that needs a write is retried when the socket is writable, and loses no data."""
        self.sock.debt = 2
        self.stream.resume_reading()
        self.stream.doRead()
        for _ in range(2):
            self.assertEqual([], self.stream.told)
            self.assertNotIn(self.stream, self.reactor.getReaders())
            self.assertIn(self.stream, self.reactor.getWriters())
            self.stream.doWrite()
        self.assertEqual([b"data"], self.stream.told)
        self.assertIn(self.stream, self.reactor.getReaders())
        self.assertNotIn(self.stream, self.reactor.getWriters())

    def test_blocked_read_is_not_retried_once_reading_is_paused(self) -> None:
        self.sock.debt = 1
        self.stream.resume_reading()
        self.stream.doRead()
        self.stream.pause_reading()
        self.stream.doWrite()
        self.assertEqual([], self.stream.told)
        self.assertNotIn(self.stream, self.reactor.getReaders())
        self.assertNotIn(self.stream, self.reactor.getWriters())

    def test_the_end_waits(self) -> None:
        """A shutdown that would block is retried when the socket is writable."""
        self.sock.debt = 2
        self.stream.end_writing()
        for _ in range(2):
            self.assertEqual((0, False), (self.sock.shuts, self.stream.broken))
            self.assertIn(self.stream, self.reactor.getWriters())
            self.stream.doWrite()
        self.assertEqual(1, self.sock.shuts)
        self.assertNotIn(self.stream, self.reactor.getWriters())
