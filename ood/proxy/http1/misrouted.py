"""Streams on which workers return misrouted requests of their clients."""

from __future__ import annotations

import socket
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from ood.net.returned import Visitor, receive_visitor
from ood.proxy.context import ProxyContext
from ood.proxy.core.forward import NO_ADDRESS
from ood.proxy.http1.client import ClientConnection
from ood.proxy.listener import EntryPoint, UnreadConnection

SOCKET_MARKER = b"\0"
"""The byte that carries the visitor's socket; no request begins with it."""
RELAY_BYTES: Final = len(b"Connection: keep-alive\r\nKeep-Alive: timeout=5\r\n")
"""Size of the headers that Node adds to each response that it relays."""


EntryOf = Callable[[int], EntryPoint]
"""``entry_of(port)`` returns the entry point for a local port."""


class MisroutedStream(ClientConnection):
    """A stream on which a worker returns a client's requests that it must not serve itself.

    It begins with the client's socket.

    :param app: the app of the worker.
    """

    __slots__ = ("_entry_of", "_started")

    def __init__(
        self, context: ProxyContext, sock: socket.socket, app: str, entry_of: EntryOf
    ) -> None:
        entry = EntryPoint(0, sender=app)
        super().__init__(context, UnreadConnection(sock, (NO_ADDRESS, 0), entry))
        self._entry_of = entry_of
        self._started = False

    def charge(self, app: str) -> None:
        super().charge(app)
        self._context.traffic.of(app).sent += RELAY_BYTES

    def doRead(self) -> None:
        """Read data; the first read only receives the visitor's socket."""
        if self._started:
            super().doRead()
            return
        try:
            data, visitor = receive_visitor(self.sock)
        except BlockingIOError:
            return
        except OSError:
            self.close()
            return
        self._started = True
        if data == SOCKET_MARKER and visitor is not None:
            self._set_visitor(visitor)
        else:
            self.close()  # the client has disconnected, or is invalid

    def _set_visitor(self, visitor: Visitor) -> None:
        """Treat the following data as the visitor's own connection."""
        entry, sender = self._entry_of(visitor.local_port), self._entry.sender
        self._entry = replace(entry, sender=sender)
        self._peer = self._entry.peer(*visitor.address)
