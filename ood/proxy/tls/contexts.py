"""OpenSSL's settings for servers and clients.

They follow Mozilla's "intermediate" recommendation (5.8): TLS 1.2 and 1.3, forward secrecy and
authenticated encryption only; the client's preference counts, because it knows its hardware.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from OpenSSL import SSL
from OpenSSL.crypto import X509

from ood.interfaces import Certificate

CIPHERS = (
    b"ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256"
    b":ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-RSA-AES256-GCM-SHA384"
    b":ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305"
)
"""For TLS 1.2; all ciphers of TLS 1.3 are allowed."""
GROUPS = (b"X25519MLKEM768:X25519:P-256:P-384", b"X25519:P-256:P-384")
"""Key exchange groups: the first list that this OpenSSL supports."""
HTTP1 = b"http/1.1"
HTTP2 = b"h2"
ACME = b"acme-tls/1"
"""The protocol of a validation (RFC 8737): a handshake, and nothing after it."""

CONTEXTS_MAX = 512
"""Maximum number of contexts; each takes some 15 KB, and creating one 0.3 ms."""
CONTEXT_SECONDS = 43_200.0
"""Lifetime of a context, whose session ticket key is in memory: somebody who steals it can decrypt
at most half a day of TLS 1.2.
"""

_SESSION_ID_PREFIX = b"ood"
_ENABLE_PARTIAL_WRITE, _ACCEPT_MOVING_WRITE_BUFFER, _NO_AUTO_CHAIN = 1, 2, 8
_MODES = (
    _ENABLE_PARTIAL_WRITE  # reports partial writes
    | _ACCEPT_MOVING_WRITE_BUFFER  # a retry may pass the data at another address
    | SSL.MODE_RELEASE_BUFFERS  # some 34 KB of each idle connection
    | _NO_AUTO_CHAIN  # sends the given chain instead of searching for one
)


AlpnSelector = Callable[[SSL.Connection, list[bytes]], bytes]


def make_context(
    certificate: Certificate, choose: AlpnSelector, client_ca: bytes = b""
) -> SSL.Context:
    """Return a server's TLS context for ``certificate``.

    :param client_ca: clients are asked for a certificate of these CAs, and may have none.
    :raises ValueError: certificate or key can't be read, or don't belong together.
    """
    context = common_context(SSL.TLS_SERVER_METHOD)
    # An end without close_notify is accepted: HTTP detects itself whether data is missing.
    context.set_options(SSL.OP_IGNORE_UNEXPECTED_EOF)
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)  # tickets need no memory here
    # Tie sessions to the certificate: a resumed session doesn't present one.
    # The same goes for clients' certificates and their CAs.
    session_id = _SESSION_ID_PREFIX + certificate.fingerprint.encode() + client_ca
    context.set_session_id(hashlib.sha256(session_id).digest())
    context.set_alpn_select_callback(choose)
    if client_ca:
        _request_client_certificate(context, client_ca)
    try:
        use_certificate(context, certificate.chain_pem, certificate.key_pem)
    except ValueError as error:
        raise ValueError(f"the certificate for {certificate.names[:1]} is unusable") from error
    return context


def _request_client_certificate(context: SSL.Context, client_ca: bytes) -> None:
    """Ask clients for a certificate; a handshake with one of another CA fails."""
    store = context.get_cert_store()
    assert store is not None
    authorities = [
        X509.from_cryptography(authority)
        for authority in x509.load_pem_x509_certificates(client_ca)
    ]
    for authority in authorities:
        store.add_cert(authority)
    context.set_client_ca_list([authority.get_subject() for authority in authorities])
    context.set_verify(SSL.VERIFY_PEER)  # clients without one get an error page


def common_context(method: int) -> SSL.Context:
    """Return a TLS context with the settings that servers and clients share."""
    context = SSL.Context(method)
    context.set_min_proto_version(SSL.TLS1_2_VERSION)
    context.set_options(SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_COMPRESSION)
    context.set_mode(_MODES)
    context.set_cipher_list(CIPHERS)
    _choose_groups(context)
    return context


def use_certificate(context: SSL.Context, chain_pem: bytes, key_pem: bytes) -> None:
    """Set a context's certificate, with its chain.

    :raises ValueError: certificate or key can't be read, or don't belong together.
    """
    try:
        chain = x509.load_pem_x509_certificates(chain_pem)
        context.use_certificate(chain[0])
        for issuer in chain[1:]:
            if issuer.issuer != issuer.subject:  # clients have the root themselves
                context.add_extra_chain_cert(issuer)
        context.use_privatekey(load_pem_private_key(key_pem, None))  # type: ignore[arg-type]
        context.check_privatekey()
    except (SSL.Error, TypeError, IndexError) as error:
        raise ValueError("the certificate or its key can't be used, or they don't match") from error


def _choose_groups(context: SSL.Context) -> None:
    """Set the groups, for which pyOpenSSL has no method, and older versions no function."""
    library = SSL._lib  # type: ignore[attr-defined]
    choose = getattr(library, "SSL_CTX_set1_curves_list", None)
    for groups in GROUPS:
        if choose is None or choose(context._context, groups) == 1:
            return
        library.ERR_clear_error()
