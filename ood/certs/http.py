"""HTTPS requests to a CA, limited in number, time and size."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from typing import Protocol as Interface

from OpenSSL import SSL
from treq.client import HTTPClient
from twisted.internet import ssl
from twisted.internet.defer import Deferred, DeferredSemaphore
from twisted.internet.error import ConnectError, ConnectionClosed, DNSLookupError, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from twisted.web.client import BrowserLikePolicyForHTTPS, RequestTransmissionFailed, ResponseFailed
from twisted.web.http_headers import Headers

import ood
from ood.certs.errors import AcmeError
from ood.common.background import cancellable
from ood.net.httpsclient import HttpsConnections, TooLongError, by_name, request_url, whole_body
from ood.text.certificates import read_certificates

REQUEST_SECONDS = 40.0
"""Timeout of an answer: public CAs take up to half a minute."""
CONNECT_SECONDS = 15.0
"""Timeout of a connection."""
REPLY_BYTES_MAX = 1 << 20
"""Largest answer: a certificate with its chain has some kilobytes."""
REQUESTS_AT_ONCE = 4
"""Concurrent connections to a CA."""
KEPT_SECONDS = 30
"""Time for which an idle connection is kept."""


_ALTERNATE = re.compile(r'<([^<>]*)>\s*;[^<]*?\brel="?alternate\b', re.IGNORECASE)


@dataclass(frozen=True)
class Reply:
    """An answer with its whole body."""

    status: int
    headers: Headers
    body: bytes

    def header(self, name: str) -> str:
        """Return the first header of that name; empty if there is none."""
        return (self.headers.getRawHeaders(name) or [""])[0]

    def alternates(self) -> list[str]:
        """Return the URLs of alternate representations (RFC 8288)."""
        links = ", ".join(self.headers.getRawHeaders("link") or [])
        return _ALTERNATE.findall(links)


class Http(Interface):
    """Sends requests to a CA."""

    def request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Deferred[Reply]:
        """Fire with the answer, whatever its status; fail with :class:`AcmeError`."""

    def close(self) -> Deferred[None]:
        """Close all connections; fire when that is done."""


class CaHttp:
    """Requests through treq.

    :param reactor: an IReactorTCP and IReactorTime.
    :param clock: for timeouts.
    :param ca_file: PEM file of trusted roots; the system's if None.
    """

    def __init__(self, reactor: Any, clock: IReactorTime, ca_file: Path | None = None) -> None:
        self._clock = clock
        policy = BrowserLikePolicyForHTTPS(_roots(ca_file))  # type: ignore[no-untyped-call]
        way = by_name(reactor, policy, CONNECT_SECONDS)
        self._connections = HttpsConnections(
            reactor, way, kept=REQUESTS_AT_ONCE, kept_seconds=KEPT_SECONDS
        )
        self._client = HTTPClient(self._connections.agent)
        self._places = DeferredSemaphore(REQUESTS_AT_ONCE)

    def request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Deferred[Reply]:

        return cancellable(
            self._places.run(
                lambda: Deferred.fromCoroutine(_in_words(self._limited(method, url, data, headers)))
            )
        )

    def _limited(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Deferred[Reply]:
        """Cancel a request that takes too long."""
        asked = Deferred.fromCoroutine(self._request(method, url, data, headers))
        late: Any = Failure(TimeoutError())  # type: ignore[no-untyped-call]
        return asked.addTimeout(REQUEST_SECONDS, self._clock, lambda _result, _seconds: late)

    async def _request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Reply:
        if not url.startswith("https://"):
            raise AcmeError("answer", f"{url} is not an https:// URL", "check acmeDirectory")
        own = {"User-Agent": f"ood/{ood.__version__}", **headers}
        response = await self._client.request(
            method,
            request_url(url),
            data=data,
            headers=Headers({name: [value] for name, value in own.items()}),
            allow_redirects=False,
            unbuffered=True,
        )
        try:
            body = await whole_body(response, REPLY_BYTES_MAX)
        except TooLongError:
            raise AcmeError("answer", "the CA's answer is far too long") from None
        return Reply(response.code, response.headers, body)

    def close(self) -> Deferred[None]:
        """Abort all connections; fire when that is done."""
        return Deferred.fromCoroutine(self._connections.close())


def _roots(ca_file: Path | None) -> Any:
    if ca_file is None:
        return None
    try:
        found = read_certificates(ca_file.read_bytes())
        roots = [ssl.Certificate.loadPEM(one) for one in found]
    except (OSError, ValueError) as error:
        said = getattr(error, "strerror", None) or error
        hint = "put it right, then: ood cert renew NAME"
        raise AcmeError("network", f"acmeCaFile {ca_file} can't be read: {said}", hint) from None
    return ssl.trustRootFromCertificates(roots)  # type: ignore[no-untyped-call]


async def _in_words(asked: Deferred[Reply]) -> Reply:
    """Wait for an answer; translate errors."""
    try:
        return await asked
    except TimeoutError:
        raise AcmeError("timeout", "the CA doesn't respond in time") from None
    except DNSLookupError:
        raise AcmeError(
            "network", "the CA's name doesn't resolve", "check the network and acmeDirectory"
        ) from None
    except (ConnectError, ConnectionClosed) as error:
        number = error.osError if isinstance(error, ConnectError) else None
        said = os.strerror(number) if number else error
        raise AcmeError("network", f"the CA can't be reached: {said}") from None
    except (RequestTransmissionFailed, ResponseFailed) as error:
        raise _broken(error.reasons) from None
    except SSL.Error as error:
        raise _untrusted(error) from None


def _broken(reasons: list[Failure]) -> AcmeError:
    for reason in reasons:
        if isinstance(reason.value, SSL.Error):
            return _untrusted(reason.value)
    said = "; ".join(reason.getErrorMessage() for reason in reasons)
    return AcmeError("broken", f"the connection to the CA broke: {said}")


def _untrusted(error: SSL.Error) -> AcmeError:
    said = "; ".join(str(one[-1]) for one in error.args[0]) if error.args else "TLS failed"
    return AcmeError(
        "network", f"the CA's own certificate is not accepted: {said}", "see acmeCaFile"
    )
