"""Rendezvous hashing: maps a key to the same place everywhere.

When a place is removed only its own keys move, and they move back when it returns.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from ipaddress import IPv6Address, ip_address
from math import log
from typing import Protocol, TypeVar

_HASHES = 1 << 64
_NETWORK_BYTES = 8


class Candidate(Protocol):
    """A place for keys."""

    @property
    def place(self) -> bytes:
        """Identifies the place, also after a restart."""

    @property
    def weight(self) -> int:
        """Its share of the keys."""


P = TypeVar("P", bound=Candidate)


def by_key(places: Sequence[P], key: bytes) -> P:
    """Return the place for ``key``; there has to be at least one."""
    return places[0] if len(places) == 1 else max(places, key=lambda one: _score(one, key))


def _score(one: Candidate, key: bytes) -> float:
    digest = blake2b(key, digest_size=8, key=one.place[:64]).digest()
    return -one.weight / log((int.from_bytes(digest, "big") + 1) / (_HASHES + 1))


def address_key(address: str) -> bytes:
    """Return the key for a client's address; for IPv6 only the network, which is stable."""
    try:
        parsed = ip_address(address)
    except ValueError:
        return address.encode("latin-1", "replace")
    if isinstance(parsed, IPv6Address):
        if parsed.ipv4_mapped is None:
            return parsed.packed[:_NETWORK_BYTES]
        parsed = parsed.ipv4_mapped
    return parsed.packed
