"""Selects the certificate, protocol and app for new connections on the HTTPS port."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import cached_property, partial

import msgspec
from OpenSSL import SSL
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.clock import Throttle
from ood.interfaces import Certificate
from ood.model.document import Document
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.clienthello import NO_APPLICATION_PROTOCOL, UNRECOGNIZED_NAME, ClientHello
from ood.proxy.core.rules.networks import NetworkTable, network_matcher
from ood.proxy.dispatch import Dispatcher
from ood.proxy.http1.client import ClientConnection
from ood.proxy.http2.connection import serve_http2
from ood.proxy.listener import UnreadConnection
from ood.proxy.pending import ProxyProtocolConnection
from ood.proxy.reporting import counters
from ood.proxy.tls.contexts import (
    ACME,
    CONTEXT_SECONDS,
    CONTEXTS_MAX,
    HTTP1,
    HTTP2,
    AlpnSelector,
    make_context,
)
from ood.proxy.tls.handshake import TlsHandshake, TlsServer
from ood.proxy.tls.kernel import KtlsSupport, describe_support, keep_secrets, probe_ktls
from ood.proxy.tls.passthrough import TlsPassthrough
from ood.proxy.tls.socket import TlsSocket, as_raw

PROTOCOLS = (HTTP2, HTTP1, b"http/1.0")
"""Protocols for ALPN, in order of preference."""
WARNING_SECONDS = 60.0
"""Interval between log lines about an unusable certificate."""


class TlsAcceptor(TlsServer):
    """Selects the certificate, protocol and app for each new connection on the HTTPS port.

    :param dispatcher: hands connections off to workers.
    """

    log = Logger()

    def __init__(self, context: ProxyContext, dispatcher: Dispatcher) -> None:
        super().__init__(context, context.tls_counters)
        self._dispatcher = dispatcher
        self._certificates = context.certificates
        self._warning = Throttle(context.clock, WARNING_SECONDS)
        self._default_hosts: tuple[str, ...] = ()
        self._passthrough_apps: dict[str, NetworkTable | None] = {}  # in maintenance: for whom

    @cached_property
    def _kernel(self) -> KtlsSupport | None:
        """The kernel's supported ciphers; probing them takes a few connections."""
        support = probe_ktls()
        self.log.info("{text}", text=describe_support(support))
        return support if support.ciphers else None

    @cached_property
    def _contexts(self) -> TlsContextCache:
        keylog = None if self._kernel is None else keep_secrets
        return TlsContextCache(self.context.clock, PROTOCOLS, keylog)

    def converge(self, document: Document) -> None:
        default = self.context.routes.default
        self._default_hosts = () if default is None else document.apps[default].hosts(default)
        # No access rule would apply to a passed-through connection, so it is refused instead.
        self._passthrough_apps = {
            name: None if app.maintenance is None else network_matcher(app.maintenance_allow)
            for name, app in document.apps.items()
            if app.tls == "passthrough" and {*document.proxied_because(name)} <= {"maintenance"}
        }

    def accepted(self, incoming: UnreadConnection) -> None:
        rules = self.context.rules
        if rules.behind_proxy and rules.expects_proxy_header(incoming.address[0]):
            ProxyProtocolConnection(
                self.context, self.limiter, incoming, self._after_proxy_header
            ).wait(0)
        else:
            self._after_proxy_header(incoming)

    def _after_proxy_header(self, incoming: UnreadConnection) -> None:
        self.context.counters.connections += 1
        super().accepted(incoming)

    def on_client_hello(self, handshake: TlsHandshake, hello: ClientHello) -> None:
        """Choose a certificate and start the handshake, or refuse it."""
        validation = ACME in hello.protocols and self._certificates.challenge(hello.server_name)
        host = hello.server_name.encode("ascii") or None
        app = self.context.routes.for_client(host, handshake.incoming.address[0], b"")
        if app is not None and app in self._passthrough_apps and not validation:
            admitted = self._passthrough_apps[app]
            address = handshake.incoming.address[0]
            is_admitted = admitted is None or admitted.find(address)
            if is_admitted and not self.context.rules.refuses(address):
                self._pass_through(handshake, app)
            else:
                handshake.refuse(UNRECOGNIZED_NAME, counters.UNKNOWN_NAME)
            return
        if ACME in hello.protocols:
            self._validate(handshake, hello)
            return
        hosts = (hello.server_name,) if hello.server_name else self._default_hosts
        pending = next(filter(None, map(self._certificates.when_ready, hosts)), None)
        if pending is not None:
            handshake.wait(pending)
            return
        found = (self._certificates.find(host) for host in hosts)
        certificate = next((candidate for candidate in found if candidate is not None), None)
        if certificate is None:
            handshake.refuse(UNRECOGNIZED_NAME, counters.UNKNOWN_NAME)
        elif hello.protocols and set(PROTOCOLS).isdisjoint(hello.protocols):
            handshake.refuse(NO_APPLICATION_PROTOCOL, counters.NO_PROTOCOL)
        else:
            kernel = self._kernel_for(app, hello, handshake.incoming)
            client_ca = self.context.rules.client_cas.get(app, b"")
            if client_ca:
                handshake.request_certificate(self.context.rules.certification(app or ""))
            find = partial(self._contexts.find, client_ca=client_ca)
            self._begin(handshake, certificate, find, kernel)

    def _begin(
        self,
        handshake: TlsHandshake,
        certificate: Certificate,
        context_for: Callable[[Certificate], SSL.Context],
        kernel: KtlsSupport | None = None,
    ) -> None:
        try:
            settings = context_for(certificate)
        except ValueError as error:
            if self._warning.allows():
                self.log.error("{error}", error=str(error))
            handshake.refuse(UNRECOGNIZED_NAME, counters.UNUSABLE)
            return
        handshake.begin(settings, kernel)

    def _kernel_for(
        self, app: str | None, hello: ClientHello, incoming: UnreadConnection
    ) -> KtlsSupport | None:
        """Return the kernel's support if it should take over the connection, for a hand-off."""
        if self._kernel is None or app is None or HTTP2 in hello.protocols:
            return None
        return (
            self._kernel
            if self._dispatcher.handoff_backends(app, None, b"/", incoming) is not None
            else None
        )

    def on_ktls_ready(self, incoming: UnreadConnection) -> None:
        """Route a kTLS connection, which reads as plain text."""
        self._dispatcher.dispatch(incoming)

    def _pass_through(self, handshake: TlsHandshake, app: str) -> None:
        """Pass the connection to the app, which handles TLS."""
        self.counters.passed_through += 1
        handshake.release()
        backends = self.context.apps.backends(app)
        if backends.takes_sockets():
            self._dispatcher.hand_off(backends, handshake.incoming.sock)
        else:
            TlsPassthrough(self.context, handshake.incoming, app).start()

    def _validate(self, handshake: TlsHandshake, hello: ClientHello) -> None:
        """Answer a tls-alpn-01 validation."""
        found = self._certificates.challenge(hello.server_name)
        if found is None or hello.protocols != (ACME,):
            handshake.refuse(NO_APPLICATION_PROTOCOL, counters.NO_PROTOCOL)
        else:
            self._begin(handshake, found, challenge_context)

    def on_plain_http(self, incoming: UnreadConnection, peeked: int) -> None:
        """Answer plain HTTP on the HTTPS port with an error."""
        self.counters.refused[counters.PLAIN] += 1
        ClientConnection(self.context, incoming).refuse(localreply.not_tls(), peeked)

    def on_handshake_done(self, sock: TlsSocket, incoming: UnreadConnection, data: bytes) -> None:
        """Serve a connection from which ``data`` was read already."""
        incoming = msgspec.structs.replace(incoming, sock=as_raw(sock))
        if sock.protocol == HTTP2:
            serve_http2(self.context, incoming).received(data)
        else:
            ClientConnection(self.context, incoming).received(data)


KeyLog = Callable[[SSL.Connection, bytes], None]


class TlsContextCache:
    """An LRU cache of TLS contexts.

    :param protocols: supported by ALPN, in order of preference.
    :param keylog: gets each connection's secrets.
    """

    def __init__(
        self, clock: IReactorTime, protocols: Sequence[bytes], keylog: KeyLog | None = None
    ) -> None:
        self._clock = clock
        self._keylog = keylog
        self._protocols = tuple(protocols)
        self._contexts: OrderedDict[tuple[str, bytes], tuple[float, bytes, SSL.Context]] = (
            OrderedDict()
        )

    def find(self, certificate: Certificate, client_ca: bytes = b"") -> SSL.Context:
        """Return the context for a certificate.

        :param client_ca: see :func:`make_context`.
        :raises ValueError: certificate or key can't be read, or don't belong together.
        """
        name = certificate.fingerprint, client_ca
        cached = self._contexts.get(name)
        # the certificate may be the same, but with another chain
        same_chain = cached is not None and cached[1] == certificate.chain_pem
        if cached is not None and same_chain and cached[0] > self._clock.seconds():
            self._contexts.move_to_end(name)
            return cached[2]
        context = make_context(certificate, _chooser(self._protocols), client_ca)
        if self._keylog is not None:
            context.set_keylog_callback(self._keylog)
        until = self._clock.seconds() + CONTEXT_SECONDS
        self._contexts[name] = (until, certificate.chain_pem, context)
        self._contexts.move_to_end(name)
        if len(self._contexts) > CONTEXTS_MAX:
            self._contexts.popitem(last=False)
        return context


def challenge_context(certificate: Certificate) -> SSL.Context:
    """Return a TLS context that can only answer an ACME tls-alpn-01 challenge."""
    return make_context(certificate, _chooser((ACME,)))


def _chooser(protocols: tuple[bytes, ...]) -> AlpnSelector:
    def choose(_connection: SSL.Connection, offered: list[bytes]) -> bytes:
        for protocol in protocols:
            if protocol in offered:
                return protocol
        raise SSL.Error([("ood", "", "no protocol in common")])

    return choose
