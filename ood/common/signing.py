"""Common parts of certificates that ood signs."""

from __future__ import annotations

from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import NameOID

SigningKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

COMMON_NAME_LENGTH_MAX = 64
"""RFC 5280's limit; the alternative names have the full name."""
BACKDATED = timedelta(hours=1)
"""How far to backdate certificates, to allow for clock skew."""
CA_KEY_USAGE = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)
"""Key usage of a CA."""


def key_pem(key: SigningKey) -> bytes:
    """Serialize a private key as unencrypted PKCS #8 PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def certificate_builder(
    subject: str,
    issuer: str,
    key: SigningKey | ed25519.Ed25519PrivateKey,
    now: datetime,
    lifetime: timedelta,
    *,
    backdated: timedelta = BACKDATED,
) -> x509.CertificateBuilder:
    """Return an X.509 builder with the names, public key, serial number and validity set."""
    return (
        x509.CertificateBuilder()
        .subject_name(_named(subject))
        .issuer_name(_named(issuer))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - backdated)
        .not_valid_after(now + lifetime)
    )


def make_self_signed_pem(name: str, now: datetime, lifetime: timedelta) -> bytes:
    """Return a new key and a certificate for it, as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = certificate_builder(name, name, key, now, lifetime).sign(key, hashes.SHA256())
    return key_pem(key) + certificate.public_bytes(serialization.Encoding.PEM)


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:COMMON_NAME_LENGTH_MAX])])
