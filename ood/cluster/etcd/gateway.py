"""Requests to single endpoints of etcd's JSON gateway, over mutual TLS."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
from cryptography import x509
from OpenSSL import SSL, crypto
from twisted.internet import ssl
from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.error import ConnectError, DNSLookupError
from twisted.internet.interfaces import IReactorTime
from twisted.web.client import RequestGenerationFailed, RequestTransmissionFailed, ResponseFailed
from twisted.web.iweb import IPolicyForHTTPS
from zope.interface import implementer

from ood.common.background import with_plain_cancellation, with_timeout
from ood.errors import OodError
from ood.net.httpsclient import HttpsConnections, dns_connector, tls_problem
from ood.net.responses import TooLongError, receive_body, unwrap_errors

CONNECT_SECONDS = 2.0
"""Connect timeout, sized for a local network; the next endpoint is tried after it."""
LOGIN_SECONDS = 5.0
"""Timeout for a password check, which etcd deliberately slows to a tenth of a second."""
CONNECTIONS_KEPT = 2
"""Maximum number of idle connections per endpoint."""
KEPT_SECONDS = 60
"""Timeout of idle connections."""
ANSWER_BYTES_MAX = 1 << 30
"""Largest response. One may hold all keys: for ten thousand apps, some hundred megabytes."""
LINE_BYTES_MAX = 64 << 20
"""Longest line of a stream: far above what one transaction of etcd's 1.5 MB can change."""
_HEADERS = {"Content-Type": "application/json", "Grpc-Metadata-Hasleader": "true"}
"""Makes a member without a quorum refuse requests at once, and end its streams."""

FULL = 8
"""gRPC's code for a full database (RESOURCE_EXHAUSTED)."""
UNAVAILABLE = 14
TRANSIENT = frozenset({1, 2, 4, 10, 13, UNAVAILABLE, 15})
"""Codes of errors that may be temporary or specific to a member. The request may have been applied.
"""
NOT_LOGGED_IN = (
    "etcdserver: user name is empty",
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
)
"""Error messages that mean a new authentication token is needed."""
NOT_DONE = ("etcdserver: no leader", "etcdserver: rpc not supported for learner")
"""Error messages that guarantee the request was not applied."""


def endpoint_url(address: str, port: int) -> str:
    return f"https://[{address}]:{port}" if ":" in address else f"https://{address}:{port}"


class EtcdRefusedError(OodError):
    """etcd answered a request with an error.

    :ivar reason: etcd's message.
    :ivar grpc_code: gRPC's status code.
    """

    def __init__(self, reason: str, grpc_code: int) -> None:
        super().__init__(f"etcd refused the request: {reason}")
        self.reason = reason
        self.grpc_code = grpc_code


class NoAnswerError(OodError):
    """An etcd endpoint doesn't answer.

    :ivar sent: whether it may have received the request.
    """

    def __init__(self, message: str, *, sent: bool = True) -> None:
        super().__init__(message)
        self.sent = sent


@implementer(IPolicyForHTTPS)
class MemberCredentials:
    """TLS policy for etcd that presents this machine's certificate and trusts the cluster's CAs.

    Both files are read again after a change, for new connections.

    :param authority: PEM file with certificates of CAs.
    :param machine: PEM file with this machine's certificate and its key.
    """

    def __init__(self, authority: Path, machine: Path) -> None:
        self._files = (authority, machine)
        self._read_at: tuple[int, ...] = ()
        self._loaded: tuple[Any, Any] = (None, None)

    def creatorForNetloc(self, hostname: bytes, port: int) -> Any:  # noqa: ARG002 - the interface
        """Return the TLS options for a host."""
        changed = tuple(path.stat().st_mtime_ns for path in self._files)
        if changed != self._read_at:
            authority, machine = (path.read_bytes() for path in self._files)
            load: Any = ssl.PrivateCertificate.loadPEM
            certificate: Any = ssl.Certificate
            trust: Any = ssl.trustRootFromCertificates
            found = map(crypto.X509.from_cryptography, x509.load_pem_x509_certificates(authority))
            self._loaded = (trust(map(certificate, found)), load(machine))
            self._read_at = changed
        trusted, client_certificate = self._loaded
        return ssl.optionsForClientTLS(hostname.decode(), trusted, client_certificate)


class EtcdLogin(msgspec.Struct, frozen=True):
    """User name and password for an etcd with authentication."""

    name: str
    password: str


class GatewayClient:
    """HTTP client for etcd's JSON gateway; the caller chooses each request's endpoint.

    :param reactor: an IReactorTCP and IReactorTime.
    :param clock: for timeouts.
    :param login: used when an endpoint asks for it.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        credentials: IPolicyForHTTPS,
        login: EtcdLogin | None = None,
    ) -> None:
        self._clock = clock
        self._login = login
        self._token = ""
        connector = dns_connector(reactor, credentials, CONNECT_SECONDS)
        self._connections = HttpsConnections(
            reactor, connector, kept=CONNECTIONS_KEPT, kept_seconds=KEPT_SECONDS
        )

    async def ask(self, endpoint: str, path: str, message: Any, seconds: float) -> bytes:
        """Send a request, logging in if etcd demands it; return the response body.

        :raises EtcdRefusedError: etcd refuses the request.
        :raises NoAnswerError: there is no answer in time.
        """
        try:
            return await self._ask(endpoint, path, message, seconds)
        except EtcdRefusedError as error:
            if self._login is None or error.reason not in NOT_LOGGED_IN:
                raise
        await self._log_in(endpoint, seconds)
        return await self._ask(endpoint, path, message, seconds)

    async def _log_in(self, endpoint: str, seconds: float) -> None:
        """Get a token, which expires a few minutes after its last use."""
        answer = await self._ask(endpoint, "/v3/auth/authenticate", self._login, seconds)
        self._token = msgspec.json.decode(answer, type=_Token).token  # noqa: TID251 - etcd wrote it

    async def _ask(self, endpoint: str, path: str, message: Any, seconds: float) -> bytes:
        request = (endpoint + path, self._headers(), msgspec.json.encode(message))
        with _translating_errors(endpoint):
            try:
                work = self._connections.fetch("POST", *request, ANSWER_BYTES_MAX)
                response = await with_timeout(work, seconds, self._clock)
            except TimeoutError:
                raise NoAnswerError(f"{endpoint} did not respond within {seconds:g} s") from None
        if response.status != 200:
            raise _refusal(response.body)
        return response.body

    async def stream(
        self, endpoint: str, path: str, message: Any, received: Callable[[msgspec.Raw], None]
    ) -> None:
        """Call ``received`` with each message of a streamed response. Cancel to stop.

        :raises EtcdRefusedError: etcd refused the stream, or ended it with an error.
        :raises NoAnswerError: the endpoint can't be reached, or the connection was lost.
        """
        if self._token:  # with an expired token, etcd silently ends the stream
            await self._log_in(endpoint, LOGIN_SECONDS)
        rest = b""

        def on_data(data: bytes) -> None:
            nonlocal rest
            *lines, rest = (rest + data).split(b"\n")
            if len(rest) > LINE_BYTES_MAX:
                raise TooLongError
            for line in lines:
                received(_result(line))

        async def receive() -> None:
            request = (endpoint + path, self._headers(), msgspec.json.encode(message))
            await receive_body(await self._connections.request("POST", *request), on_data)

        with _translating_errors(endpoint):
            await with_plain_cancellation(Deferred.fromCoroutine(receive()))
        if rest:  # an unfinished line may be an error
            received(_result(rest))

    def _headers(self) -> dict[str, str]:
        return _HEADERS | ({"Authorization": self._token} if self._token else {})

    def close(self) -> Deferred[None]:
        """Abort all connections; return a Deferred that fires when they are closed."""
        return Deferred.fromCoroutine(self._connections.close())


@contextmanager
def _translating_errors(endpoint: str) -> Iterator[None]:
    """Raise :class:`NoAnswerError` for the HTTP client's errors."""
    try:
        yield
    except TooLongError:
        raise NoAnswerError("etcd's response is too large") from None
    except (ConnectError, DNSLookupError) as error:
        raise NoAnswerError(f"{endpoint} can't be reached: {error}", sent=False) from None
    except (RequestGenerationFailed, RequestTransmissionFailed, ResponseFailed) as error:
        if problem := tls_problem(error):
            reason = f"the TLS handshake with {endpoint} failed: {problem}"
        else:
            reason = (
                f"the connection to {endpoint} was lost: "
                f"{'; '.join(map(str, unwrap_errors(error)))}"
            )
        raise NoAnswerError(reason) from None
    except (OSError, SSL.Error) as error:
        raise NoAnswerError(f"the request to {endpoint} failed: {error}", sent=False) from None


class _Token(msgspec.Struct):
    """etcd's response to a login."""

    token: str


class _Refusal(msgspec.Struct):
    """etcd's error, whose format depends on the version.

    :ivar error: a copy of the message or, when a stream is refused, the whole error.
    """

    message: str = ""
    code: int = 0
    grpc_code: int = 0
    error: str | _Refusal = ""


def _refusal(answer: bytes | msgspec.Raw) -> EtcdRefusedError:
    try:
        refusal = msgspec.json.decode(answer, type=_Refusal)  # noqa: TID251 - etcd wrote it
    except msgspec.MsgspecError:
        return EtcdRefusedError(bytes(answer)[:200].decode("ascii", "replace"), UNAVAILABLE)
    if isinstance(refusal.error, _Refusal):
        refusal = refusal.error
    return EtcdRefusedError(refusal.message, refusal.code or refusal.grpc_code)


class _StreamLine(msgspec.Struct):
    """A line of a stream: its content, or an error."""

    result: msgspec.Raw = msgspec.Raw()
    error: msgspec.Raw = msgspec.Raw()


def _result(line: bytes) -> msgspec.Raw:
    try:
        decoded = msgspec.json.decode(line, type=_StreamLine)  # noqa: TID251 - etcd wrote it
    except msgspec.MsgspecError as error:
        raise NoAnswerError(f"etcd's response can't be read: {error}") from None
    if not decoded.result:
        raise _refusal(decoded.error or line)
    return decoded.result
