"""Accepts connections on low-traffic sockets: join sockets and additional ports."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorFDSet, IReactorTime, IReadDescriptor
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.net.closing import close_in_background

ACCEPTS_PER_TURN = 64
"""Maximum connections accepted per reactor turn, so that other sockets aren't starved."""
PAUSE_SECONDS = 0.5
"""Pause after running out of descriptors; without it the reactor would spin."""

EXHAUSTED = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
"""Errors of resource exhaustion, as opposed to those of a single connection."""


@implementer(IReadDescriptor)
class Acceptor:
    """Accepts connections on a listening socket, and passes each to a callback.

    :param sock: a listening socket; the acceptor takes ownership.
    :param accepted: called with each connection, which belongs to the callee.
    """

    log = Logger()

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        sock: socket.socket,
        accepted: Callable[[socket.socket], None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._sock = sock
        self._accepted = accepted
        self._pause: IDelayedCall | None = None
        reactor.addReader(self)

    def fileno(self) -> int:
        return self._sock.fileno()

    def logPrefix(self) -> str:
        return "acceptor"

    def doRead(self) -> None:
        for _ in range(ACCEPTS_PER_TURN):
            try:
                sock, _ = self._sock.accept()
            except OSError as error:
                if error.errno in EXHAUSTED:
                    self._reactor.removeReader(self)
                    self._pause = self._clock.callLater(PAUSE_SECONDS, self._resume)
                return
            try:
                self._accepted(sock)
            except Exception:  # or the reactor would drop the listening socket
                self.log.failure("a connection failed")
                sock.close()

    def _resume(self) -> None:
        self._pause = None
        self._reactor.addReader(self)

    def connectionLost(self, reason: Failure) -> None:  # noqa: ARG002 - the reactor's signature
        self.close()

    def close(self) -> None:
        if self._pause is not None:
            self._pause.cancel()
            self._pause = None
        if self._sock.fileno() >= 0:
            self._reactor.removeReader(self)
            if self._sock.family == socket.AF_UNIX:
                close_in_background(
                    (self._sock.detach(),)
                )  # waiting clients may have sent descriptors
            else:
                self._sock.close()
