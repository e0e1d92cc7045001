"""The proof that a member has recovered from its cluster, which therefore has to stop.

It is signed with the key that the member had in that cluster. So any server can pass it on, and
neither a reinstalled server nor a removed one can make one.
"""

from __future__ import annotations

from collections.abc import Container
from datetime import datetime

import msgspec
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_der_public_key

from ood.cluster.membership.identity import public_key_pin

TOPIC = "recovery"
PROOFS_PATH = f"/cluster/{TOPIC}"
CONTEXT = b"ood cluster recover\0"
"""Precedes the signed bytes, so that no other signature of that key passes for a proof."""
ALGORITHM = ec.ECDSA(hashes.SHA256())


class Recovery(msgspec.Struct, frozen=True):
    """A run of ``ood cluster recover``.

    :ivar machine: the member that has created the new cluster.
    :ivar apps: the apps that it knew then.
    :ivar revision: that of its document in the old cluster.
    """

    machine: str
    time: datetime
    apps: frozenset[str] = frozenset()
    revision: int = 0


class RecoveryProof(msgspec.Struct, frozen=True):
    """A signed :class:`Recovery`.

    :ivar signer: a public key, as DER.
    """

    content: bytes
    signer: bytes
    signature: bytes

    @classmethod
    def sign(cls, recovery: Recovery, key: ec.EllipticCurvePrivateKey) -> RecoveryProof:
        content = msgspec.json.encode(recovery)
        signer = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        return cls(content, signer, key.sign(CONTEXT + content, ALGORITHM))

    def is_signed_by(self, pins: Container[str]) -> bool:
        """Whether the signature is valid, and its key has one of these pins."""
        try:
            key = load_der_public_key(self.signer)
            if not isinstance(key, ec.EllipticCurvePublicKey) or public_key_pin(key) not in pins:
                return False
            key.verify(self.signature, CONTEXT + self.content, ALGORITHM)
        except (ValueError, UnsupportedAlgorithm, InvalidSignature):
            return False
        return True

    @property
    def recovery(self) -> Recovery:
        return msgspec.json.decode(self.content, type=Recovery)  # noqa: TID251 - a member has signed it
