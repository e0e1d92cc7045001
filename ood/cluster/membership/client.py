"""Requests to other machines' APIs, over persistent connections."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager
from typing import Any, TypeVar
from urllib.parse import quote

import msgspec
from OpenSSL import SSL
from twisted.internet.defer import Deferred, DeferredSemaphore, TimeoutError
from twisted.internet.error import ConnectError, ConnectionClosed
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IReactorTime,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Factory, connectionDone
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from twisted.web.client import RequestTransmissionFailed, ResponseFailed

from ood.common.background import with_timeout
from ood.errors import (
    Choice,
    ConflictError,
    Fault,
    InvalidError,
    NoReleaseError,
    NotFoundError,
    OodError,
    QuestionError,
    ReleaseError,
    Remedy,
    StoreError,
    UnavailableError,
    WorkerError,
)
from ood.events.action_log import current_cause
from ood.events.consent import consent_headers
from ood.model.monitoring.actions import origin_headers
from ood.net.connect import enable_tcp_keepalive
from ood.net.httpsclient import SILENT_SECONDS, HttpsConnections, tls_problem
from ood.net.relay import RelayEnd
from ood.net.responses import ChunkCallback, TooLongError, read_whole_body, receive_body

REQUESTS_AT_ONCE = 32
"""Concurrent requests to one machine; more wait, within their timeout."""
CONNECTIONS_KEPT = 8
"""Maximum number of idle connections per machine."""
KEPT_SECONDS = 45
"""Idle timeout; shorter than the server's."""
HEAD_SECONDS = 10.0
"""Timeout for the response headers of a stream, such as a log."""
WORK_SECONDS_MAX = 3600.0
"""Timeout for a command on a machine, such as copying a large release over a slow link."""
ANSWER_BYTES_MAX = 64 << 20
"""Largest buffered response: ten thousand log lines take a few megabytes."""

URL_CHARACTERS = "/?:@!$&'()*+,;=%~"
"""Characters that aren't escaped in paths and queries, besides letters, digits, and ``-._``."""

_BROKEN = (ConnectionClosed, RequestTransmissionFailed, ResponseFailed, SSL.Error)
"""Errors of an established connection."""
_PLAIN: Mapping[str, type[OodError]] = {
    one.code: one for one in (NotFoundError, ConflictError, StoreError, UnavailableError)
}
"""Errors with only a message and a hint, by their code."""
UPGRADE_PROTOCOL = "ood-stream"
"""Value of the Upgrade header for connections that switch away from HTTP (RFC 9110, 7.8)."""
HEAD_BYTES_MAX = 16 << 10
"""Maximum size of response headers: ood's own take a few hundred bytes."""
ACCEPTED = b"HTTP/1.1 101 Switching Protocols\r\n"
HEAD_END = b"\r\n\r\n"

T = TypeVar("T")


class UnreachableError(UnavailableError):
    """Another machine doesn't answer."""


class ConnectionBrokenError(UnreachableError):
    """The connection was lost before the response was complete."""


MachineConnector = Callable[[str], "tuple[IStreamClientEndpoint, IOpenSSLClientConnectionCreator]"]
"""Returns a machine's TCP endpoint and TLS options; may raise an OodError."""


class MemberClient:
    """HTTPS client for the APIs of other cluster members, with keep-alive connections.

    :param reactor: an IReactorTCP and IReactorTime.
    :param clock: for timeouts.
    """

    def __init__(self, reactor: Any, clock: IReactorTime, connector: MachineConnector) -> None:
        self._clock = clock
        self._connector = connector
        self._connections = HttpsConnections(
            reactor,
            lambda host, _port: connector(host),
            kept=CONNECTIONS_KEPT,
            kept_seconds=KEPT_SECONDS,
        )
        self._slots: dict[str, DeferredSemaphore] = {}

    async def ask(self, machine: str, method: str, path: str, body: Any, seconds: float) -> Any:
        """Return a machine's response.

        :raises OodError: it refuses, can't be reached, or takes too long.
        """
        slots = self._slots.setdefault(machine, DeferredSemaphore(REQUESTS_AT_ONCE))
        headers = origin_headers(cause.by, cause.apply) if (cause := current_cause()) else {}
        headers |= consent_headers()

        async def exchange() -> Any:
            async with slots:
                response = await self._send(machine, method, path, body, headers)
                return await _read(machine, response)

        return await self._limited(machine, exchange(), seconds)

    async def receive(
        self,
        machine: str,
        path: str,
        received: ChunkCallback,
        method: str = "GET",
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Pass on a machine's stream until it ends.

        :raises OodError: it refuses, can't be reached, or the connection is lost.
        """

        async def begin() -> Any:
            response = await self._send(machine, method, path, body, headers)
            if response.code >= 400:
                await _read(machine, response)
            return response

        seconds = HEAD_SECONDS if method == "GET" else WORK_SECONDS_MAX
        response = await self._limited(machine, begin(), seconds)
        try:
            await receive_body(response, received)
        except _BROKEN as error:
            raise _unreachable(machine, error) from None

    async def upgrade(self, machine: str, path: str) -> RelayEnd:
        """Request a protocol upgrade at ``path`` on a machine; return the upgraded connection.

        :raises UnavailableError: it refuses, or can't be reached.
        """

        async def begin() -> RelayEnd:
            tcp, tls = self._connector(machine)
            asking = UpgradeClient(quote(path))
            factory = TLSMemoryBIOFactory(tls, True, Factory.forProtocol(lambda: asking))
            await tcp.connect(factory)
            await asking.accepted
            return asking

        return await self._limited(machine, begin(), HEAD_SECONDS)

    def _send(
        self,
        machine: str,
        method: str,
        path: str,
        body: Any,
        extra: Mapping[str, str] | None = None,
    ) -> Deferred[Any]:
        headers = dict(extra or {})
        host = f"[{machine}]" if ":" in machine else machine
        url = f"https://{host}{quote(path, safe=URL_CHARACTERS)}"
        if body is None:
            return self._connections.request(method, url, headers)
        if isinstance(body, bytes):
            return self._connections.request(method, url, headers, body)
        headers["Content-Type"] = "application/json"
        return self._connections.request(method, url, headers, msgspec.json.encode(body))

    async def _limited(self, machine: str, work: Coroutine[Any, Any, T], seconds: float) -> T:
        """Run ``work`` with a timeout; translate errors."""
        try:
            return await with_timeout(work, seconds, self._clock)
        except TimeoutError:
            raise UnreachableError(
                f"{machine} did not respond within {seconds:g} s",
                Remedy("is it overloaded or disconnected? see", "ood doctor"),
            ) from None
        except TooLongError:
            raise UnavailableError(
                f"another server's response is longer than {ANSWER_BYTES_MAX} bytes", "ask for less"
            ) from None
        except (ConnectError, *_BROKEN) as error:
            raise _unreachable(machine, error) from None

    def cut(self, machine: str) -> None:
        """Abort the connections to a machine."""
        self._connections.disconnect(machine)

    async def close(self) -> None:
        """Abort all connections and wait until they are closed."""
        await self._connections.close()


@asynccontextmanager
async def temporary_client(
    reactor: Any,
    clock: IReactorTime,
    tcp: IStreamClientEndpoint,
    tls: IOpenSSLClientConnectionCreator,
) -> AsyncIterator[MemberClient]:
    """Provide a client for one server outside the cluster."""
    client = MemberClient(reactor, clock, lambda _: (tcp, tls))
    try:
        yield client
    finally:
        await client.close()


def _unreachable(machine: str, error: Exception) -> UnreachableError:
    """Return the error for a missing response."""
    if tls_problem(error):
        return ConnectionBrokenError(
            f"{machine} and this server don't accept each other's certificates",
            "was one of them removed from the cluster?",
        )
    if isinstance(error, ConnectError):
        reason = os.strerror(error.osError) if error.osError else "it doesn't respond"
        return UnreachableError(
            f"{machine} can't be reached: {reason}", Remedy("see", "ood doctor")
        )
    return ConnectionBrokenError(f"the connection to {machine} was lost", "try again").with_details(
        "ood may be restarting there"
    )


class _Error(msgspec.Struct, kw_only=True):
    code: str
    message: str
    hint: str = ""
    details: tuple[str, ...] = ()
    remedies: tuple[Remedy, ...] | None = None
    faults: tuple[Fault, ...] | None = None
    log: tuple[str, ...] | None = None
    option: str | None = None
    choices: tuple[Choice, ...] = ()


class _Problem(msgspec.Struct):
    error: _Error


async def _read(machine: str, response: Any) -> Any:
    """Return the content of a response.

    :raises OodError: the other machine's error, which can be passed on.
    """
    status, content = response.code, await read_whole_body(response, ANSWER_BYTES_MAX)
    try:
        if status >= 400:
            raise _error_of(status, msgspec.json.decode(content, type=_Problem).error)  # noqa: TID251 - ood's own answer
        return msgspec.json.decode(content) if content else None  # noqa: TID251 - ood's own answer
    except msgspec.DecodeError:
        raise UnavailableError(
            f"{machine} sent an invalid response (status {status})",
            "do all servers run the same version?",
        ) from None


def _error_of(status: int, remote: _Error) -> OodError:
    error: OodError
    if remote.faults is not None:
        error = InvalidError(list(remote.faults), remote.hint)
    elif remote.option is not None:
        error = QuestionError(remote.message, remote.option, remote.choices)
        error.hint = remote.hint
    elif remote.log is not None:
        kind = WorkerError
        if remote.code == ReleaseError.code:
            kind = NoReleaseError if status == NoReleaseError.http_status else ReleaseError
        error = kind(remote.message, remote.hint, remote.log)
    else:
        error = _PLAIN.get(remote.code, OodError)(remote.message, remote.hint)
    if remote.remedies is not None:
        error.details, error.remedies = remote.details, remote.remedies
    error.code, error.http_status = remote.code, status
    return error


def accept_upgrade(connection: Any, side: RelayEnd) -> None:
    """Answer with ``101 Switching Protocols``, and hand the connection over to ``side``."""
    connection.upgrade(side)
    connection.write(
        ACCEPTED + f"Connection: Upgrade\r\nUpgrade: {UPGRADE_PROTOCOL}".encode() + HEAD_END
    )


class UpgradeClient(RelayEnd):
    """Client side of an HTTP upgrade to another protocol.

    :ivar accepted: fires when the other machine accepts the upgrade; fails if it refuses.
    """

    def __init__(self, path: str) -> None:
        super().__init__()
        self._path = path
        self._head: bytes | None = b""
        self.accepted: Deferred[None] = Deferred(lambda _: self.abort())

    def connectionMade(self) -> None:
        transport: Any = self.transport
        enable_tcp_keepalive(transport.transport.getHandle(), SILENT_SECONDS)  # on the TCP socket
        transport.setTcpNoDelay(True)
        lines = (f"GET {self._path} HTTP/1.1", "Host: ood", "Connection: Upgrade")
        transport.write("\r\n".join((*lines, f"Upgrade: {UPGRADE_PROTOCOL}")).encode() + HEAD_END)

    def dataReceived(self, data: bytes) -> None:
        if self._head is None:
            super().dataReceived(data)
            return
        self._head += data
        head, end, rest = self._head.partition(HEAD_END)
        if end and head.startswith(ACCEPTED):
            self._head = None
            transport: Any = self.transport
            transport.pauseProducing()
            if rest:
                super().dataReceived(rest)
            self.accepted.callback(None)
        elif end or len(head) > HEAD_BYTES_MAX:
            self.abort()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        if self._head is not None and not self.accepted.called:
            self.accepted.errback(UnavailableError("the other server refuses the connection"))
