"""Restic repositories that open quickly.

Restic tunes its key derivation to take half a second, and pays that on every command. These
repositories use the cheapest scrypt parameters and are otherwise the same as restic's own.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

KEY = "ABCD-EFGH-IJKL-MNOP-QRST-UVWX-YZ23-4567"
POLYNOMIAL = "25b468838dcb75"
"""Irreducible polynomial for restic's chunker."""


def _sealed(key: bytes, plain: dict[str, Any]) -> bytes:
    """Encrypt a value as specified in restic's design document."""
    encrypt, mac, r = key[:32], key[32:48], key[48:]
    nonce = os.urandom(16)
    cipher = Cipher(algorithms.AES(encrypt), modes.CTR(nonce)).encryptor()
    text = cipher.update(json.dumps(plain).encode())
    block = Cipher(algorithms.AES(mac), modes.ECB()).encryptor()
    return nonce + text + Poly1305.generate_tag(r + block.update(nonce), text)


def make_repository(place: Path) -> None:
    """Create a repository with :data:`KEY` as its password."""
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (place / name).mkdir(parents=True)
    for number in range(256):
        (place / "data" / f"{number:02x}").mkdir()
    master, salt = os.urandom(64), os.urandom(64)
    derived = hashlib.scrypt(KEY.encode(), salt=salt, n=2, r=1, p=1, dklen=64)
    encoded = [
        base64.b64encode(part).decode() for part in (master[:32], master[32:48], master[48:])
    ]
    secret = {"mac": {"k": encoded[1], "r": encoded[2]}, "encrypt": encoded[0]}
    content = {
        "created": "2026-01-01T00:00:00Z",
        "username": "test",
        "hostname": "test",
        "kdf": "scrypt",
        "N": 2,
        "r": 1,
        "p": 1,
        "salt": base64.b64encode(salt).decode(),
        "data": base64.b64encode(_sealed(derived, secret)).decode(),
    }
    text = json.dumps(content).encode()
    (place / "keys" / hashlib.sha256(text).hexdigest()).write_bytes(text)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": POLYNOMIAL}
    (place / "config").write_bytes(_sealed(master, config))
