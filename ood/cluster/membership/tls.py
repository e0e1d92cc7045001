"""Mutual TLS between machines, with pinned keys.

Only the pin of a machine's key decides: a removed machine still has a certificate and the CA's key,
and one that was away may have a certificate of an earlier CA. Validity dates are ignored: a machine
with a wrong clock must be able to report it.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.hashes import SHA256
from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator, IOpenSSLContextFactory
from zope.interface import implementer

from ood.cluster.membership.identity import MemberIdentity, public_key_pin
from ood.common.clock import wall_time
from ood.common.signing import certificate_builder

DATE_ERRORS = frozenset(
    {
        SSL.X509VerificationCodes.ERR_CERT_NOT_YET_VALID,
        SSL.X509VerificationCodes.ERR_CERT_HAS_EXPIRED,
    }
)

VerifyCallback = Callable[[Any, crypto.X509, int, int, int], bool]
"""``verify(connection, certificate, error, depth, good)`` verifies one certificate of a chain."""


def mutual_tls_context(
    certificate: x509.Certificate,
    key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey,
    verify: VerifyCallback,
) -> SSL.Context:
    """Return a context that sends ``certificate`` and requests one."""
    context = SSL.Context(SSL.TLS_METHOD)
    # TLS 1.3 encrypts certificates.
    context.set_min_proto_version(SSL.TLS1_3_VERSION)
    # A resumed session would not send its certificate again.
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
    context.set_options(SSL.OP_NO_TICKET)
    context.use_certificate(certificate)
    context.use_privatekey(key)
    context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT, verify)
    return context


def pin_of_peer(transport: Any) -> str:
    """Return the pin of the peer's key; empty until the handshake has verified it."""
    certificate = transport.getPeerCertificate()
    return "" if certificate is None else public_key_pin(certificate.to_cryptography().public_key())


def _pinned(accepts: Callable[[str], bool]) -> VerifyCallback:
    def verify(_: Any, certificate: crypto.X509, _error: int, depth: int, _good: int) -> bool:
        return depth > 0 or accepts(public_key_pin(certificate.to_cryptography().public_key()))

    return verify


@implementer(IOpenSSLContextFactory, IOpenSSLClientConnectionCreator)
class KeyTls:
    """TLS for either side with only a key, between servers that no longer share a CA.

    :param accepts: whether the peer may have the key with this pin.
    """

    def __init__(self, key: ec.EllipticCurvePrivateKey, accepts: Callable[[str], bool]) -> None:
        unsigned = certificate_builder("ood", "ood", key, wall_time(), timedelta(days=1))
        self._context = mutual_tls_context(unsigned.sign(key, SHA256()), key, _pinned(accepts))

    def getContext(self) -> SSL.Context:
        return self._context

    def clientConnectionForTLS(self, _tls_protocol: object) -> SSL.Connection:
        return client_connection(self._context)


class _MemberTls:
    """This machine's certificate as client or server, reloaded after renewals."""

    def __init__(self, identity: MemberIdentity) -> None:
        self._identity = identity
        self._certificate: x509.Certificate | None = None
        self._context: SSL.Context | None = None

    def getContext(self) -> SSL.Context:
        identity = self._identity
        if self._context is None or self._certificate is not identity.certificate:
            self._certificate = identity.certificate
            self._context = mutual_tls_context(
                identity.certificate, identity.key, _pinned(self._accepts)
            )
            authority = crypto.X509.from_cryptography(identity.authority)
            store = self._context.get_cert_store()
            assert store is not None, "a new context has one"
            store.add_cert(authority)
            # A joining machine only knows the CA's hash, so it needs the certificate.
            self._context.add_extra_chain_cert(identity.authority)
        return self._context

    def _accepts(self, pin: str) -> bool:
        raise NotImplementedError


@implementer(IOpenSSLContextFactory)
class ServerTls(_MemberTls):
    """Server-side TLS that accepts only the keys of cluster members and invited machines.

    :param is_member: whether a pin belongs to a machine of the cluster.
    :param is_invited: whether it belongs to an open invitation, or to another guest.
    """

    def __init__(
        self,
        identity: MemberIdentity,
        is_member: Callable[[str], bool],
        is_invited: Callable[[str], bool],
    ) -> None:
        super().__init__(identity)
        self._is_member = is_member
        self._is_invited = is_invited

    def _accepts(self, pin: str) -> bool:
        return self._is_member(pin) or self._is_invited(pin)


@implementer(IOpenSSLClientConnectionCreator)
class ClientTls(_MemberTls):
    """Client-side TLS that accepts only the pinned key of one cluster member.

    :param pin: the pin of its key.
    """

    def __init__(self, identity: MemberIdentity, pin: str) -> None:
        super().__init__(identity)
        self._pin = pin

    def clientConnectionForTLS(self, _tls_protocol: object) -> SSL.Connection:
        return client_connection(self.getContext())

    def _accepts(self, pin: str) -> bool:
        return pin == self._pin


def client_connection(context: SSL.Context) -> SSL.Connection:
    """Return an in-memory TLS connection in client mode."""
    connection = SSL.Connection(context, None)
    connection.set_connect_state()
    return connection
