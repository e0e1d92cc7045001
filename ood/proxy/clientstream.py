"""The base of HTTP/1.1 and HTTP/2 client connections: slow-client detection, lingering close."""

from __future__ import annotations

import socket
import struct
from fcntl import ioctl
from termios import FIONREAD

from ood.net.listen import RawSocket
from ood.net.stream import WRITE_HIGH_BYTES
from ood.proxy import limits
from ood.proxy.context import ProxyContext
from ood.proxy.core.minrate import ReadDeadline
from ood.proxy.meteredstream import MeteredStream

_ACKNOWLEDGED = struct.Struct("120xQ")
"""Location of the count of acknowledged bytes in the kernel's ``struct tcp_info``."""


class ClientStream(MeteredStream):
    """A client's connection, which is closed if the client reads too slowly.

    :ivar live: manages deadlines.
    :ivar lingering: whether received data is discarded, see :meth:`linger`.
    :ivar deadline: time at which ``expired`` is called.
    """

    __slots__ = (
        "_acknowledged",
        "_behind",
        "_read_rate",
        "deadline",
        "lingering",
        "live",
    )

    def __init__(self, context: ProxyContext, sock: RawSocket, seconds: float) -> None:
        super().__init__(context, sock)
        self._behind = False
        self._read_rate: ReadDeadline | None = None
        self._acknowledged = 0
        self.lingering = False
        self.live = context.live
        self.live.wake()
        self.deadline = self.live.now + seconds

    @property
    def full(self) -> bool:
        """Whether writers should wait for :meth:`drained`."""
        return self.backlog > WRITE_HIGH_BYTES

    def linger(self, *, unread: bool) -> None:
        """Close the connection so that the client gets all written data.

        Closing a socket with unread data makes the kernel send a reset, which may overtake the
        response: so such data is read and discarded first.

        :param unread: whether more data will certainly arrive.
        """
        if self.broken or not (unread or self._has_unread()):
            self.finish()
            return
        self.lingering = True
        self.deadline = self.live.now + limits.LINGER_SECONDS
        self.end_writing()
        self.resume_reading()

    def _has_unread(self) -> bool:
        try:
            ioctl(self._fd, FIONREAD, count := bytearray(4))
        except OSError:
            return False
        return any(count)

    def backed_up(self) -> None:
        self._behind = True
        if self._read_rate is None:
            self._read_rate = ReadDeadline(self.live.now)
        self._update_read_rate(self._read_rate)
        self._read_rate.begin(self.live.now)

    def keeps_up(self) -> bool:
        """Whether the client reads fast enough; call it after some of the backlog was sent."""
        if not self.backlog:
            self._behind = False
        read_rate = self._read_rate
        if not self._behind or read_rate is None or read_rate.until > self.live.now:
            return True
        return not self.too_slow()

    def too_slow(self) -> bool:
        """Whether the client reads too slowly; if not, extend its deadline.

        The kernel reports free space in its buffer only once much of it is free, which takes
        minutes with a slow client, so this asks how much was acknowledged. A program that reads
        slowly from a large buffer also acknowledges nothing for minutes, so data that it has
        accepted quickly extends its deadline accordingly.
        """
        if not self._behind or self._read_rate is None:
            return True
        self._update_read_rate(self._read_rate)
        self.deadline = self._read_rate.until
        return self.deadline <= self.live.now

    def _update_read_rate(self, read_rate: ReadDeadline) -> None:
        before, self._acknowledged = self._acknowledged, self._acknowledged_bytes()
        read_rate.record_read(self._acknowledged - before, self.live.now)

    def _acknowledged_bytes(self) -> int:
        try:
            info = self.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _ACKNOWLEDGED.size)
        except OSError:
            return self._acknowledged
        # Old kernels return less, and other sockets nothing.
        complete = len(info) == _ACKNOWLEDGED.size
        return int(_ACKNOWLEDGED.unpack(info)[0]) if complete else self._acknowledged
