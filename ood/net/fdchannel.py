"""A non-blocking unix stream that carries bytes and descriptors, both ways."""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections import deque
from collections.abc import Callable, Sequence

from twisted.internet.interfaces import (
    IDelayedCall,
    IReactorFDSet,
    IReactorTime,
    IReadWriteDescriptor,
)
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.net.closing import close_in_background

READ_BYTES = 65_536
"""Read size: the same as libuv's, and as the longest message."""
MESSAGE_DESCRIPTORS_MAX = 16
"""Maximum descriptors per read. Peers send one per message, and the kernel never merges those."""
QUEUE_BYTES_MAX = 1 << 20
"""Maximum queued bytes; a peer that falls further behind has stopped reading."""
QUEUE_MESSAGES_MAX = 1024
"""Maximum queued messages; each can hold one of the process's few thousand descriptors."""
RETRY_SECONDS = 0.02
"""Pause after the kernel refused a descriptor because too many are in flight."""

_RETRIED = frozenset({errno.ETOOMANYREFS, errno.ENOBUFS, errno.ENOMEM})
ANCILLARY_BYTES = socket.CMSG_SPACE(253 * 4)
"""Room for the kernel's maximum number of descriptors (SCM_MAX_FD). The kernel would close any that
don't fit, blocking this process on lingering sockets.
"""
_SCM_RIGHTS = (socket.SOL_SOCKET, socket.SCM_RIGHTS)
_pack = struct.Struct("i").pack

ReceiveCallback = Callable[[bytes, list[int]], None]


def descriptors_in(ancillary: Sequence[tuple[int, int, bytes]]) -> list[int]:
    """Return the file descriptors in the ancillary data of a ``recvmsg`` call."""
    found: list[int] = []
    for level, kind, data in ancillary:
        if (level, kind) == _SCM_RIGHTS:
            found += struct.unpack(f"{len(data) // 4}i", data[: len(data) // 4 * 4])
    return found


def close_all(descriptors: list[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)


@implementer(IReadWriteDescriptor)
class FdChannel:
    """One end of a descriptor-passing stream, driven by the reactor.

    :ivar received: called with bytes and the descriptors that came with them, which then belong
        to the callee.  May be replaced at any time.
    :ivar lost: called once, when the peer is gone or broke the rules; not after :meth:`close`.
    :ivar blocked_changed: called with whether the peer has stopped reading.
    :param queue_bytes: limit of the send queue in bytes; ``queue_messages`` limits its length.
    """

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        sock: socket.socket,
        received: ReceiveCallback,
        lost: Callable[[], None],
        *,
        queue_bytes: int = QUEUE_BYTES_MAX,
        queue_messages: int = QUEUE_MESSAGES_MAX,
    ) -> None:
        sock.setblocking(False)
        self._queue_bytes_max = queue_bytes
        self._queue_messages_max = queue_messages
        self._reactor = reactor
        self._clock = clock
        self._sock = sock
        self._sendmsg = sock.sendmsg
        self._queue: deque[tuple[bytes, int]] = deque()
        self._queued_bytes = 0
        self._retry: IDelayedCall | None = None
        self._pause: IDelayedCall | None = None
        self.received = received
        self.lost = lost
        self.blocked_changed: Callable[[bool], None] = lambda _: None
        self.open = True

    def start(self) -> None:
        self._reactor.addReader(self)

    def pause_reading(self, seconds: float) -> None:
        """Leave the peer's messages in the kernel for a while."""
        if self.open and self._pause is None:
            self._reactor.removeReader(self)
            self._pause = self._clock.callLater(seconds, self._resume_reading)

    def _resume_reading(self) -> None:
        self._pause = None
        self.start()

    @property
    def sock(self) -> socket.socket:
        """The socket, for its options and names."""
        return self._sock

    @property
    def blocked(self) -> bool:
        """Whether messages are queued because the peer isn't reading."""
        return bool(self._queue)

    @property
    def full(self) -> bool:
        """Whether no further message can be queued."""
        return len(self._queue) >= self._queue_messages_max

    def fileno(self) -> int:
        return self._sock.fileno()

    def logPrefix(self) -> str:
        return "fdchannel"

    def send(self, data: bytes, fd: int = -1) -> bool:
        """Send ``data``, and ``fd`` with its first byte; return False if that is impossible.

        The caller keeps ``fd`` and may close it afterwards.  It becomes non-blocking: libuv takes
        it as it is, and on a blocking socket one client that doesn't read would stop the whole
        process in the middle of a write.
        """
        if fd >= 0:
            os.set_blocking(fd, False)
        if self._queue or not self.open:
            return self.open and self._enqueue(data, fd)
        try:
            sent = self._sendmsg((data,), ((*_SCM_RIGHTS, _pack(fd)),) if fd >= 0 else ())
        except OSError as error:
            return self._not_sent(error, data, fd)
        return sent == len(data) or self._enqueue(data[sent:], -1)

    def _not_sent(self, error: OSError, data: bytes, fd: int) -> bool:
        if error.errno != errno.EAGAIN and error.errno not in _RETRIED:
            return False  # the reader will detect what happened to the peer
        return self._enqueue(data, fd, pause=error.errno in _RETRIED)

    def _enqueue(self, data: bytes, fd: int, *, pause: bool = False) -> bool:
        if self.full or self._queued_bytes + len(data) > self._queue_bytes_max:
            return False
        try:
            duplicate = os.dup(fd) if fd >= 0 else -1
        except OSError:
            return False
        first = not self._queue
        self._queue.append((data, duplicate))
        self._queued_bytes += len(data)
        if first:
            self.blocked_changed(True)
            self._write_later(pause=pause)
        return True

    def _write_later(self, *, pause: bool) -> None:
        if pause:
            self._reactor.removeWriter(self)
            self._retry = self._clock.callLater(RETRY_SECONDS, self._resume)
        else:
            self._reactor.addWriter(self)

    def _resume(self) -> None:
        self._retry = None
        self._reactor.addWriter(self)

    def doWrite(self) -> None:
        while self._queue:
            data, fd = self._queue[0]
            try:
                sent = self._sendmsg((data,), ((*_SCM_RIGHTS, _pack(fd)),) if fd >= 0 else ())
            except OSError as error:
                self._still_blocked(error)
                return
            self._queue.popleft()
            self._queued_bytes -= sent
            if fd >= 0:
                close_in_background((fd,))
            if sent < len(data):
                self._queue.appendleft((data[sent:], -1))
        self._reactor.removeWriter(self)
        self.blocked_changed(False)

    def _still_blocked(self, error: OSError) -> None:
        if error.errno in _RETRIED:
            self._write_later(pause=True)
        elif error.errno != errno.EAGAIN:
            self._reactor.removeWriter(self)  # the reader finds the end of the stream

    def doRead(self) -> None:
        try:
            data, ancillary, flags, _ = self._sock.recvmsg(
                READ_BYTES, ANCILLARY_BYTES, socket.MSG_CMSG_CLOEXEC
            )
        except BlockingIOError:
            return
        except OSError:
            self._end()
            return
        descriptors = descriptors_in(ancillary)
        if not data or flags & socket.MSG_CTRUNC or len(descriptors) > MESSAGE_DESCRIPTORS_MAX:
            close_in_background(descriptors)
            self._end()
            return
        self.received(data, descriptors)

    def connectionLost(self, reason: Failure) -> None:  # noqa: ARG002 - the reactor's signature
        self._end()

    def _end(self) -> None:
        if self.open:
            self.close()
            self.lost()

    def release(self) -> socket.socket:
        """Return the socket, which is now the caller's; ``lost`` is not called."""
        sock = self._sock.dup()
        self.close()
        return sock

    def close(self) -> None:
        """Close the socket and drop queued messages; ``lost`` is not called."""
        if not self.open:
            return
        self.open = False
        self._reactor.removeReader(self)
        self._reactor.removeWriter(self)
        for call in (self._retry, self._pause):
            if call is not None:
                call.cancel()
        self._retry = self._pause = None
        close_in_background(fd for _, fd in self._queue if fd >= 0)
        self._queue.clear()
        close_in_background((self._sock.detach(),))
