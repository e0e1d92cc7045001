"""Closes descriptors that are, or were, shared with an app's process.

Closing the last copy of a TCP socket blocks for the time in its SO_LINGER, even if the socket is
non-blocking, and any process with a copy can set that at any time. The same applies to a Unix
socket in which such a copy is in transit. So threads close them.
"""

from __future__ import annotations

import os
import signal
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress
from queue import Queue
from threading import Thread, get_ident

from ood.net.listen import RawSocket

THREADS_MAX = 8
"""Maximum number of closing threads; one is enough unless an app misbehaves."""
WAKE_SIGNAL = signal.SIGURG
"""Ends the wait for a lingering socket, whose data the kernel then delivers by itself.  It has no
other use here, and a process without a handler ignores it."""

_linger = struct.Struct("ii")
_NO_LINGER = _linger.pack(0, 0)


def _close(descriptor: int) -> None:
    try:
        sock = RawSocket(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)
    except OSError:  # not a socket
        os.close(descriptor)
        return
    on, seconds = _linger.unpack(sock.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _linger.size))
    if on and seconds:  # 0 seconds mean a reset, which takes no time
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
    sock.close()


class _Closer:
    """Threads that close descriptors, started on demand.

    An app can set SO_LINGER between the two steps of :func:`_close`. If all threads are blocked,
    the one that has been blocked longest is interrupted, to close the next descriptor.
    """

    def __init__(self) -> None:
        self._waiting: Queue[tuple[int, ...]] = Queue()
        self._threads = 0
        self._busy: dict[int, None] = {}  # threads by identifier, the longest busy one first

    def close(self, descriptors: tuple[int, ...]) -> None:
        if not self._threads:
            with suppress(ValueError):  # only the main thread can
                signal.signal(WAKE_SIGNAL, lambda _number, _frame: None)
        self._waiting.put(descriptors)
        self._ensure_free_thread()

    def _ensure_free_thread(self) -> None:
        busy = [*self._busy]
        if self._waiting.empty() or len(busy) < self._threads:
            return
        if self._threads < THREADS_MAX:
            self._threads += 1
            Thread(target=self._run, name="closing", daemon=True).start()
        else:
            signal.pthread_kill(busy[0], WAKE_SIGNAL)

    def _run(self) -> None:
        me = get_ident()
        while True:
            descriptors = self._waiting.get()
            self._busy[me] = None
            self._ensure_free_thread()
            for descriptor in descriptors:
                with suppress(OSError):
                    _close(descriptor)
            del self._busy[me]
            self._waiting.task_done()


_closer = _Closer()


def close_in_background(descriptors: Iterable[int]) -> None:
    """Close descriptors in a thread, because closing a lingering socket blocks."""
    if found := tuple(descriptors):
        _closer.close(found)


class UntrustedSocket(RawSocket):
    """A socket that is closed in a thread, because an app that has held it can make that block."""

    def close(self) -> None:
        """Close the socket in the background."""
        descriptor = self.detach()
        if descriptor >= 0:
            _closer.close((descriptor,))


def as_untrusted(sock: RawSocket) -> UntrustedSocket:
    """Convert a socket shared with an app to one that closes in a thread; detach the original."""
    if isinstance(sock, UntrustedSocket):
        return sock
    return UntrustedSocket(int(sock.family), int(sock.type), sock.proto, sock.detach())
