"""A machine's certificate, and the cluster's own CA.

Every member has the CA's key. So each can admit another machine, and each renews its own
certificate by itself, even if all of them were off for years. Members therefore don't rely on the
signature alone, but on the *pin* of a machine's key, of which the cluster keeps a list: see
:mod:`ood.cluster.membership.members`.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from pathlib import Path
from typing import TypeVar

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID

from ood.common.atomic import replace_file
from ood.common.clock import wall_time
from ood.common.signing import CA_KEY_USAGE, certificate_builder, key_pem
from ood.errors import StartupError

AUTHORITY_FILE = "ca.pem"
AUTHORITY_KEY_FILE = "ca.key"
MACHINE_FILE = "machine.pem"
"""Certificate and key in one file, as programs such as etcd accept it."""
REVOKED_FILE = "revoked.crl"
"""Revoked certificates of removed machines (RFC 5280, DER), for programs that use such a list."""

AUTHORITY_DAYS = 3650
MACHINE_DAYS = 365
RENEWED_AT = 0.5
"""Fraction of its lifetime after which a certificate is renewed, so that a machine that was off for
months is still accepted.
"""
BACKDATED = timedelta(days=1)
"""Allowance for clock skew, which reaches hours if a machine mistakes local time for UTC."""
AUTHORITY_NAME = "ood cluster"
LOOPBACK = ("127.0.0.1", "::1")
"""Addresses at which a machine reaches its own etcd."""

T = TypeVar("T")


class CertificateAuthority(msgspec.Struct, frozen=True):
    """The CA's certificate and key as PEM, as members exchange them.

    :ivar trusted: certificates of other CAs that are also accepted during a rollover.
    """

    certificate: str
    key: str
    trusted: tuple[str, ...] = ()


def new_authority(now: datetime) -> CertificateAuthority:
    """Create a cluster CA: a new key and its self-signed certificate."""
    key = new_key()
    return CertificateAuthority(_pem(_sign_authority(key, now)), key_pem(key).decode())


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def public_key_pin(key: PublicKeyTypes) -> str:
    """Return the pin of a public key: SHA-256 of its DER, in hexadecimal."""
    der = key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return hashlib.sha256(der).hexdigest()


class MemberIdentity:
    """The certificates of this machine, in files that only ood's own user can read.

    :param directory: ``$OOD_HOME/cluster``.
    :param name: the machine's name, which is in its certificate.
    :param address: the IP address at which others reach it, which is also in its certificate.
    :param now: returns the time.
    :ivar authority: the CA's certificate.
    :ivar certificate: this machine's certificate.
    :ivar key: this machine's private key.
    :raises StartupError: a file is missing or damaged.
    """

    def __init__(
        self,
        directory: Path,
        name: str,
        address: str,
        *,
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self.authority_file = directory / AUTHORITY_FILE
        self.machine_file = directory / MACHINE_FILE
        self.revoked_file = directory / REVOKED_FILE
        addresses = (address, *LOOPBACK)
        self._name = name
        self._names: list[x509.GeneralName] = [
            *(x509.DNSName(one) for one in (name, "localhost")),
            *(x509.IPAddress(ipaddress.ip_address(one)) for one in dict.fromkeys(addresses)),
        ]
        self._now = now
        self._signer_file = directory / AUTHORITY_KEY_FILE
        self._signer = _read(self._signer_file, load_key)
        self._trusted: list[x509.Certificate] = []
        self.authority = self._read_authorities()
        self.key = _read(self.machine_file, load_key)
        found = _read(self.machine_file, _certificate_if_any)
        self.certificate = found or self._make_certificate()
        self.renew()
        if not self.revoked_file.exists():
            self.revoke(())

    @classmethod
    def establish(
        cls,
        directory: Path,
        name: str,
        address: str,
        *,
        authority: CertificateAuthority | None = None,
        key: ec.EllipticCurvePrivateKey | None = None,
        now: Callable[[], datetime] = wall_time,
    ) -> MemberIdentity:
        """Write the files of a machine that creates or joins a cluster.

        :param authority: the CA; a new one if absent.
        :param key: the machine's key, whose pin the others know; a new one if absent.
        """
        authority = authority or new_authority(now())
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(directory / AUTHORITY_KEY_FILE, authority.key.encode())
        certificates = "".join((authority.certificate, *authority.trusted))
        replace_file(directory / AUTHORITY_FILE, certificates.encode())
        replace_file(directory / MACHINE_FILE, key_pem(key or new_key()))
        return cls(directory, name, address, now=now)

    def shared_authority(self) -> CertificateAuthority:
        """Return the CA for a machine that joins."""
        trusted = tuple(map(_pem, self._trusted))
        return CertificateAuthority(_pem(self.authority), key_pem(self._signer).decode(), trusted)

    def adopt(self, authority: CertificateAuthority) -> None:
        """Switch to another CA, and have it issue a new certificate for this machine.

        If this is interrupted, the stored CA key still matches one of the stored certificates.

        :raises OSError: a file can't be written.
        """
        before = [self.authority, *self._trusted]
        after = [
            x509.load_pem_x509_certificate(one.encode())
            for one in (authority.certificate, *authority.trusted)
        ]
        self._write_authorities([*before, *after])
        replace_file(self._signer_file, authority.key.encode())
        self._write_authorities(after)
        self._signer = load_key(authority.key.encode())
        self.authority, *self._trusted = after
        if not self._is_issued():
            self.certificate = self._make_certificate()

    def _write_authorities(self, certificates: Iterable[x509.Certificate]) -> None:
        replace_file(self.authority_file, "".join(map(_pem, certificates)).encode())

    def _read_authorities(self) -> x509.Certificate:
        """Read all CAs; return the certificate of the one whose key this machine has."""

        def load(pem: bytes) -> x509.Certificate:
            found = {
                public_key_pin(one.public_key()): one
                for one in x509.load_pem_x509_certificates(pem)
            }
            current = found.pop(public_key_pin(self._signer.public_key()), None)
            if current is None:
                raise ValueError("it was issued by another CA")
            self._trusted = list(found.values())
            return current

        return _read(self.authority_file, load)

    def _is_issued(self) -> bool:
        """Whether the current CA has issued this machine's certificate."""
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._signer.public_key())
        found = self.certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
        return found.value == issuer

    @property
    def pin(self) -> str:
        """The pin of this machine's key, which outlives its certificates."""
        return public_key_pin(self.key.public_key())

    def renew(self) -> bool:
        """Renew certificates after half of their lifetime; return whether there were any.

        The CA keeps its key, so its signatures remain valid, and no other machine has to be told.
        """
        now = self._now()
        authority_due = _is_due(self.authority, now)
        if authority_due:
            self.authority = _sign_authority(self._signer, now)
            self._write_authorities([self.authority, *self._trusted])
        machine_due = (
            _is_due(self.certificate, now)
            or _names_of(self.certificate) != self._names
            or not self._is_issued()
        )
        if machine_due:
            self.certificate = self._make_certificate()
        return authority_due or machine_due

    def revoke(self, serials: Iterable[int]) -> None:
        """Set the list of revoked certificates."""
        now = self._now()
        builder = (
            x509.CertificateRevocationListBuilder()
            .issuer_name(self.authority.subject)
            .last_update(now - BACKDATED)
            .next_update(now + timedelta(days=AUTHORITY_DAYS))
        )
        for serial in serials:
            entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now)
            builder = builder.add_revoked_certificate(entry.build())
        signed = builder.sign(self._signer, hashes.SHA256())
        replace_file(self.revoked_file, signed.public_bytes(serialization.Encoding.DER))

    def _make_certificate(self) -> x509.Certificate:
        usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._signer.public_key())
        made = (
            _unsigned(self._name, self.key, self._now(), MACHINE_DAYS)
            .add_extension(x509.SubjectAlternativeName(self._names), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(issuer, critical=False)
            .sign(self._signer, hashes.SHA256())
        )
        replace_file(self.machine_file, _pem(made).encode() + key_pem(self.key))
        return made


def _sign_authority(key: ec.EllipticCurvePrivateKey, now: datetime) -> x509.Certificate:
    return (
        _unsigned(AUTHORITY_NAME, key, now, AUTHORITY_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(CA_KEY_USAGE, critical=True)
        .sign(key, hashes.SHA256())
    )


def _unsigned(
    subject: str, key: ec.EllipticCurvePrivateKey, now: datetime, days: int
) -> x509.CertificateBuilder:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    lifetime = timedelta(days=days)
    builder = certificate_builder(subject, AUTHORITY_NAME, key, now, lifetime, backdated=BACKDATED)
    return builder.add_extension(identifier, critical=False)


def _is_due(certificate: x509.Certificate, now: datetime) -> bool:
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return not begin <= now < begin + (end - begin) * RENEWED_AT


def _names_of(certificate: x509.Certificate) -> list[x509.GeneralName]:
    found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return list(found.value)


def _pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    key = serialization.load_pem_private_key(pem, None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("the key is not of the type that ood creates")
    return key


def _certificate_if_any(pem: bytes) -> x509.Certificate | None:
    """Return the certificate in a machine's file, which may still contain only its key."""
    return x509.load_pem_x509_certificate(pem) if b"-BEGIN CERTIFICATE-" in pem else None


def _read(path: Path, load: Callable[[bytes], T]) -> T:
    try:
        return load(path.read_bytes())
    except (OSError, ValueError, TypeError, UnsupportedAlgorithm) as error:
        reason = getattr(error, "strerror", None) or "it is damaged"
        raise StartupError(
            f"can't use {path}: {reason}",
            ("restore the file", "remove this server from the cluster and have it join again"),
        ) from None
