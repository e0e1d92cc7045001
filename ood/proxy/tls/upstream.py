"""TLS to upstream servers, with ood as the client."""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from cryptography import x509
from OpenSSL import SSL, crypto
from service_identity.cryptography import extract_patterns
from service_identity.exceptions import CertificateError, VerificationError
from service_identity.hazmat import DNS_ID, IPAddress_ID, verify_service_identity
from twisted.internet.interfaces import IReactorTime

from ood.certs.formats import read_certificates, read_key
from ood.common.handshake import Steppable, WriteFirstError
from ood.model.http.upstreams import UpstreamTlsOptions
from ood.net.listen import RawSocket
from ood.proxy.core import tls_errors
from ood.proxy.ipc.opener import OpenerClient
from ood.proxy.tls.contexts import CONTEXTS_MAX, HTTP1, HTTP2, common_context, use_certificate
from ood.proxy.tls.handshake import HandshakeQueue
from ood.proxy.tls.socket import TlsSocket, as_raw, openssl_reason

CONTEXT_SECONDS = 43_200.0
"""Lifetime of a context with the system's CAs; changes to users' own files apply at once."""
SESSION_SECONDS = 3600.0
"""Maximum age of a resumed session, because the certificate isn't verified then."""

_UNREADABLE = (
    ValueError,
    CertificateError,
    x509.DuplicateExtension,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
)
"""Errors that libraries raise for some certificates that OpenSSL accepts."""

T = TypeVar("T")
_Stamp = tuple[tuple[int, int, int], ...]


class _CachedContext(msgspec.Struct, frozen=True):
    """A context with its files, and its expiry."""

    context: SSL.Context
    stamp: _Stamp
    until: float


class UpstreamTlsContexts:
    """An LRU cache of TLS contexts for connections to upstream servers.

    :param opener: opens files that this process may not; None if there is none.
    :ivar handshake_queue: the queue of handshakes.
    """

    def __init__(self, clock: IReactorTime, opener: OpenerClient | None = None) -> None:
        self.clock = clock
        self._files = TlsFileReader(opener)
        self.handshake_queue = HandshakeQueue(clock)
        self._contexts: OrderedDict[UpstreamTlsOptions, _CachedContext] = OrderedDict()

    def upstream_tls(self, tls: UpstreamTlsOptions) -> UpstreamTls:
        return UpstreamTls(self, tls)

    def context(self, tls: UpstreamTlsOptions) -> SSL.Context:
        """Return the context for servers with the same options.

        :raises ValueError: a file can't be used; with its name and the reason.
        """
        key = msgspec.structs.replace(tls, server_name="")
        stamp = _stamp(tls, self._files)
        cached, now = self._contexts.get(key), self.clock.seconds()
        if cached is None or cached.stamp != stamp or now >= cached.until:
            cached = _CachedContext(
                make_client_context(tls, self._files), stamp, now + CONTEXT_SECONDS
            )
            self._contexts[key] = cached
        self._contexts.move_to_end(key)
        if len(self._contexts) > CONTEXTS_MAX:
            self._contexts.popitem(last=False)
        return cached.context

    def stop(self) -> None:
        """Run the queued steps now; requests in progress may still start new handshakes."""
        self.handshake_queue.flush()


def _stamp(tls: UpstreamTlsOptions, files: TlsFileReader) -> _Stamp:
    found = []
    for key, path in tls.named_files().items():
        try:
            status = files.status(path)
        except OSError as error:
            raise ValueError(f"{key} {path}: {error.strerror}") from None
        found.append((status.st_mtime_ns, status.st_size, status.st_ino))
    return tuple(found)


def make_client_context(tls: UpstreamTlsOptions, files: TlsFileReader) -> SSL.Context:
    """Return a TLS context for connecting to an upstream server.

    :raises ValueError: a file can't be used; with its name and the reason.
    """
    context = common_context(SSL.TLS_CLIENT_METHOD)
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)  # sessions for resumption are stored here
    context.set_alpn_protos([HTTP1])
    if tls.verify:
        context.set_verify(SSL.VERIFY_PEER, _verify)
        if tls.ca_file:
            trust_only(context, _read("caFile", tls.ca_file, read_certificates, files))
        else:
            context.set_default_verify_paths()
    if tls.cert_file:
        chain = _read("certFile", tls.cert_file, read_certificates, files)
        key = _read("keyFile", tls.key_file, read_key, files)
        try:
            use_certificate(context, b"".join(chain), key)
        except ValueError:
            problem = f"it is not the key of the certificate in {tls.cert_file}"
            raise ValueError(f"keyFile {tls.key_file}: {problem}") from None
    return context


def trust_only(context: SSL.Context, certificates: Iterable[bytes]) -> None:
    """Trust only these certificates, even if they aren't roots."""
    store = context.get_cert_store()
    assert store is not None, "a new context has one"
    for pem in certificates:
        store.add_cert(crypto.load_certificate(crypto.FILETYPE_PEM, pem))
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)


def _read(key: str, path: str, read: Callable[[bytes], T], files: TlsFileReader) -> T:
    try:
        return read(files.read(path))
    except OSError as error:
        raise ValueError(f"{key} {path}: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"{key} {path}: {error}") from None


class _Verification:
    """Expected properties of a server's certificate, and the error found."""

    __slots__ = ("problem", "tls")

    def __init__(self, tls: UpstreamTlsOptions) -> None:
        self.tls = tls
        self.problem = ""


def _verify(
    connection: SSL.Connection, certificate: crypto.X509, number: int, depth: int, good: int
) -> bool:
    """Verify a certificate of the chain; the server's own comes last."""
    verification: _Verification = connection.get_app_data()
    if verification.problem:
        return False
    try:
        found = certificate.to_cryptography()
        if not good:
            verification.problem = _verify_error(found, number, depth, verification.tls.ca_file)
        elif depth == 0:
            verification.problem = _name_mismatch(found, verification.tls.server_name)
    except _UNREADABLE as error:
        verification.problem = f"its certificate can't be read: {error}"
    return not verification.problem


def _verify_error(found: x509.Certificate, number: int, depth: int, ca_file: str) -> str:
    library: Any = SSL._lib  # type: ignore[attr-defined]
    words = SSL._ffi.string(library.X509_verify_cert_error_string(number))  # type: ignore[attr-defined]
    lifetime = found.not_valid_before_utc, found.not_valid_after_utc
    return tls_errors.explain_verify_error(
        number, words.decode("ascii", "replace"), depth, lifetime, ca_file
    )


def _name_mismatch(found: x509.Certificate, wanted: str) -> str:
    """Return the error if a certificate isn't valid for ``wanted``."""
    names = _names(found)
    identity = IPAddress_ID(ipaddress.ip_address(wanted)) if _is_address(wanted) else DNS_ID(wanted)
    if names:
        with suppress(VerificationError):
            verify_service_identity(extract_patterns(found), [identity], [])
            return ""
    return tls_errors.explain_name_mismatch(names, wanted)


def _names(found: x509.Certificate) -> list[str]:
    try:
        extension = found.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    addresses = extension.value.get_values_for_type(x509.IPAddress)
    return [*extension.value.get_values_for_type(x509.DNSName), *map(str, addresses)]


class UpstreamTls:
    """TLS state for an upstream server: its options, and a session to resume."""

    def __init__(self, contexts: UpstreamTlsContexts, tls: UpstreamTlsOptions) -> None:
        self._contexts = contexts
        self._session: tuple[SSL.Context, SSL.Session, float] | None = None
        self.tls = tls
        self.handshake_queue = contexts.handshake_queue

    def handshake(self) -> ClientHandshake:
        return ClientHandshake(self)

    def connection(self, sock: RawSocket, *, http2: bool) -> SSL.Connection:
        """Return OpenSSL's object for a connection.

        :param http2: only negotiate HTTP/2.
        :raises ValueError: a file can't be used; with its name and the reason.
        """
        context = self._contexts.context(self.tls)
        connection = SSL.Connection(context, sock)
        connection.set_app_data(_Verification(self.tls))
        connection.set_connect_state()
        if http2:
            connection.set_alpn_protos([HTTP2])
        if not _is_address(self.tls.server_name):
            connection.set_tlsext_host_name(self.tls.server_name.encode("ascii"))
        if self._session is not None:
            made_with, session, until = self._session
            if made_with is context and self._contexts.clock.seconds() < until:
                connection.set_session(session)
            else:
                self._session = None
        return connection

    def keep(self, connection: SSL.Connection) -> None:
        """Store a connection's session for the next one."""
        session = connection.get_session()
        if session is None:
            return
        until = self._contexts.clock.seconds() + SESSION_SECONDS
        if self._session is not None and _is_resumed(connection):
            until = self._session[2]  # its certificate was checked when that one began
        self._session = (connection.get_context(), session, until)


def _is_resumed(connection: SSL.Connection) -> bool:
    """Whether a session was resumed; pyOpenSSL has no method for it."""
    library = SSL._lib  # type: ignore[attr-defined]
    return bool(library.SSL_session_reused(connection._ssl))


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


class ClientHandshake:
    """The non-blocking TLS :class:`~ood.common.handshake.Handshake` with an upstream server."""

    __slots__ = ("_connection", "_upstream_tls", "begun", "http2")

    def __init__(self, upstream_tls: UpstreamTls) -> None:
        self._upstream_tls = upstream_tls
        self._connection: SSL.Connection | None = None
        self.begun = False
        self.http2 = False

    def queue(self, stream: Steppable) -> None:
        self.begun = True
        self._upstream_tls.handshake_queue.add(stream)

    def step(self, sock: socket.socket) -> RawSocket:
        """Continue as far as possible.

        :raises BlockingIOError: call it again.
        :raises OSError: it failed; with a description.
        """
        connection = self._connection
        try:
            if connection is None:
                connection = self._connection = self._upstream_tls.connection(
                    sock, http2=self.http2
                )
            connection.do_handshake()
        except SSL.WantReadError:
            raise BlockingIOError(errno.EAGAIN, "its answer has not come") from None
        except SSL.WantWriteError:
            raise WriteFirstError(errno.EAGAIN, "the send buffer is full") from None
        except SSL.Error as error:
            raise OSError(errno.EPROTO, self._why(connection, error)) from None
        except ValueError as error:
            raise OSError(errno.EPROTO, str(error)) from None
        if self.http2 and connection.get_alpn_proto_negotiated() != HTTP2:
            raise OSError(errno.EPROTO, "it does not support HTTP/2")
        # If close_notify can't be sent at once, it doesn't matter: the response is complete.
        return as_raw(TlsSocket(connection, sock, TlsSocket.abandon))

    def _why(self, connection: SSL.Connection | None, error: SSL.Error) -> str:
        verification = None if connection is None else connection.get_app_data()
        if verification is not None and verification.problem:
            return str(verification.problem)
        return tls_errors.explain_reason(openssl_reason(error))

    def keep(self) -> None:
        """Store the session, whose ticket came with the first response."""
        if self._connection is not None:
            self._upstream_tls.keep(self._connection)


class TlsFileReader:
    """Reads certificate and key files, through the privileged helper if permission is denied.

    :param opener: opens files that this process may not; None if there is none.
    """

    def __init__(self, opener: OpenerClient | None = None) -> None:
        self._opener = opener

    def status(self, path: str) -> os.stat_result:
        """Return the file's status, to detect changes.

        :raises OSError: the file can't be opened, as in :meth:`read`.
        """
        try:
            return os.stat(path)
        except PermissionError:
            if self._opener is None:
                raise
        with open(self._opener.open_tls_file(path), "rb") as file:
            return os.fstat(file.fileno())

    def read(self, path: str) -> bytes:
        try:
            return Path(path).read_bytes()
        except PermissionError:
            if self._opener is None:
                raise
        with open(self._opener.open_tls_file(path), "rb") as file:
            return file.read()
