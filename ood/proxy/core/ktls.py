"""Converts a TLS handshake's secrets to the kernel's keys (kTLS).

See RFC 8446 7.3 and RFC 5246 6.3; the layouts are those of ``linux/tls.h``.
"""

from __future__ import annotations

import hmac
import struct
from collections.abc import Iterator, Mapping

import msgspec
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

CLIENT_SECRET = b"CLIENT_TRAFFIC_SECRET_0"
SERVER_SECRET = b"SERVER_TRAFFIC_SECRET_0"
"""Labels of secrets in OpenSSL's key log (``SSLKEYLOGFILE``)."""

_TLS12, _TLS13 = 0x0303, 0x0304
_HANDSHAKE, _APPLICATION_DATA = 22, 23
_HEADER_BYTES = 5
_NONCE_BYTES = 12


class Cipher(msgspec.Struct, frozen=True):
    """The parameters of a cipher that kernel TLS supports.

    :ivar number: the kernel's constant for it.
    :ivar key: length of the key.
    :ivar salt: length of the nonce's fixed part.
    :ivar digest: the hash of the handshake.
    """

    number: int
    key: int
    salt: int
    digest: str


_AES_128 = Cipher(51, 16, 4, "sha256")
_AES_256 = Cipher(52, 32, 4, "sha384")
_CHACHA20 = Cipher(54, 32, 0, "sha256")
CIPHERS: Mapping[str, Cipher] = {
    "TLS_AES_128_GCM_SHA256": _AES_128,
    "TLS_AES_256_GCM_SHA384": _AES_256,
    "TLS_CHACHA20_POLY1305_SHA256": _CHACHA20,
    "ECDHE-ECDSA-AES128-GCM-SHA256": _AES_128,
    "ECDHE-RSA-AES128-GCM-SHA256": _AES_128,
    "ECDHE-ECDSA-AES256-GCM-SHA384": _AES_256,
    "ECDHE-RSA-AES256-GCM-SHA384": _AES_256,
    "ECDHE-ECDSA-CHACHA20-POLY1305": _CHACHA20,
    "ECDHE-RSA-CHACHA20-POLY1305": _CHACHA20,
}
"""Ciphers by OpenSSL suite name."""
_HASHES: Mapping[str, type[hashes.HashAlgorithm]] = {
    "sha256": hashes.SHA256,
    "sha384": hashes.SHA384,
}


class KtlsKeys(msgspec.Struct, frozen=True):
    """A connection's keys for both directions, in the format of kernel TLS.

    :ivar sending: for encryption.
    :ivar receiving: for decryption.
    """

    sending: bytes
    receiving: bytes

    def __repr__(self) -> str:
        """Omit the keys."""
        return "KtlsKeys(...)"


def split_records(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield type and content of each complete TLS record in ``data``."""
    at = 0
    while at < len(data):
        end = at + _HEADER_BYTES + int.from_bytes(data[at + 3 : at + 5], "big")
        yield data[at], data[at + _HEADER_BYTES : end]
        at = end


def dummy_keys(cipher: Cipher) -> bytes:
    """Return dummy keys for testing the kernel's support of a cipher."""
    return _info(cipher, _TLS13, bytes(cipher.key), bytes(_NONCE_BYTES), 0)


def tls13_keys(cipher: Cipher, secrets: Mapping[bytes, bytes], last_flight: bytes) -> KtlsKeys:
    """Derive the kernel TLS keys for a TLS 1.3 connection.

    :param last_flight: what the server sent after the client's Finished: session tickets, which use
        the same key as the following data, and so increase the record number.
    """
    sent = sum(kind == _APPLICATION_DATA for kind, _ in split_records(last_flight))

    def keys_for(label: bytes, number: int) -> bytes:
        secret = secrets[label]
        key = _expand_label(secret, b"key", cipher.key, cipher.digest)
        nonce = _expand_label(secret, b"iv", _NONCE_BYTES, cipher.digest)
        return _info(cipher, _TLS13, key, nonce, number)

    return KtlsKeys(keys_for(SERVER_SECRET, sent), keys_for(CLIENT_SECRET, 0))


def tls12_keys(
    cipher: Cipher, master: bytes, server_random: bytes, client_random: bytes, sent: bytes
) -> KtlsKeys:
    """Derive the kernel TLS keys for a TLS 1.2 connection.

    Each side must have sent exactly one encrypted record.

    :param sent: everything that the server has sent, including the nonce of its encrypted record,
        which must never be used again.
    """
    fixed = cipher.salt or _NONCE_BYTES
    size = 2 * (cipher.key + fixed)
    block = _prf(master, b"key expansion" + server_random + client_random, size, cipher.digest)
    key, nonces = cipher.key, block[2 * cipher.key :]
    client_key, server_key = block[:key], block[key : 2 * key]
    client_nonce, server_nonce = nonces[:fixed], nonces[fixed:]
    if cipher.salt:
        used = [content for kind, content in split_records(sent) if kind == _HANDSHAKE][-1][:8]
        following = (int.from_bytes(used, "big") + 1) % (1 << 64)
        server_nonce += following.to_bytes(8, "big")
        client_nonce += bytes(8)
    return KtlsKeys(
        _info(cipher, _TLS12, server_key, server_nonce, 1),
        _info(cipher, _TLS12, client_key, client_nonce, 1),
    )


def _info(cipher: Cipher, version: int, key: bytes, nonce: bytes, number: int) -> bytes:
    """Return a ``struct tls12_crypto_info_...``."""
    salt, rest = nonce[: cipher.salt], nonce[cipher.salt :]
    head = struct.pack("=HH", version, cipher.number)
    return head + rest + key + salt + struct.pack(">Q", number)


def _expand_label(secret: bytes, label: bytes, size: int, digest: str) -> bytes:
    label = b"tls13 " + label
    info = struct.pack(">HB", size, len(label)) + label + b"\0"
    return HKDFExpand(_HASHES[digest](), size, info).derive(secret)


def _prf(secret: bytes, seed: bytes, size: int, digest: str) -> bytes:
    value, out = seed, b""
    while len(out) < size:
        value = hmac.digest(secret, value, digest)
        out += hmac.digest(secret, value + seed, digest)
    return out[:size]
