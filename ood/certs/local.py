"""Certificates for local names, issued by a minimal CA.

Browsers accept them without a warning once they trust ``local/ca.pem``. Trusting it is safe: the CA
is constrained to names that have no meaning outside the local network.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID
from twisted.logger import Logger

from ood.certs.core.schedule import LeafInfo
from ood.certs.errors import CertificateError
from ood.certs.files import write_private
from ood.certs.pem import load_pem_objects, load_signer, split_pem
from ood.common.signing import CA_KEY_USAGE, SigningKey, certificate_builder, key_pem
from ood.interfaces import Certificate
from ood.model.values.hostnames import LOCAL_SUFFIXES

AUTHORITY_DAYS = 3650
"""Long, since each new CA has to be trusted by hand."""
LEAF_DAYS = 800
"""Below the 825 days that Apple's systems allow."""
RENEWED_DAYS = 30
"""A certificate is replaced when it is valid for less than this."""
AUTHORITY_NAME = "ood: names of this machine"


class LocalAuthority:
    """ood's own CA for local names such as ``localhost``; issues certificates on first use.

    :param directory: for the CA and its certificates.
    :ivar made: the certificates created or loaded in this run.
    """

    log = Logger()

    def __init__(self, directory: Path, now: Callable[[], datetime]) -> None:
        self._directory = directory
        self._now = now
        self.authority_file = directory / "ca.pem"
        self.made: dict[str, tuple[Certificate, LeafInfo]] = {}

    def get(self, name: str) -> Certificate:
        found = self.made.get(name) or self._read(name)
        limit = self._now() + timedelta(days=RENEWED_DAYS)
        if found is None or found[0].not_after < limit:
            found = self._make(name)
        self.made[name] = found
        return found[0]

    def renew(self) -> bool:
        """Replace certificates that expire soon; return whether any were replaced."""
        limit = self._now() + timedelta(days=RENEWED_DAYS)
        due = [name for name, (made, _) in self.made.items() if made.not_after < limit]
        for name in due:
            self.get(name)
        return bool(due)

    def forget(self) -> None:
        """Replace all certificates after a change of the CA."""
        for name in (*self.made, *(path.stem for path in self._directory.glob("*.pem"))):
            self.remove(name)

    def remove(self, name: str) -> None:
        self.made.pop(name, None)
        if self._file(name) != self.authority_file:
            self._file(name).unlink(missing_ok=True)

    def _file(self, name: str) -> Path:
        return self._directory / f"{name}.pem"

    def _read(self, name: str) -> tuple[Certificate, LeafInfo] | None:
        try:
            certificate, leaf = load_pem_objects(
                split_pem(self._file(name).read_bytes()), "self-signed"
            )
        except (OSError, CertificateError):
            return None
        return (certificate, leaf) if name in leaf.names else None

    def _make(self, name: str) -> tuple[Certificate, LeafInfo]:
        authority, signer = self._authority()
        key = ec.generate_private_key(ec.SECP256R1())
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
        builder = (
            certificate_builder(name, AUTHORITY_NAME, key, self._now(), timedelta(days=LEAF_DAYS))
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), False)
            .add_extension(issuer, critical=False)
        )
        leaf = builder.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
        objects = [key_pem(key), leaf, authority]
        write_private(self._file(name), b"".join(objects))
        self.log.info("created a certificate for {name}", name=name)
        return load_pem_objects(objects, "self-signed")

    def _authority(self) -> tuple[bytes, SigningKey]:
        """Return the CA's certificate and key; both are replaced if either is invalid."""
        key_file = self._directory / "ca.key"
        try:
            certificate = self.authority_file.read_bytes()
            signer = load_signer(key_file.read_bytes())
            read = x509.load_pem_x509_certificate(certificate)
            fits = read.public_key() == signer.public_key()
            if fits and read.not_valid_after_utc > self._now() + timedelta(days=LEAF_DAYS):
                return certificate, signer
        except (OSError, ValueError, CertificateError):
            pass  # it doesn't exist yet, or is damaged
        signer = ec.generate_private_key(ec.SECP256R1())
        certificate = _authority_certificate(signer, self._now())
        write_private(key_file, key_pem(signer))
        write_private(self.authority_file, certificate)
        return certificate, signer


def _authority_certificate(key: ec.EllipticCurvePrivateKey, now: datetime) -> bytes:
    names = [x509.DNSName(suffix) for suffix in LOCAL_SUFFIXES]
    lifetime = timedelta(days=AUTHORITY_DAYS)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = (
        certificate_builder(AUTHORITY_NAME, AUTHORITY_NAME, key, now, lifetime)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.NameConstraints(names, None), critical=True)
        .add_extension(CA_KEY_USAGE, critical=True)
        .add_extension(identifier, critical=False)
    )
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
