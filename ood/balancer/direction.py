"""One direction of a relayed TCP connection.

Short exchanges are copied through a buffer that all connections share: a pipe would cost more
than it saves. After two full buffers in a row a direction counts as bulk, and the kernel moves
its data through a pipe with splice(2).
"""

from __future__ import annotations

import fcntl
import os
import socket
from contextlib import suppress
from typing import NamedTuple

PIPE_BYTES = 1 << 20
"""Requested pipe capacity: the default maximum for unprivileged users."""

IDLE_PIPES_MAX = 64
"""Idle pipes to keep; each may pin its size in memory."""


class Pipe(NamedTuple):
    """The two descriptors of a kernel pipe, for splice(2)."""

    read_end: int
    write_end: int


class PipePool:
    """A pool of empty kernel pipes, which the TCP relay reuses for splice(2)."""

    def __init__(self) -> None:
        self._idle: list[Pipe] = []

    def acquire(self) -> Pipe | None:
        """Return an empty pipe; None when the machine is out of descriptors."""
        if self._idle:
            return self._idle.pop()
        try:
            pipe = Pipe(*os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC))
        except OSError:
            return None
        with suppress(OSError):  # over the user's quota, 64 KiB will do
            fcntl.fcntl(pipe.write_end, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        return pipe

    def release(self, pipe: Pipe) -> None:
        """Return an empty pipe to the pool."""
        if len(self._idle) < IDLE_PIPES_MAX:
            self._idle.append(pipe)
        else:
            self.discard(pipe)

    @staticmethod
    def discard(pipe: Pipe) -> None:
        """Close a pipe that may not be empty."""
        os.close(pipe.read_end)
        os.close(pipe.write_end)

    def close(self) -> None:
        while self._idle:
            self.discard(self._idle.pop())


BUFFER_BYTES = 65536
"""Size of the shared buffer; larger ones don't make copying faster."""

BULK_READS = 2
"""Full buffers in a row after which a direction is spliced."""

READS_PER_TURN = 16
"""Reads in one direction before other connections get a turn."""

_buffer = memoryview(bytearray(BUFFER_BYTES))
_SPLICE = os.SPLICE_F_NONBLOCK | os.SPLICE_F_MOVE


class RelayDirection:
    """Copies data from one socket to another, for one direction of a relayed connection.

    :ivar finished: the source has ended and the sink was shut down.
    """

    __slots__ = (
        "_full_reads",
        "_pending",
        "_pipe",
        "_piped",
        "_pipes",
        "_sink",
        "_source",
        "bytes_read",
        "finished",
        "reads",
    )

    def __init__(self, source: socket.socket, sink: socket.socket, pipes: PipePool) -> None:
        self._source = source
        self._sink = sink
        self._pipes = pipes
        self._pipe: Pipe | None = None
        self._piped = 0
        self._pending: bytes = b""
        self._full_reads = 0
        self.finished = False
        self.bytes_read = 0
        self.reads = 0

    @property
    def blocked(self) -> bool:
        """Whether data is waiting to be written to the sink."""
        return bool(self._pending) or self._piped > 0

    def pump(self, *, ended: bool) -> bool:
        """Relay available data; return False if more may be ready immediately.

        :param ended: whether the source has ended, so that it has to be read completely.
        """
        for _ in range(READS_PER_TURN):
            if self.finished or not self._flush():
                return True
            size = self._fill() if self._pipe is not None else self._copy()
            if size < 0:
                return True
            if size == 0:
                self._finish()
                return True
            self.bytes_read += size
            self.reads += 1
            # A short read means that the source is drained, unless an EOF is pending.
            if size < BUFFER_BYTES and not ended and not self.blocked and self._pipe is None:
                return True
        return False

    def _copy(self) -> int:
        """Read once and write; return the size, 0 at EOF, or -1 if the read would block."""
        try:
            size = self._source.recv_into(_buffer)
        except BlockingIOError:
            return -1
        if size == 0:
            return 0
        self._detect_bulk(size)
        data = _buffer[:size]
        try:
            sent = self._sink.send(data)
        except BlockingIOError:
            sent = 0
        if sent < size:
            self._pending = bytes(data[sent:])
        return size

    def _detect_bulk(self, size: int) -> None:
        self._full_reads = self._full_reads + 1 if size == BUFFER_BYTES else 0
        if self._full_reads >= BULK_READS:
            self._pipe = self._pipes.acquire()
            self._full_reads = 0

    def _fill(self) -> int:
        """Fill the empty pipe from the source."""
        assert self._pipe is not None
        try:
            size = os.splice(self._source.fileno(), self._pipe.write_end, PIPE_BYTES, flags=_SPLICE)
        except BlockingIOError:
            return -1
        self._piped = size
        return size

    def _flush(self) -> bool:
        """Write buffered data; return whether none is left."""
        try:
            while self._pending:
                sent = self._sink.send(self._pending)
                self._pending = self._pending[sent:]
            while self._piped:
                assert self._pipe is not None
                self._piped -= os.splice(
                    self._pipe.read_end, self._sink.fileno(), self._piped, flags=_SPLICE
                )
        except BlockingIOError:
            return False
        return True

    def release_pipe(self) -> None:
        """Return an empty pipe to the pool; the next bulk transfer takes another one."""
        if self._pipe is not None and not self._piped:
            self._pipes.release(self._pipe)
            self._pipe = None

    def _finish(self) -> None:
        self.finished = True
        self.release_pipe()
        self._sink.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        if self._pipe is not None:
            self._pipes.discard(self._pipe) if self._piped else self._pipes.release(self._pipe)
            self._pipe = None
