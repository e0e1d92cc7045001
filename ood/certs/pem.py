"""Reads and creates keys and certificates as PEM, and finds those that clients would reject."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta, timezone

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.x509.oid import ExtensionOID, NameOID

from ood.certs.core.schedule import LeafInfo, Validity
from ood.certs.errors import CertificateError, KeyMismatchError
from ood.certs.jose import b64
from ood.common.signing import SigningKey, certificate_builder, key_pem
from ood.interfaces import Certificate

CHALLENGE_DAYS = 7
"""Validity of the certificate for a tls-alpn-01 challenge, which CAs don't check."""
ACME_IDENTIFIER = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")
"""The extension by which such a certificate answers the challenge (RFC 8737)."""

_PEM = re.compile(rb"-----BEGIN [A-Z0-9 ]+-----.*?-----END [A-Z0-9 ]+-----\r?\n?", re.DOTALL)
RSA_BITS_MIN = 2048
"""Minimum of OpenSSL's security level 2, and of every browser."""
CURVES = frozenset({"secp256r1", "secp384r1", "secp521r1"})
"""Curves for which clients offer TLS signatures."""

_LOGGED = ExtensionOID.PRECERT_SIGNED_CERTIFICATE_TIMESTAMPS
_KEY_TYPES: Mapping[str, Callable[[], SigningKey]] = {
    "p384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "p256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "rsa3072": lambda: rsa.generate_private_key(public_exponent=65537, key_size=3072),
}


def split_pem(data: bytes) -> list[bytes]:
    """Split PEM data into its blocks, each ending with a newline."""
    return [one if one.endswith(b"\n") else one + b"\n" for one in _PEM.findall(data)]


def to_der(chain: bytes) -> bytes:
    """Return the first certificate of a PEM chain as DER."""
    certificate = x509.load_pem_x509_certificate(chain)
    return certificate.public_bytes(serialization.Encoding.DER)


def new_key(key_type: str) -> bytes:
    """Generate a private key of a type that ``acmeKeyType`` allows, as PEM."""
    return key_pem(_KEY_TYPES[key_type]())


def load_signer(pem: bytes) -> SigningKey:
    """Load a private key from PEM, as :func:`new_key` returns it.

    :raises CertificateError: it is damaged.
    """
    try:
        key = serialization.load_pem_private_key(pem, None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        key = None
    if not isinstance(key, SigningKey):
        raise CertificateError("the private key is damaged")
    return key


def make_csr(names: tuple[str, ...], key: bytes) -> bytes:
    """Return a certificate signing request as DER."""
    alternative = x509.SubjectAlternativeName([x509.DNSName(name) for name in names])
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    request = builder.add_extension(alternative, critical=False)
    return request.sign(load_signer(key), hashes.SHA256()).public_bytes(serialization.Encoding.DER)


def read_leaf(certificate: x509.Certificate) -> LeafInfo:
    """Extract the host names, validity period and issuer of a certificate."""
    names: list[str] = []
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        names = [name.lower() for name in found.value.get_values_for_type(x509.DNSName)]
    except (x509.ExtensionNotFound, ValueError):
        pass  # old tools put the name in a field that clients ignore
    validity = Validity(
        certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
    )
    commons = certificate.issuer.get_attributes_for_oid(NameOID.COMMON_NAME)
    issuer = str(commons[0].value) if commons else certificate.issuer.rfc4514_string()
    return LeafInfo(tuple(dict.fromkeys(names)), validity, issuer, _ari_id(certificate))


def top_issuer(chain: Sequence[bytes]) -> str:
    """Return the issuer of the last certificate in a chain; empty if that can't be read."""
    try:
        return read_leaf(x509.load_pem_x509_certificate(chain[-1])).issuer
    except (ValueError, IndexError):
        return ""


def _ari_id(certificate: x509.Certificate) -> str:
    try:
        found = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except (x509.ExtensionNotFound, ValueError):
        return ""
    authority = found.value.key_identifier
    if not authority:
        return ""
    serial = certificate.serial_number
    return f"{b64(authority)}.{b64(serial.to_bytes(serial.bit_length() // 8 + 1, 'big'))}"


def load_pair(key: bytes, chain: bytes, source: str) -> tuple[Certificate, LeafInfo]:
    """Return a certificate with its key, ready to be served.

    :param chain: the key's certificate and the intermediates, in any order.
    :raises CertificateError: they are damaged or don't belong together.
    """
    objects = [one for one in split_pem(chain) if b"CERTIFICATE-" in one]
    if not objects:
        raise CertificateError("there is no certificate in it", "it must be PEM")
    try:
        certificates = [x509.load_pem_x509_certificate(one) for one in objects]
    except ValueError as error:
        raise CertificateError(f"the certificate can't be read: {error}") from None
    texts = dict(zip(certificates, objects, strict=True))
    certificates = _in_order(certificates, _public_key_of_pem(key))
    leaf = read_leaf(certificates[0])
    made = Certificate(
        names=leaf.names,
        key_pem=key,
        chain_pem=b"".join(texts[one] for one in certificates),
        not_after=datetime.fromtimestamp(leaf.validity.end, timezone.utc),
        source=source,
        fingerprint=certificates[0].fingerprint(hashes.SHA256()).hex(),
    )
    return made, leaf


def _in_order(
    certificates: list[x509.Certificate], public: PublicKeyTypes
) -> list[x509.Certificate]:
    """Sort certificates from the key's upwards, without duplicates; unrelated ones come last.

    :raises CertificateError: none belongs to the key.
    """
    rest = list(dict.fromkeys(certificates))
    last = next((one for one in rest if _public_key(one) == public), None)
    if last is None:
        raise KeyMismatchError("the key does not belong to the certificate")
    chain = []
    while last is not None:
        chain.append(last)
        rest.remove(last)
        issuer = last.issuer
        last = next((one for one in rest if one.subject == issuer), None)
    return [*chain, *rest]


def _public_key(certificate: x509.Certificate) -> PublicKeyTypes:
    try:
        return certificate.public_key()
    except (ValueError, UnsupportedAlgorithm):
        raise CertificateError("the certificate's key type is unknown") from None


def _public_key_of_pem(pem: bytes) -> PublicKeyTypes:
    try:
        return serialization.load_pem_private_key(pem, None).public_key()
    except TypeError:
        raise CertificateError(
            "the key is encrypted", "write it without a passphrase, readable only by its owner"
        ) from None
    except (ValueError, UnsupportedAlgorithm):
        raise CertificateError("the key can't be read", "it must be a private key in PEM") from None


def load_pem_objects(objects: list[bytes], source: str) -> tuple[Certificate, LeafInfo]:
    """Load a certificate from a list of PEM blocks: its key, leaf and chain."""
    keys = [one for one in objects if b"PRIVATE KEY-" in one]
    if not keys:
        raise CertificateError("there is no private key in it")
    return load_pair(keys[0], b"".join(objects), source)


def make_challenge(name: str, now: datetime, digest: bytes = b"") -> Certificate:
    """Return a temporary self-signed certificate for use during an ACME validation.

    :param digest: SHA-256 of the key authorization, if it answers a tls-alpn-01 challenge.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = certificate_builder(
        name, name, key, now, timedelta(days=CHALLENGE_DAYS)
    ).add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    if digest:
        proof = x509.UnrecognizedExtension(ACME_IDENTIFIER, b"\x04\x20" + digest)
        certificate = certificate.add_extension(proof, critical=True)
    pem = certificate.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return load_pair(key_pem(key), pem, "self-signed")[0]


def find_weakness(chain_pem: bytes) -> str:
    """Describe a weak key or signature in a certificate chain; empty if there is none.

    A root at its end is ignored, because it isn't sent.
    """
    first, *others = x509.load_pem_x509_certificates(chain_pem)
    sent = (first, *(one for one in others if one.issuer != one.subject))
    return next(filter(None, map(_weakness, sent)), "")


def _weakness(certificate: x509.Certificate) -> str:
    by_itself = certificate.issuer == certificate.subject
    return _weak_key(certificate) or ("" if by_itself else _weak_signature(certificate))


def _weak_key(certificate: x509.Certificate) -> str:
    try:
        key = certificate.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return ""  # an algorithm too new for the library is not weak
    if isinstance(key, rsa.RSAPublicKey):
        few = key.key_size < RSA_BITS_MIN
        return f"an RSA key of {key.key_size} bits, less than {RSA_BITS_MIN}" if few else ""
    if isinstance(key, ec.EllipticCurvePublicKey):
        unknown = key.curve.name not in CURVES
        return f"a key on the curve {key.curve.name}, which TLS doesn't support" if unknown else ""
    good = isinstance(key, ed25519.Ed25519PublicKey | ed448.Ed448PublicKey)
    return "" if good else "TLS doesn't support its key type"


def _weak_signature(certificate: x509.Certificate) -> str:
    try:
        used = certificate.signature_hash_algorithm
    except UnsupportedAlgorithm:
        return "its signature algorithm is unknown"
    return f"signed with {used.name}" if isinstance(used, hashes.SHA1 | hashes.MD5) else ""


def missing_intermediate(chain_pem: bytes) -> str:
    """Return a certificate's issuer if clients need an intermediate that is missing.

    This can only be determined for public CAs, recognized by their use of public logs: they never
    sign host certificates with a root, whereas a private CA may.
    """
    leaf, *others = x509.load_pem_x509_certificates(chain_pem)
    if any(one.subject == leaf.issuer for one in others):
        return ""
    try:
        leaf.extensions.get_extension_for_oid(_LOGGED)
    except (x509.ExtensionNotFound, ValueError):
        return ""
    return leaf.issuer.rfc4514_string()
