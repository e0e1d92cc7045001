"""Mutual TLS between members: one certificate authority for the cluster.

A member's certificate contains its id (as a DNS name) and the host or IP address at which it is
reached. service-identity checks the host during the TLS handshake; the node checks the id during
its own handshake.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from OpenSSL import crypto
from service_identity.hazmat import DNSPattern
from service_identity.pyopenssl import extract_patterns
from twisted.internet import ssl
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator

from ood.certs.formats import read_certificates, read_key
from ood.raft.errors import RaftError


@dataclass(frozen=True)
class TlsOptions:
    """This member's certificate and the authority of all members.

    :ivar certificate: file with the certificate, then intermediates if any.
    :ivar key: file with its private key, without a password.
    :ivar authority: file with the certificate of the authority that signed all members'
        certificates.
    """

    certificate: str | os.PathLike[str]
    key: str | os.PathLike[str]
    authority: str | os.PathLike[str]

    def _private_certificate(self) -> ssl.PrivateCertificate:
        pem = _read(self.certificate, "certificate", read_certificates)
        pem += _read(self.key, "key", read_key)
        try:
            certificate_and_key: ssl.PrivateCertificate = ssl.PrivateCertificate.loadPEM(pem)  # type: ignore[no-untyped-call]
        except crypto.Error as error:
            raise RaftError(
                f"{self.certificate} and {self.key} are not a certificate and its key: {error}",
                "give PEM files that belong together",
            ) from error
        return certificate_and_key

    def _trust(self) -> ssl.Certificate:
        try:
            return ssl.Certificate.loadPEM(_read(self.authority, "authority", read_certificates))
        except crypto.Error as error:
            raise RaftError(
                f"{self.authority} is no certificate: {error}", "give a PEM file"
            ) from error

    def server(self) -> ssl.CertificateOptions:
        """Return options for a listener, which requests the peer's certificate."""
        certificate_and_key = self._private_certificate()
        return ssl.CertificateOptions(
            privateKey=certificate_and_key.privateKey.original,
            certificate=certificate_and_key.original,
            trustRoot=self._trust(),
            raiseMinimumTo=ssl.TLSVersion.TLSv1_2,
        )

    def client(self, host: str) -> IOpenSSLClientConnectionCreator:
        """Return options for a connection to ``host``."""
        return ssl.optionsForClientTLS(
            host, trustRoot=self._trust(), clientCertificate=self._private_certificate()
        )


def _read(
    path: str | os.PathLike[str], what: str, read: Callable[[bytes], bytes | list[bytes]]
) -> bytes:
    """Read a PEM file."""
    try:
        found = read(Path(path).read_bytes())
    except ValueError as error:
        hint = "use a file without a password"
        raise RaftError(f"the TLS {what} {path} can't be used: {error}", hint) from error
    except OSError as error:
        raise RaftError(f"the TLS {what} can't be read: {error}", "check the path") from error
    return found if isinstance(found, bytes) else b"".join(found)


def names_of(certificate: Any) -> frozenset[str]:
    """Return the DNS names in a peer's certificate, in lower case."""
    if certificate is None:
        return frozenset()
    patterns = [each for each in extract_patterns(certificate) if isinstance(each, DNSPattern)]
    return frozenset(pattern.pattern.decode("ascii", "replace").lower() for pattern in patterns)
