"""Sockets with kernel TLS (kTLS), whose holder reads and writes plain text."""

from __future__ import annotations

import errno
import socket
from contextlib import suppress

from ood.interfaces import Backend
from ood.net.closing import UntrustedSocket
from ood.net.listen import RawSocket

SOL_TLS = 282
TLS_SET_RECORD_TYPE = 1
_ALERT = b"\x15"
_CLOSE_NOTIFY = b"\x01\x00"


class KtlsSocket(UntrustedSocket):
    """A socket whose TLS records the kernel encrypts.

    Closing it sends no close_notify, because the connection may continue in another process.

    :ivar preferred_worker: the worker to hand it to, if another one returned it to shed load.
    """

    __slots__ = ("preferred_worker",)
    preferred_worker: Backend | None


def as_ktls(sock: RawSocket) -> KtlsSocket:
    """Convert ``sock`` to a :class:`KtlsSocket`, detaching the original."""
    family, kind, protocol = int(sock.family), int(sock.type), sock.proto
    converted = KtlsSocket(family, kind, protocol, sock.detach())
    converted.preferred_worker = getattr(sock, "preferred_worker", None)
    return converted


def send_close_notify(sock: RawSocket) -> None:
    """Send the close_notify alert on a kernel TLS socket.

    :raises OSError: it can't be sent.
    """
    record_type = (SOL_TLS, TLS_SET_RECORD_TYPE, _ALERT)
    sock.sendmsg([_CLOSE_NOTIFY], [record_type], socket.MSG_DONTWAIT)


class LocalKtlsSocket:
    """Wraps a kernel TLS socket that this process serves itself, sending close_notify on close.

    Anything but data (the peer's end, a warning, new keys) reads as an input/output error, after
    which nothing more can be read.
    """

    __slots__ = ("_skip_close_notify", "_sock")

    def __init__(self, sock: RawSocket) -> None:
        self._sock = sock
        self._skip_close_notify = False

    def recv(self, size: int, flags: int = 0) -> bytes:
        try:
            return self._sock.recv(size, flags)
        except OSError as error:
            if error.errno == errno.EIO:
                return b""
            raise

    def send(self, data: bytes | memoryview, flags: int = 0) -> int:
        return self._sock.send(data, flags)

    def shutdown(self, how: int) -> None:
        self._send_close_notify()
        self._sock.shutdown(how)

    def close(self) -> None:
        """Close cleanly, so that the peer knows that nothing was truncated."""
        self._send_close_notify()
        self._sock.close()

    def _send_close_notify(self) -> None:
        if not self._skip_close_notify:
            self._skip_close_notify = True
            with suppress(OSError):  # the peer has disconnected, or doesn't read
                send_close_notify(self._sock)

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        """Set a socket option; a reset on close suppresses close_notify."""
        if (level, option) == (socket.SOL_SOCKET, socket.SO_LINGER):
            self._skip_close_notify = True
        self._sock.setsockopt(level, option, value)

    def getsockopt(self, level: int, option: int, *size: int) -> int | bytes:
        found: int | bytes = self._sock.getsockopt(level, option, *size)
        return found

    def fileno(self) -> int:
        return self._sock.fileno()
