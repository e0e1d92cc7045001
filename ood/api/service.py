"""Serves the API on a socket."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import (
    IAddress,
    IHandshakeListener,
    IListeningPort,
    IOpenSSLContextFactory,
    IReactorSocket,
    IReactorTime,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.api.site import ApiSite

CONNECTIONS_MAX = 256
"""Maximum number of HTTP connections; far more than a few terminals, pages and scrapers need."""
LISTEN_BACKLOG = 64
"""Length of the kernel's accept queue."""
SHUTDOWN_GRACE_SECONDS = 2.0
"""Time for clients to read their last responses when the service stops."""

TLS_HANDSHAKE = b"\x16"
"""First byte of a TLS handshake; no HTTP request starts with it."""
TLS_REFUSAL = b"\x15\x03\x01\x00\x02\x02\x28"
"""A TLS record with the fatal alert handshake_failure."""


@implementer(IHandshakeListener)
class _Connection(ProtocolWrapper):
    """Rejects TLS on a plain port immediately, because the client would otherwise hang.

    :ivar authenticated: whether the client has an accepted certificate.
    :ivar upgraded: whether it serves a protocol other than HTTP.
    """

    _begun = False
    authenticated = False
    upgraded = False
    _http: Any = None

    def handshakeCompleted(self) -> None:
        self.authenticated = True

    def dataReceived(self, data: bytes) -> None:
        """Pass data on, unless it begins a TLS handshake."""
        untyped: Any = super()
        if not self._begun and data.startswith(TLS_HANDSHAKE):
            untyped.write(TLS_REFUSAL)
            untyped.loseConnection()
            return
        self._begun = True
        untyped.dataReceived(data)

    def upgrade(self, protocol: Protocol) -> None:
        """Hand the connection over to another protocol, while a request waits for its response."""
        http: Any = self.wrappedProtocol
        self.wrappedProtocol, self.upgraded = protocol, True
        untyped: Any = self
        untyped.unregisterProducer()
        untyped.wrappedProtocol.makeConnection(untyped)
        self._http = http

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Notify both the original and the upgraded protocol."""
        untyped: Any = super()
        untyped.connectionLost(reason)
        if self._http is not None:
            self._http.connectionLost(reason)


class _Connections(WrappingFactory):
    """Tracks open connections, so that they can be limited and closed."""

    protocol = _Connection

    def __init__(self, site: ApiSite) -> None:
        untyped: Any = super()
        untyped.__init__(site)
        self._site = site
        self._aborted: set[ProtocolWrapper] = set()
        self._emptied: Deferred[None] | None = None

    def buildProtocol(self, addr: IAddress | None) -> ProtocolWrapper | None:  # type: ignore[override]
        """Return the protocol for a new connection, or None to refuse it."""
        if self._emptied is not None or not self._make_room():
            return None
        return super().buildProtocol(addr)

    def _make_room(self) -> bool:
        """If there are too many connections, close the one that was idle longest; return False if
        all are busy.

        Any local program can connect and stay silent, which must not lock out other clients. If
        client certificates are required, connections without one are closed first.
        """
        others = sum(one.upgraded for one in self.protocols)
        if len(self.protocols) - others - len(self._aborted) < CONNECTIONS_MAX:
            return True
        # dicts keep insertion order, so the oldest comes first
        for connection in sorted(self.protocols, key=lambda one: one.authenticated):
            if connection not in self._aborted and connection not in self._site.working:
                self._aborted.add(connection)
                connection.abortConnection()
                return True
        return False

    def unregisterProtocol(self, p: ProtocolWrapper) -> None:
        untyped: Any = super()
        untyped.unregisterProtocol(p)
        self._aborted.discard(p)
        if self._emptied is not None and not self.protocols and not self._emptied.called:
            self._emptied.callback(None)

    def close(self) -> Deferred[None]:
        """Close every connection after pending data is sent; fire when all are closed."""
        self._emptied = Deferred()
        for connection in tuple(self.protocols):
            connection.loseConnection()
        if not self.protocols:
            self._emptied.callback(None)
        return self._emptied

    def abort(self, may_stay: Callable[[Any], bool] = lambda _: False) -> None:
        """Abort connections for which ``may_stay`` returns False."""
        for connection in tuple(self.protocols):
            if not may_stay(connection):
                connection.abortConnection()


class ApiService(Service):
    """The Twisted service that serves the API on a socket, optionally with TLS.

    :param site: the API.
    :param sock: a bound stream socket, owned by the service.
    :param reactor: accepts its connections.
    :param clock: times out the final responses at shutdown.
    :param tls: TLS options; None means plain HTTP, for loopback.
    """

    def __init__(
        self,
        site: ApiSite,
        sock: socket.socket,
        reactor: IReactorSocket,
        clock: IReactorTime,
        *,
        tls: IOpenSSLContextFactory | None = None,
    ) -> None:
        self._site = site
        self._sock = sock
        self._reactor = reactor
        self._clock = clock
        self._tls = tls
        self._connections = _Connections(site)
        self._port: IListeningPort | None = None

    def startService(self) -> None:
        self.running = True
        self._sock.setblocking(False)
        self._sock.listen(LISTEN_BACKLOG)
        factory: Any = self._connections  # a WrappingFactory is typed as a client's
        if self._tls is not None:
            factory = TLSMemoryBIOFactory(self._tls, False, factory)
        self._port = self._reactor.adoptStreamPort(self._sock.fileno(), self._sock.family, factory)
        # The reactor uses its own duplicate of the descriptor.
        self._sock.close()

    def prune_connections(self, may_stay: Callable[[Any], bool]) -> None:
        """Abort connections for which ``may_stay`` returns False, even if they are busy."""
        self._connections.abort(may_stay)

    def stopService(self) -> Deferred[None]:
        """Stop listening, end open responses; fire when every connection is closed."""
        self.running = False
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        if self._port is not None:
            await maybeDeferred(self._port.stopListening)
        self._site.api.stop()
        gone = self._connections.close()
        deadline = self._clock.callLater(SHUTDOWN_GRACE_SECONDS, self._connections.abort)
        await gone
        if deadline.active():
            deadline.cancel()
