"""The shared certificate of the machines' proxies."""

from __future__ import annotations

import secrets
from collections.abc import Set
from datetime import datetime, timedelta

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from ood.common.signing import key_pem, unsigned
from ood.proxy.state import MachinesCertificate

LIFETIME = timedelta(days=36_500)
"""It is replaced when a machine leaves, not at a certain time, so that nobody can be too late
for it.
"""
NAMING_BYTES = 32
NAME = "ood: machines of a cluster"


class Keys(msgspec.Struct, frozen=True):
    """The certificate, and the machines that have had it."""

    certificate: MachinesCertificate
    machines: frozenset[str]

    def fit(self, machines: Set[str], gone: Set[str]) -> bool:
        """Whether all ``machines`` have it, and no removed one has."""
        return machines <= self.machines and not self.machines & gone


def keys_for(
    known: Keys | None, machines: Set[str], gone: Set[str], naming: bytes, now: datetime
) -> Keys:
    """Return the present or a new certificate for these machines.

    :param gone: machines that have left the cluster, whose knowledge must become worthless.
    :param naming: determines the names of cookies in a new cluster.
    """
    if known is None:
        return Keys(new_certificate(now, naming), frozenset(machines))
    if known.machines & gone:
        certificate = new_certificate(now, known.certificate.naming)
        return Keys(certificate, frozenset(known.machines - gone | machines))
    return Keys(known.certificate, known.machines | machines)


def new_certificate(now: datetime, naming: bytes = b"") -> MachinesCertificate:
    """Return a new certificate.

    :param naming: determines the names of cookies; random if absent.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    constraints = x509.BasicConstraints(ca=False, path_length=None)
    builder = unsigned(NAME, NAME, key, now, LIFETIME).add_extension(constraints, critical=True)
    made = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return MachinesCertificate(made, key_pem(key), naming or secrets.token_bytes(NAMING_BYTES))
