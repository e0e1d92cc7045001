"""Streams on which workers return misrouted requests of their clients."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from dataclasses import replace

import msgspec

from ood.net.returned import Visitor, receive_visitor
from ood.proxy.context import ProxyContext
from ood.proxy.core.forward import NO_ADDRESS, legacy_peer
from ood.proxy.core.heads import Request
from ood.proxy.http1.client import ClientConnection
from ood.proxy.listener import EntryPoint, UnreadConnection

SOCKET_MARKER = b"\0"
"""The byte that carries the visitor's socket; no request begins with it."""

_UPGRADE = re.compile(rb"\n(?i:upgrade):")

EntryOf = Callable[[int], EntryPoint]
"""``entry_of(port)`` returns the entry point for a local port."""


class MisroutedStream(ClientConnection):
    """A stream on which a worker returns a client's requests that it must not serve itself.

    It begins with the client's socket. Preload modules of ood's previous version send
    ``X-Ood-Peer`` instead of a socket, and use one stream for several clients. The app's code could
    forge that field, so it is only trusted for the app itself.

    :param app: the app of the worker.
    """

    __slots__ = ("_entry_of", "_legacy", "_started")

    def __init__(
        self, context: ProxyContext, sock: socket.socket, app: str, entry_of: EntryOf
    ) -> None:
        entry = EntryPoint(0, sender=app)
        super().__init__(context, UnreadConnection(sock, (NO_ADDRESS, 0), entry))
        self._entry_of = entry_of
        self._started = self._legacy = False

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
        elif data in (SOCKET_MARKER, b""):
            self.close()  # the client has disconnected, or is invalid
        else:
            self._legacy = True
            self.received(data)

    def _set_visitor(self, visitor: Visitor, scheme: bytes = b"") -> None:
        """Treat the following data as the visitor's own connection."""
        entry, sender = self._entry_of(visitor.local_port), self._entry.sender
        self._entry = replace(entry, sender=sender)
        self._peer = self._entry.peer(*visitor.address)
        if scheme:
            self._peer = msgspec.structs.replace(self._peer, scheme=scheme)

    def _start(self, request: Request) -> None:
        if self._legacy:
            request = self._use_legacy_peer(request)
        super()._start(request)

    def _use_legacy_peer(self, request: Request) -> Request:
        """Use the preload module's data about the client, as far as it can be trusted."""
        reported = legacy_peer(request) or self._peer
        self._set_visitor(
            Visitor((reported.address, reported.port), reported.local_port), reported.scheme
        )
        if (self._entry.app or self._context.routes[request.host]) != self._entry.sender:
            self._peer = msgspec.structs.replace(self._peer, address=NO_ADDRESS, port=0)
        # What follows an upgrade comes from the visitor itself, and so would its X-Ood-Peer.
        upgrades = _UPGRADE.search(b"\n" + request.fields) is not None
        return replace(request, keep_alive=False) if upgrades else request
