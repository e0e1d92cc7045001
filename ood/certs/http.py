"""HTTPS requests to a CA, with limits on concurrency, time and size."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any
from typing import Protocol as Interface

from OpenSSL import SSL
from twisted.internet import ssl
from twisted.internet.defer import Deferred, DeferredSemaphore, TimeoutError
from twisted.internet.error import ConnectError, ConnectionClosed, DNSLookupError
from twisted.internet.error import TimeoutError as ConnectTimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.web.client import BrowserLikePolicyForHTTPS, RequestTransmissionFailed, ResponseFailed

import ood
from ood.certs.errors import AcmeError
from ood.certs.formats import read_certificates
from ood.common.background import deferred, with_plain_cancellation, with_timeout
from ood.errors import Remedy
from ood.net.httpsclient import HttpsConnections, Response, dns_connector, tls_problem
from ood.net.responses import TooLongError, unwrap_errors

REQUEST_SECONDS = 40.0
"""Response timeout: public CAs take up to half a minute."""
CONNECT_SECONDS = 15.0
"""Timeout of a connection."""
REPLY_BYTES_MAX = 1 << 20
"""Maximum response size: a certificate with its chain takes a few kilobytes."""
REQUESTS_AT_ONCE = 4
"""Concurrent connections to a CA."""
KEPT_SECONDS = 30
"""Time for which an idle connection is kept."""


class CaTransport(Interface):
    """Sends requests to a CA."""

    def request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Deferred[Response]:
        """Fire with the response, whatever its status; fail with :class:`AcmeError`."""


class CaHttpClient:
    """An HTTPS client for a CA, with limits on concurrency, time and response size.

    :param reactor: an IReactorTCP and IReactorTime.
    :param clock: for timeouts.
    :param ca_file: PEM file of trusted roots; the system's if None.
    """

    def __init__(self, reactor: Any, clock: IReactorTime, ca_file: Path | None = None) -> None:
        self._clock = clock
        policy = BrowserLikePolicyForHTTPS(_roots(ca_file))  # type: ignore[no-untyped-call]
        connector = dns_connector(reactor, policy, CONNECT_SECONDS)
        self._connections = HttpsConnections(
            reactor, connector, kept=REQUESTS_AT_ONCE, kept_seconds=KEPT_SECONDS
        )
        self._slots = DeferredSemaphore(REQUESTS_AT_ONCE)

    def request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Deferred[Response]:
        return with_plain_cancellation(self._slots.run(self._request, method, url, data, headers))

    @deferred
    async def _request(
        self, method: str, url: str, data: bytes | None, headers: dict[str, str]
    ) -> Response:
        if not url.startswith("https://"):
            raise AcmeError("answer", f"{url} is not an https:// URL", "check acmeDirectory")

        headers = {"User-Agent": f"ood/{ood.__version__}", **headers}
        work = self._connections.fetch(method, url, headers, data, REPLY_BYTES_MAX)
        try:
            return await with_timeout(work, REQUEST_SECONDS, self._clock)
        except TooLongError:
            raise AcmeError("answer", "the CA's response is too large") from None
        except (TimeoutError, ConnectTimeoutError):
            raise AcmeError("timeout", "the CA doesn't respond in time") from None
        except DNSLookupError:
            raise AcmeError(
                "network", "the CA's name doesn't resolve", "check the network and acmeDirectory"
            ) from None
        except (ConnectError, ConnectionClosed) as error:
            number = error.osError if isinstance(error, ConnectError) else None
            reason = os.strerror(number) if number else error
            raise AcmeError("network", f"the CA can't be reached: {reason}") from None
        except (RequestTransmissionFailed, ResponseFailed, SSL.Error) as error:
            if problem := tls_problem(error):
                reason = f"the CA's own certificate is not accepted: {problem}"
                raise AcmeError("network", reason, "see acmeCaFile") from None
            reason = "; ".join(map(str, unwrap_errors(error)))
            raise AcmeError("broken", f"the connection to the CA was lost: {reason}") from None

    def close(self) -> Deferred[None]:
        """Abort all connections; return a Deferred that fires when they are closed."""
        return Deferred.fromCoroutine(self._connections.close())


def _roots(ca_file: Path | None) -> Any:
    if ca_file is None:
        return None
    try:
        found = read_certificates(ca_file.read_bytes())
        roots = [ssl.Certificate.loadPEM(one) for one in found]
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        hint = Remedy("fix that, then", "ood cert renew NAME")
        raise AcmeError("network", f"acmeCaFile {ca_file} can't be read: {reason}", hint) from None
    return ssl.trustRootFromCertificates(roots)  # type: ignore[no-untyped-call]
