"""Finds out whether another machine still counts this one as a member, without a quorum.

Members accept only keys that are on their list. In TLS 1.3 a client has verified the server before
the server judges it, so a refusal is authentic, whatever CA or version the server has by now.
"""

from __future__ import annotations

from enum import Enum
from typing import Any

from OpenSSL import SSL
from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import (
    IHandshakeListener,
    IOpenSSLClientConnectionCreator,
    IReactorTime,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.common.background import with_timeout

ANSWER_SECONDS = 2.0
"""Timeout of a probe; a machine in the same network answers in milliseconds."""
REQUEST = b"GET /cluster/ HTTP/1.1\r\nHost: ood\r\nConnection: close\r\n\r\n"
"""Any response will do."""
ALERT, DAMAGED = " alert ", "alert bad record mac"
"""OpenSSL's words for a server's objection, which vary with the CA, and for a network's fault."""


class ProbeVerdict(Enum):
    """The result of testing whether another machine still accepts this one as a member.

    :cvar STRANGER: the machine has another key, so it is in another cluster now.
    """

    ACCEPTS = "accepts"
    REFUSES = "refuses"
    STRANGER = "stranger"
    SILENT = "silent"


@implementer(IHandshakeListener)
class _Probe(Protocol):
    def __init__(self) -> None:
        self._is_verified = False
        self.verdict: Deferred[ProbeVerdict] = Deferred(lambda _: self._abort())

    def handshakeCompleted(self) -> None:
        self._is_verified = True
        transport: Any = self.transport
        transport.write(REQUEST)

    def dataReceived(self, data: bytes) -> None:  # noqa: ARG002
        self._abort()
        self._conclude(ProbeVerdict.ACCEPTS)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        error = str(reason.value) if isinstance(reason.value, SSL.Error) else ""
        if self._is_verified and ALERT in error and DAMAGED not in error:
            self._conclude(ProbeVerdict.REFUSES)
        elif "certificate verify failed" in error:
            self._conclude(ProbeVerdict.STRANGER)
        else:
            self._conclude(ProbeVerdict.SILENT)

    def _abort(self) -> None:
        transport: Any = self.transport
        transport.abortConnection()

    def _conclude(self, verdict: ProbeVerdict) -> None:
        if not self.verdict.called:
            self.verdict.callback(verdict)


async def probe_membership(
    clock: IReactorTime, tcp: IStreamClientEndpoint, tls: IOpenSSLClientConnectionCreator
) -> ProbeVerdict:
    """Test with a TLS connection whether another machine still accepts this one as a member."""

    async def ask() -> ProbeVerdict:
        asking = _Probe()
        await tcp.connect(TLSMemoryBIOFactory(tls, True, Factory.forProtocol(lambda: asking)))
        return await asking.verdict

    try:
        return await with_timeout(ask(), ANSWER_SECONDS, clock)
    except (ConnectError, TimeoutError):
        return ProbeVerdict.SILENT
