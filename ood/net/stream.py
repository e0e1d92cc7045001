"""A connected stream socket that is its own reactor descriptor.

Twisted's transports cost about twice as much for each event. A :class:`Stream` reads and writes
immediately if possible, uses the reactor only if necessary, and notifies its owner by overridden
methods. It never does so from within its own methods: a failed write sets :attr:`Stream.broken`.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from fcntl import ioctl
from termios import TIOCOUTQ
from typing import Final, Protocol, cast

from mypy_extensions import mypyc_attr
from twisted.internet.interfaces import IReactorFDSet, IReadWriteDescriptor
from twisted.python.failure import Failure
from zope.interface import classImplements

from ood.common.handshake import Handshake, WriteFirstError
from ood.net.closing import UntrustedSocket
from ood.net.listen import RawSocket

READ_BYTES: Final = 16_384
"""Initial read size; most messages are shorter."""
READ_BYTES_MAX: Final = 122_880
"""Read size for bulk data: a quarter less work for large bodies than half this size. From 128 KiB
on, glibc maps new memory for each read, which costs more than it saves.
"""
WRITE_HIGH_BYTES: Final = 262_144
"""High-water mark at which producers should pause; it bounds a stream's memory."""
WRITE_LOW_BYTES: Final = 65_536
"""Low-water mark at which producers resume: enough to keep the socket busy meanwhile."""


_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
DONTWAIT: Final = int(socket.MSG_DONTWAIT)  # the enumeration's own operators take a microsecond
SEND_LAST: Final = DONTWAIT | int(socket.MSG_MORE)
"""Flags for the last write before closing, so that data and FIN share a packet."""


SEND_BYTES_MAX = 1 << 20
"""Maximum size of one sendfile call: reading uncached data blocks all other connections."""


class OpenFile(Protocol):
    """An open file that a :class:`Stream` can send with sendfile.

    :ivar descriptor: for reading.
    """

    descriptor: int

    def close(self) -> None:
        """Close the file; idempotent."""


class FilePart:
    """A range of a file that remains to be sent.

    :ivar left: its size.
    """

    __slots__ = ("_file", "_position", "left")

    def __init__(self, file: OpenFile, start: int, length: int) -> None:
        self._file = file
        self._position = start
        self.left = length

    def send(self, descriptor: int) -> int:
        """Send as much as possible; return the number of bytes sent.

        :raises BlockingIOError: the socket's buffer is full.
        :raises OSError: the connection is broken, or the file was truncated.
        """
        count = min(self.left, SEND_BYTES_MAX)
        sent = os.sendfile(descriptor, self._file.descriptor, self._position, count)
        if not sent:
            raise OSError(errno.EIO, "the file has become shorter")
        self._position += sent
        self.left -= sent
        return sent

    def close(self) -> None:
        self._file.close()


@mypyc_attr(allow_interpreted_subclasses=True)
class Stream:
    """A connected (or connecting) stream socket: TCP, or one end of a unix pair.

    It does not read before :meth:`resume_reading`.  Subclasses override
    :meth:`received`, :meth:`ended`, :meth:`backed_up`, :meth:`drained`, :meth:`flushed`,
    :meth:`handshaking`, :meth:`connected`, :meth:`failed` and :meth:`gone`.

    :param handshake: a handshake to complete before any data is exchanged.
    :ivar sock: the socket.
    :ivar backlog: bytes accepted by :meth:`write` that the kernel has not taken yet.
    :ivar sent: bytes that the kernel has taken.
    :ivar connecting: the connection is not established yet; writes are kept.
    :ivar broken: whether a write has failed; no callback was called for it.
    :ivar error: the socket's error, if it reported one.
    :ivar closed: the socket is closed; nothing is called after that.
    """

    __slots__ = (
        "_fd",
        "_finishing",
        "_out",
        "_queued_files",
        "_reactor",
        "_read_bytes",
        "_read_needs_write",
        "_reading",
        "_shutdown_pending",
        "_unfinished_handshake",
        "_writing",
        "backlog",
        "broken",
        "closed",
        "connecting",
        "error",
        "sent",
        "sock",
    )

    def __init__(
        self,
        reactor: IReactorFDSet,
        sock: RawSocket,
        *,
        connecting: bool = False,
        handshake: Handshake | None = None,
    ) -> None:
        self.sock = sock
        self.backlog = 0
        self.sent = 0
        self.connecting = connecting
        self.broken = False
        self.closed = False
        self.error: OSError | None = None
        self._unfinished_handshake = handshake
        self._reactor = reactor
        self._fd = sock.fileno()
        self._out: list[bytes | memoryview | FilePart] = []
        self._queued_files = 0  # number of FileParts in _out
        self._reading = False
        self._read_bytes = READ_BYTES
        self._writing = False
        self._finishing = False
        self._shutdown_pending = False
        self._read_needs_write = False  # reading waits until the socket is writable
        if connecting:
            self._start_writing()

    # Overridden by subclasses.

    def received(self, data: bytes) -> None: ...

    def ended(self) -> None:
        """Called when the peer will send no more; reading has stopped."""

    def backed_up(self) -> None:
        """Called when a write left a backlog. Must neither write nor close."""

    def drained(self) -> None:
        """Called when the backlog has fallen to the low-water mark."""

    def flushed(self) -> None:
        """Called when some of the backlog was sent."""

    def handshaking(self) -> None:
        """Called when the connection is established, and the handshake begins."""

    def connected(self) -> None: ...

    def failed(self) -> None:
        """Called when the connection broke, or couldn't be established; :meth:`gone` follows."""

    def gone(self) -> None:
        """Called when the socket is closed; the last call, exactly once."""

    # Called by owners.

    def resume_reading(self) -> None:
        if not self._reading and not self.closed:
            self._reading = True
            self._reactor.addReader(self)

    def pause_reading(self) -> None:
        """Stop reading; the peer is blocked when the kernel's buffer is full."""
        if self._reading:
            self._reading = False
            self._reactor.removeReader(self)

    def write(self, data: bytes, *, last: bool = False) -> None:
        """Send ``data``, immediately if nothing is queued.

        :param last: the stream is closed right after it: data and end then share a packet.
        """
        if not self._out and not self.connecting and not self.closed:
            try:
                sent = self.sock.send(data, SEND_LAST if last else DONTWAIT)
            except BlockingIOError:
                sent = 0
            except OSError:
                self.broken = True
                return
            self.sent += sent
            if sent == len(data):
                return
            self._queue(memoryview(data)[sent:])
        elif data:
            self._queue(data)

    def undelivered(self) -> int:
        """Return how many of the written bytes the peer has not acknowledged yet."""
        try:
            ioctl(self._fd, TIOCOUTQ, left := bytearray(4))
        except OSError:
            return self.backlog
        return self.backlog + int.from_bytes(left, sys.byteorder)

    def write_file(self, file: OpenFile, start: int, length: int) -> FilePart | None:
        """Send part of a file with sendfile, after earlier writes.

        Return None, with no effect, if this socket doesn't support it. Otherwise the stream owns
        and closes the file, and the result tracks how much is left to send.
        """
        sock: object = self.sock
        if not isinstance(sock, RawSocket) or isinstance(sock, UntrustedSocket):
            return None  # an app with a copy can make it blocking at any time
        os.set_blocking(self._fd, False)  # there is no MSG_DONTWAIT for sendfile()
        part = FilePart(file, start, length)
        if self.closed or self.broken:
            part.close()
            return part
        self._out.append(part)
        self._queued_files += 1
        self._add_backlog(length)
        return part

    def end_writing(self) -> None:
        """Close the writing side once everything is written."""
        if self._out or self.connecting:
            self._shutdown_pending = True
            return
        try:
            self.sock.shutdown(socket.SHUT_WR)
        except BlockingIOError:
            self._shutdown_pending = True
            self._start_writing()
        except OSError:
            self.broken = True

    def finish(self) -> None:
        """Close once everything written has been sent."""
        if self._out and not self.broken:
            self._finishing = True
            self.pause_reading()
        else:
            self.close()

    def close(self) -> None:
        """Close at once; data that the kernel has accepted is still delivered."""
        if self.closed:
            return
        self.closed = True
        self._release()
        self.sock.close()
        self.gone()

    def detach(self) -> None:
        """End like :meth:`close`, but leave the socket open for a new owner."""
        self.closed = True
        self._release()
        self.gone()

    def reset(self) -> None:
        """Close at once so that the peer sees an error instead of a regular end."""
        if not self.closed:
            try:
                self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            except OSError:
                self.broken = True
            self.close()

    # The reactor's side.

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return type(self).__name__

    def doRead(self) -> None:
        if self.connecting:
            self._queue_handshake()
            return
        try:
            data = self.sock.recv(self._read_bytes, DONTWAIT)
        except BlockingIOError as blocked:
            if isinstance(blocked, WriteFirstError):
                self._read_needs_write = True
                self._reactor.removeReader(self)
                self._start_writing()
            return
        except OSError as error:
            self._fail(error)
            return
        size = len(data)
        if size:
            self._read_bytes = READ_BYTES if size < READ_BYTES else READ_BYTES_MAX
            self.received(data)
        else:
            self.pause_reading()
            self.ended()

    def doWrite(self) -> None:
        if self.connecting and not self._finish_connecting():
            return
        if self._read_needs_write and not self._retry_read():
            return
        try:
            if self._out:
                self._send_queue()
        except BlockingIOError:
            return
        except OSError as error:
            self._fail(error)
            return
        if not self._out and not self._read_needs_write:
            self._stop_writing()

    def connectionLost(self, _reason: Failure) -> None:
        if not self.closed:
            self._fail(self._pending_error())

    def _pending_error(self) -> OSError | None:
        """Return and clear the socket's pending error."""
        number = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        return OSError(number, os.strerror(int(number))) if number else None

    def _finish_connecting(self) -> bool:
        error = self._pending_error()
        if error is not None:
            self._fail(error)
            return False
        if self._unfinished_handshake is not None:
            self._queue_handshake()
            return False
        self.connecting = False
        self.connected()
        return not self.closed

    def _queue_handshake(self) -> None:
        """Queue the next step of the handshake."""
        assert self._unfinished_handshake is not None
        self._leave_reactor()
        if not self._unfinished_handshake.begun:
            self.handshaking()
        self._unfinished_handshake.queue(self)

    def step(self) -> None:
        """Take the next step of the handshake; its queue calls this."""
        if self.closed or self._unfinished_handshake is None:
            return
        try:
            self.sock = self._unfinished_handshake.step(self.sock)
        except WriteFirstError:
            self._start_writing()
        except BlockingIOError:
            self.resume_reading()
        except OSError as error:
            self._fail(error)
        else:
            self._unfinished_handshake = None
            self.connecting = False
            self._start_writing()  # flush data queued during the handshake
            self.connected()

    def give_up(self) -> None:
        self._fail()

    def _retry_read(self) -> bool:
        """Retry a read that had to write first; return False if that closed the stream."""
        self._read_needs_write = False
        if self._reading:
            self._reactor.addReader(self)
            self.doRead()
        return not self.closed

    def _queue(self, data: bytes | memoryview) -> None:
        if self.closed or self.broken:
            return
        self._out.append(data)
        self._add_backlog(len(data))

    def _add_backlog(self, size: int) -> None:
        before = self.backlog
        self.backlog = before + size
        self._start_writing()
        if not before:
            self.backed_up()

    def _send_queue(self) -> None:
        if self._queued_files:
            self._sent(self._send_first())
            return
        waiting = cast("list[bytes | memoryview]", self._out)
        data = waiting[0] if len(waiting) == 1 else b"".join(waiting)
        sent = self.sock.send(data, DONTWAIT)
        self._out = [memoryview(data)[sent:]] if sent < self.backlog else []
        self._sent(sent)

    def _send_first(self) -> int:
        """Send as much of the first queued item as the socket accepts."""
        first = self._out[0]
        if isinstance(first, FilePart):
            sent = first.send(self._fd)
            if not first.left:
                first.close()
                self._queued_files -= 1
                del self._out[0]
        else:
            sent = self.sock.send(first, DONTWAIT)
            rest = memoryview(first)[sent:]
            self._out[:1] = [rest] if rest else []
        return sent

    def _sent(self, count: int) -> None:
        before, self.backlog = self.backlog, self.backlog - count
        self.sent += count
        self.flushed()
        if self.backlog <= WRITE_LOW_BYTES < before and not self.closed:
            self.drained()

    def _start_writing(self) -> None:
        if not self._writing:
            self._writing = True
            self._reactor.addWriter(self)

    def _stop_writing(self) -> None:
        if self._writing:
            self._writing = False
            self._reactor.removeWriter(self)
        if self._finishing:
            self.close()
        elif self._shutdown_pending and not self.closed:
            self._shutdown_pending = False
            self.end_writing()

    def _leave_reactor(self) -> None:
        self.pause_reading()
        if self._writing:
            self._writing = False
            self._reactor.removeWriter(self)

    def _release(self) -> None:
        self._leave_reactor()
        for part in self._out if self._queued_files else ():
            if isinstance(part, FilePart):
                part.close()
        self._out, self._queued_files = [], 0
        self.backlog = 0

    def _fail(self, error: OSError | None = None) -> None:
        if not self.closed:
            self.error = error
            self.broken = True
            self.closed = True
            self._release()
            self.sock.close()
            self.failed()
            self.gone()


classImplements(Stream, IReadWriteDescriptor)  # a decorator would keep mypyc from making it native
