"""TLS between machines: both sides use the same certificate, and trust no other one."""

from __future__ import annotations

import msgspec
from OpenSSL import SSL
from twisted.internet.interfaces import IReactorTime

from ood.common.handshake import Handshake
from ood.model.http.upstreams import UpstreamTlsOptions
from ood.proxy.context import ProxyContext
from ood.proxy.core.clienthello import ClientHello
from ood.proxy.ipc.state import ClusterState, MachinesCertificate
from ood.proxy.listener import UnreadConnection
from ood.proxy.machines.client import MachineConnection
from ood.proxy.machines.registry import RemoteMachines
from ood.proxy.reporting.counters import TlsCounters
from ood.proxy.tls.contexts import HTTP1, common_context, use_certificate
from ood.proxy.tls.handshake import TlsHandshake, TlsServer
from ood.proxy.tls.socket import TlsSocket, as_raw
from ood.proxy.tls.upstream import UpstreamTls, UpstreamTlsContexts, trust_only

SERVER_NAME = "machines.ood.internal"
"""Placeholder SNI for connections between machines."""


class MachineAcceptor(TlsServer):
    """Accepts connections of other machines, and lets the proxy forward requests to them.

    :param certificate: authenticates the machines.
    :raises ValueError: the certificate can't be used.
    """

    def __init__(self, context: ProxyContext, certificate: MachinesCertificate) -> None:
        super().__init__(context, TlsCounters())  # not reported: these aren't visitors
        self._certificate = certificate
        self._settings = server_context(certificate)
        self._machines = RemoteMachines(
            context.clock, MachineHandshakes(context.clock, certificate)
        )
        context.machines = self._machines
        context.sticky.extend(self._machines, certificate.naming)

    def update(self, state: ClusterState) -> None:
        if state.certificate != self._certificate:
            self._use(state.certificate)
        self._machines.update(state.me, state.machines)

    def _use(self, certificate: MachinesCertificate) -> None:
        """Change the certificate; machines have to authenticate again."""
        self._certificate = certificate
        self._settings = server_context(certificate)
        for connection in self.context.live:
            if isinstance(connection, MachineConnection):
                connection.expire()
        self._machines.handshakes = MachineHandshakes(self.context.clock, certificate)
        self.context.sticky.extend(self._machines, certificate.naming)

    def on_client_hello(self, handshake: TlsHandshake, hello: ClientHello) -> None:  # noqa: ARG002
        handshake.begin(self._settings)

    def on_handshake_done(self, sock: TlsSocket, incoming: UnreadConnection, data: bytes) -> None:
        incoming = msgspec.structs.replace(incoming, sock=as_raw(sock))
        MachineConnection(self.context, incoming).received(data)


def _only_if_good(_: SSL.Connection, __: object, ___: int, ____: int, good: int) -> bool:
    return bool(good)


class MachineHandshakes(UpstreamTlsContexts):
    """Creates the client TLS handshakes for connections to other cluster members.

    :raises ValueError: the certificate can't be used.
    """

    def __init__(self, clock: IReactorTime, certificate: MachinesCertificate) -> None:
        super().__init__(clock)
        self._context = context = common_context(SSL.TLS_CLIENT_METHOD)
        context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        context.set_alpn_protos([HTTP1])
        context.set_verify(SSL.VERIFY_PEER, _only_if_good)
        trust_only(context, [certificate.certificate_pem])
        use_certificate(context, certificate.certificate_pem, certificate.key_pem)
        self._machines: dict[str, UpstreamTls] = {}

    def context(self, tls: UpstreamTlsOptions) -> SSL.Context:  # noqa: ARG002 - the same for all
        return self._context

    def __call__(self, machine: str) -> Handshake:
        """Return the handshake for a new connection to ``machine``."""
        tls = self._machines.get(machine)
        if tls is None:
            tls = self._machines[machine] = self.upstream_tls(UpstreamTlsOptions(SERVER_NAME))
        return tls.handshake()


def server_context(certificate: MachinesCertificate) -> SSL.Context:
    """Return the mutual TLS context for connections from other cluster members.

    :raises ValueError: the certificate can't be used.
    """
    context = common_context(SSL.TLS_SERVER_METHOD)
    context.set_options(SSL.OP_IGNORE_UNEXPECTED_EOF)
    context.set_options(SSL.OP_NO_TICKET)  # connections are kept: few handshakes could be saved
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
    context.set_alpn_select_callback(lambda _connection, _offered: HTTP1)
    use_certificate(context, certificate.certificate_pem, certificate.key_pem)
    trust_only(context, [certificate.certificate_pem])
    context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT, _only_if_good)
    return context
