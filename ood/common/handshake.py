"""Interfaces for TLS handshakes."""

from __future__ import annotations

import socket
from typing import Protocol


class WriteFirstError(BlockingIOError):
    """Reading requires a write first, because TLS has to send a message."""


class Steppable(Protocol):
    """A connection whose TLS handshake a queue advances one step at a time."""

    def step(self) -> None:
        """Execute the next step."""

    def give_up(self) -> None:
        """Abort after an exception in a step."""


class Handshake(Protocol):
    """A non-blocking TLS handshake on a new connection.

    :ivar begun: whether it was queued before.
    :ivar http2: whether HTTP/2 follows; set before the handshake.
    """

    begun: bool
    http2: bool

    def queue(self, stream: Steppable) -> None:
        """Queue a step of ``stream``."""

    def step(self, sock: socket.socket) -> socket.socket:
        """Continue as far as possible on ``sock``; return the socket to use from then on.

        :raises BlockingIOError: call again when the socket is readable, or writable for a
            :class:`WriteFirstError`.
        :raises OSError: the handshake failed; the message says why.
        """
        ...

    def keep(self) -> None:
        """Store data that speeds up the next handshake, because a response has arrived."""
