"""The API for other machines: TLS with client certificates."""

from __future__ import annotations

from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLContextFactory
from zope.interface import implementer

from ood.certs.formats import read_certificates, read_key
from ood.errors import StartupError
from ood.model.http.api_tls import ApiTls
from ood.model.http.ports import HTTPS_PORT


@implementer(IOpenSSLContextFactory)
class MutualTlsOptions:
    """TLS options of the API's port.

    :param tls: the setting.
    :raises StartupError: a file can't be used.
    """

    def __init__(self, tls: ApiTls) -> None:
        self._tls = tls
        self._context = SSL.Context(SSL.TLS_SERVER_METHOD)
        self._context.set_min_proto_version(SSL.TLS1_2_VERSION)
        # A resumed session would not send its certificate again.
        self._context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        self._context.set_options(SSL.OP_NO_TICKET | SSL.OP_NO_RENEGOTIATION)
        self._load_certificate()
        self._load_client_cas()

    def getContext(self) -> SSL.Context:
        return self._context

    def hosts(self) -> frozenset[str]:
        """Return valid values of Host: the certificate's names, and the address, with the port."""
        names = {self._tls.address.rpartition(":")[0], *self._names()}
        with_port = {f"{name}:{self._tls.port}".lower() for name in names}
        if self._tls.port == HTTPS_PORT:
            with_port |= {name.lower() for name in names}
        return frozenset(with_port)

    def _names(self) -> list[str]:
        certificate = self._certificates("cert", self._tls.cert)[0]
        try:
            found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        except x509.ExtensionNotFound:
            return []
        addresses = found.value.get_values_for_type(x509.IPAddress)
        shown = [f"[{one}]" if one.version == 6 else str(one) for one in addresses]
        return [*found.value.get_values_for_type(x509.DNSName), *shown]

    def _certificates(self, key: str, path: str) -> list[x509.Certificate]:
        try:
            pem = b"".join(read_certificates(_content(key, path)))
        except ValueError as error:
            raise _unusable(key, path, str(error)) from None
        return x509.load_pem_x509_certificates(pem)

    def _load_certificate(self) -> None:
        """Load the certificate and its key without OpenSSL's prompt for a password."""
        leaf, *others = self._certificates("cert", self._tls.cert)
        try:
            key = load_pem_private_key(read_key(_content("key", self._tls.key)), None)
        except ValueError as error:
            raise _unusable("key", self._tls.key, str(error)) from None
        try:
            self._context.use_certificate(leaf)
            for one in others:
                self._context.add_extra_chain_cert(one)
            self._context.use_privatekey(key)  # type: ignore[arg-type]
            self._context.check_privatekey()
        except SSL.Error:
            what = "the key doesn't match the certificate in cert"
            raise _unusable("key", self._tls.key, what) from None

    def _load_client_cas(self) -> None:
        """Load the clients' CAs, and require certificates."""
        store = self._context.get_cert_store()
        assert store is not None, "a new context has one"
        authorities = self._certificates("clientCa", self._tls.client_ca)
        found = [crypto.X509.from_cryptography(one) for one in authorities]
        for one in found:
            store.add_cert(one)
        self._context.set_client_ca_list([one.get_subject() for one in found])
        self._context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT)


def _content(key: str, path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise _unusable(key, path, error.strerror or str(error)) from None


def _unusable(key: str, path: str, what: str) -> StartupError:
    return StartupError(
        f"apiTls: {key} {path}: {what}", "fix it, or remove apiTls from settings in config.json"
    )
