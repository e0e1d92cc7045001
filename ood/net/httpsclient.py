"""The service's HTTP client: requests and persistent HTTPS connections."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Any

from hyperlink import URL
from OpenSSL import SSL
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IProtocol,
    IProtocolFactory,
    IStreamClientEndpoint,
)
from twisted.protocols.tls import BufferingTLSTransport, TLSMemoryBIOFactory
from twisted.web.client import URI, Agent, FileBodyProducer, HTTPConnectionPool
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IPolicyForHTTPS
from zope.interface import implementer

from ood.common.waiting import Waiters
from ood.net.connect import enable_tcp_keepalive
from ood.net.responses import read_whole_body, unwrap_errors

SILENT_SECONDS = 20
"""Time without a TCP acknowledgement after which a connection is closed."""

_NEEDS_ESCAPING = re.compile(r"[^!-~]")

Connector = Callable[[str, int], "tuple[IStreamClientEndpoint, IOpenSSLClientConnectionCreator]"]
"""Returns the TCP endpoint and TLS options for a host and port; may raise an OodError."""
Track = Callable[[Any, bool], None]
"""``track(connection, is_open)`` reports a new or closed connection."""


@dataclass(frozen=True)
class Response:
    """An HTTP response with its complete body."""

    status: int
    headers: Headers
    body: bytes

    def header(self, name: str) -> str:
        """Return the first header of that name; empty if there is none."""
        return (self.headers.getRawHeaders(name) or [""])[0]


def dns_connector(reactor: Any, policy: IPolicyForHTTPS, seconds: float) -> Connector:
    """Return a function that gives the TCP endpoint and TLS options for a host name and port.

    :param policy: provides the TLS options.
    :param seconds: the connect timeout.
    """

    def connector(host: str, port: int) -> Any:
        tcp = HostnameEndpoint(reactor, host, port, timeout=seconds)
        return tcp, policy.creatorForNetloc(host.encode(), port)

    return connector


def send_request(
    agent: Any, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
) -> Deferred[Any]:
    """Send an HTTP request; fire when the response's head arrives. Redirects aren't followed."""
    producer: Any = FileBodyProducer
    # Twisted would take a login for a part of the host name, and quote it in its error.
    url = re.sub(r"^(\w+://)[^/?#]*@", r"\1", url)
    sent: Deferred[Any] = agent.request(
        method.encode(),
        (escape_url(url) if _NEEDS_ESCAPING.search(url) else url).encode(),
        Headers({name: [value] for name, value in headers.items()}),
        None if body is None else producer(BytesIO(body)),
    )
    return sent


def escape_url(url: str) -> str:
    """Return a URL in ASCII, with IDNA and percent-encoding."""
    parsed = URL.from_text(url)
    if ":" not in parsed.host:
        return parsed.to_uri().to_text()
    # hyperlink would reject an IPv6 address as an invalid host name.
    return parsed.replace(host="ipv6").to_uri().replace(host=parsed.host).to_text()


def tls_problem(error: Exception) -> str:
    """Return OpenSSL's reasons for a failed request; empty if TLS wasn't the cause."""
    for cause in unwrap_errors(error):
        if isinstance(cause, SSL.Error):
            reasons = cause.args[0] if cause.args and isinstance(cause.args[0], list) else ()
            return "; ".join(str(one[-1]) for one in reasons) or "TLS failed"
    return ""


class _Connection(BufferingTLSTransport):
    """A connection that doesn't wait for the peer's close_notify.

    The peer may be gone; and its remaining data would count as the end of an aborted response, so
    that the connection would be reused.
    """

    def loseConnection(self) -> None:
        if self.connected:  # the pool also drops connections that were already lost
            self.abortConnection()  # type: ignore[no-untyped-call]


class _Tls(TLSMemoryBIOFactory):
    """TLS for a single connection, which reports its start and end."""

    protocol = _Connection

    def __init__(
        self, tls: IOpenSSLClientConnectionCreator, wrapped: IProtocolFactory, track: Track
    ) -> None:
        super().__init__(tls, True, wrapped)
        self._track = track

    def registerProtocol(self, p: Any) -> None:
        super().registerProtocol(p)  # type: ignore[no-untyped-call]
        enable_tcp_keepalive(p.transport.getHandle(), SILENT_SECONDS)
        self._track(p, True)

    def unregisterProtocol(self, p: Any) -> None:
        super().unregisterProtocol(p)  # type: ignore[no-untyped-call]
        self._track(p, False)


@implementer(IStreamClientEndpoint)
class _Endpoint:
    """Connects with TLS."""

    def __init__(
        self, tcp: IStreamClientEndpoint, tls: IOpenSSLClientConnectionCreator, track: Track
    ) -> None:
        self._tcp = tcp
        self._tls = tls
        self._track = track

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        connecting: Deferred[Any] = self._tcp.connect(_Tls(self._tls, protocolFactory, self._track))
        return connecting.addCallback(lambda wrapper: wrapper.wrappedProtocol)


@implementer(IAgentEndpointFactory)
class HttpsConnections:
    """An HTTPS client with a pool of keep-alive connections.

    :param reactor: an IReactorTCP and IReactorTime.
    :param kept: maximum number of idle connections to one host.
    :param kept_seconds: idle timeout.
    """

    def __init__(self, reactor: Any, connector: Connector, *, kept: int, kept_seconds: int) -> None:
        self._connector = connector
        self._pool: Any = HTTPConnectionPool(reactor, persistent=True)  # type: ignore[no-untyped-call]
        self._pool.cachedConnectionTimeout = kept_seconds
        self._pool.maxPersistentPerHost = kept
        untyped: Any = Agent
        self._agent: Any = untyped.usingEndpointFactory(reactor, self, self._pool)
        self._hosts: dict[Any, str] = {}
        self._closing = Waiters()

    def request(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> Deferred[Any]:
        """Send a request; see :func:`send_request`."""
        return send_request(self._agent, method, url, headers, body)

    async def fetch(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, bytes_max: int
    ) -> Response:
        """Send a request and read the whole response.

        :raises TooLongError: its body is longer than ``bytes_max``.
        """
        response = await self.request(method, url, headers, body)
        return Response(response.code, response.headers, await read_whole_body(response, bytes_max))

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        host = uri.host.decode("ascii")
        return _Endpoint(*self._connector(host, uri.port), partial(self._track, host))

    def _track(self, host: str, connection: Any, is_open: bool) -> None:
        if is_open:
            self._hosts[connection] = host
            if self._closing:  # it was being opened, and may be a stream that never ends
                connection.transport.abortConnection()
            return
        del self._hosts[connection]
        if not self._hosts:
            self._closing.release()

    def disconnect(self, host: str) -> None:
        for connection, peer_host in tuple(self._hosts.items()):
            if peer_host == host:
                connection.abortConnection()

    async def close(self) -> None:
        """Abort all connections, and wait until they are closed."""
        _ = self._pool.closeCachedConnections()
        for connection in tuple(self._hosts):
            connection.abortConnection()
        if self._hosts:
            await self._closing.wait()
