"""URLs and credentials for an external etcd."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from OpenSSL import crypto
from twisted.internet import ssl
from twisted.web.iweb import IPolicyForHTTPS
from zope.interface import implementer

from ood.certs.formats import read_certificates
from ood.cluster.etcd.gateway import EtcdLogin
from ood.common.atomic import replace_file
from ood.errors import Fault, InvalidError

AUTHORITY_FILE = "etcd-ca.pem"
"""Certificates of trusted CAs; without the file, the system's are trusted."""
CLIENT_FILE = "etcd-client.pem"
"""Client certificate with its key; without the file, none is sent."""
LOGIN_FILE = "etcd-login"
"""User and password, as ``NAME:PASSWORD``; without the file, etcd asks for none."""
FILES = (AUTHORITY_FILE, CLIENT_FILE, LOGIN_FILE)
CLIENTS_PORT = 2379
URL_ALLOWED = "a URL such as https://etcd1.example:2379"


def parse_endpoints(urls: Iterable[str]) -> tuple[str, ...]:
    """Validate the URLs of an external etcd, and normalize them to ``https://HOST:PORT``.

    :raises InvalidError: a URL is invalid.
    """
    return tuple(map(_endpoint, urls))


def _endpoint(text: str) -> str:
    try:
        url = urlsplit(text)
        port = url.port or CLIENTS_PORT
    except ValueError:
        raise InvalidError([Fault("etcd", f"{text} isn't a URL", URL_ALLOWED)]) from None
    extra = url.path.strip("/") or url.query or url.username
    if url.scheme != "https" or not url.hostname or extra:
        raise InvalidError([Fault("etcd", f"{text} isn't an etcd URL", URL_ALLOWED)])
    host = f"[{url.hostname}]" if ":" in url.hostname else url.hostname
    return f"https://{host}:{port}"


def write_credentials(directory: Path, contents: Mapping[str, str]) -> None:
    """Save and validate the credentials for an external etcd, given by file name.

    :raises InvalidError: a file's content is unusable.
    """
    if ":" not in contents.get(LOGIN_FILE, ":"):
        raise InvalidError([Fault("etcd", "the credentials have no colon", "NAME:PASSWORD")])
    for name, content in contents.items():
        replace_file(directory / name, content.encode())
    try:
        ExternalCredentials(directory)
    except (ValueError, crypto.Error):
        allowed = "PEM files: the CA's certificate; a certificate with its key"
        raise InvalidError([Fault("etcd", "the certificates can't be used", allowed)]) from None


def read_credentials(directory: Path) -> dict[str, str]:
    """Return the contents of the credential files for an external etcd, by file name."""
    return {
        name: (directory / name).read_text("utf-8") for name in FILES if (directory / name).exists()
    }


@implementer(IPolicyForHTTPS)
class ExternalCredentials:
    """Credentials for an external etcd.

    :param directory: the cluster's files.
    :ivar login: user and password, if etcd requires them.
    """

    def __init__(self, directory: Path) -> None:
        files = read_credentials(directory)
        name, colon, password = files.get(LOGIN_FILE, "").strip().partition(":")
        self.login = EtcdLogin(name, password) if colon else None
        untyped: Any = ssl
        load = untyped.PrivateCertificate.loadPEM
        self._client_certificate = load(files[CLIENT_FILE]) if CLIENT_FILE in files else None
        self._trusted = untyped.platformTrust()
        if AUTHORITY_FILE in files:
            found = read_certificates(files[AUTHORITY_FILE].encode())
            self._trusted = untyped.trustRootFromCertificates(map(ssl.Certificate.loadPEM, found))

    def creatorForNetloc(self, hostname: bytes, port: int) -> Any:  # noqa: ARG002 - the interface
        """Return the TLS options for a host."""
        return ssl.optionsForClientTLS(hostname.decode(), self._trusted, self._client_certificate)
