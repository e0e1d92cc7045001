"""Selects the server for the next request."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from math import log
from typing import Protocol, TypeVar

from ood.interfaces.backend import Backend

_HASHES = 1 << 64


class WeightedServer(Protocol):
    """A server with the stable identifier and the weight that consistent hashing needs."""

    @property
    def place(self) -> bytes:
        """Identifies the server, also after a restart."""

    @property
    def weight(self) -> int: ...


S = TypeVar("S", bound=Backend)
W = TypeVar("W", bound=WeightedServer)


def round_robin(servers: Sequence[S]) -> S:
    """Pick the next server by smooth weighted round robin."""
    total = 0
    for server in servers:
        server.turn += server.weight
        total += server.weight
    best = max(servers, key=lambda server: server.turn)
    best.turn -= total
    return best


def least_busy(servers: Sequence[S]) -> S:
    """Return the server with the fewest requests per weight; break ties by round robin.

    The new request counts, too, but an idle server always precedes a busy one of more weight: if
    requests come one by one, each server gets its share.
    """
    load = [(server.busy + 1) / server.weight if server.busy else 0.0 for server in servers]
    least = min(load)
    equals = [server for server, found in zip(servers, load, strict=True) if found == least]
    return equals[0] if len(equals) == 1 else round_robin(equals)


def pick_best_of_two(servers: Sequence[S], chance: float, second: float) -> S:
    """Pick two servers at random, and return the one with fewer requests per weight.

    That is nearly as good as the least busy of all, and several proxies for the same servers, each
    of which only knows its own requests, don't all choose the same one.

    :param chance: a random number from 0 to 1.
    :param second: a second random number.
    """
    first = pick_at_random(servers, chance)
    other = pick_at_random([server for server in servers if server is not first], second)
    return other if other.busy * first.weight < first.busy * other.weight else first


def pick_at_random(servers: Sequence[S], chance: float) -> S:
    """Return a random server, by weight.

    :param chance: a random number from 0 to 1.
    """
    left = chance * sum(server.weight for server in servers)
    for server in servers:
        left -= server.weight
        if left < 0:
            return server
    return servers[-1]


def pick_by_hash(servers: Sequence[W], key: bytes) -> W:
    """Pick a server by weighted rendezvous hashing, the same in every process and machine.

    When a server is removed only its own keys move, and they move back when it returns.
    """
    return servers[0] if len(servers) == 1 else max(servers, key=lambda server: _score(server, key))


def _score(server: WeightedServer, key: bytes) -> float:
    digest = blake2b(key, digest_size=8, key=server.place[:64]).digest()
    return -server.weight / log((int.from_bytes(digest, "big") + 1) / (_HASHES + 1))
