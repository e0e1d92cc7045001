"""Sockets with kernel TLS (kTLS), whose holder reads and writes plain text."""

from __future__ import annotations

import errno
import socket
from contextlib import suppress

from ood.interfaces import Backend
from ood.net.closing import HeldSocket
from ood.net.listen import RawSocket

SOL_TLS = 282
TLS_SET_RECORD_TYPE = 1
_ALERT = b"\x15"
_CLOSE_NOTIFY = b"\x01\x00"


class KtlsSocket(HeldSocket):
    """A socket whose TLS records the kernel encrypts.

    Closing it sends no close_notify, because the connection may continue in another process.

    :ivar heir: the worker that should get it, if a worker has returned it.
    """

    __slots__ = ("heir",)
    heir: Backend | None


def sealed(sock: RawSocket) -> KtlsSocket:
    """Convert ``sock`` to a :class:`KtlsSocket`, detaching the original."""
    family, kind, protocol = int(sock.family), int(sock.type), sock.proto
    same = KtlsSocket(family, kind, protocol, sock.detach())
    same.heir = getattr(sock, "heir", None)
    return same


def say_end(sock: RawSocket) -> None:
    """Send close_notify.

    :raises OSError: it can't be sent.
    """
    record_type = (SOL_TLS, TLS_SET_RECORD_TYPE, _ALERT)
    sock.sendmsg([_CLOSE_NOTIFY], [record_type], socket.MSG_DONTWAIT)


class KtlsEnd:
    """Wraps a :class:`KtlsSocket` whose connection terminates in this process.

    Anything but data (the peer's end, a warning, new keys) reads as an input/output error, after
    which nothing more can be read.
    """

    __slots__ = ("_mute", "_sock")

    def __init__(self, sock: RawSocket) -> None:
        self._sock = sock
        self._mute = False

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
        self._say_end()
        self._sock.shutdown(how)

    def close(self) -> None:
        """Close cleanly, so that the peer knows that nothing was truncated."""
        self._say_end()
        self._sock.close()

    def _say_end(self) -> None:
        if not self._mute:
            self._mute = True
            with suppress(OSError):  # the peer has disconnected, or doesn't read
                say_end(self._sock)

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        """Set a socket option; a reset on close suppresses close_notify."""
        if (level, option) == (socket.SOL_SOCKET, socket.SO_LINGER):
            self._mute = True
        self._sock.setsockopt(level, option, value)

    def getsockopt(self, level: int, option: int, *size: int) -> int | bytes:
        found: int | bytes = self._sock.getsockopt(level, option, *size)
        return found

    def fileno(self) -> int:
        return self._sock.fileno()
