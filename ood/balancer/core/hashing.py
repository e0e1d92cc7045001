"""The hashing schedulers sh, dh and mh (Maglev), with the same results as the kernel's."""

from __future__ import annotations

from math import gcd

from ood.balancer.core.schedulers import Flow, Scheduler, Target

GOLDEN_RATIO = 0x61C88647
"""Knuth's multiplier, as in the kernel's hash_32."""

BUCKETS = 256
"""Table size of sh and dh in every kernel configuration in use."""

MAGLEV_SLOTS = 4093
MAGLEV_BITS = 6
"""Default table size of mh, and the number of bits of weight that it distinguishes."""

OFFSET_KEY = 2654435761
SKIP_KEY = 2654446892
"""The kernel's fixed keys for mh."""

_WORD = 0xFFFFFFFF
_LONG = 0xFFFFFFFFFFFFFFFF


def fold_address(address: bytes) -> int:
    """Reduce an address to the 32 bits that hashing schedulers use."""
    if len(address) == 4:
        return int.from_bytes(address, "big")
    words = (int.from_bytes(address[at : at + 4], "big") for at in range(0, 16, 4))
    folded = 0
    for word in words:
        folded ^= word
    return folded


def bucket_of(address: bytes, port: int = 0) -> int:
    """Hash an IP address and port to one of 256 buckets, as IPVS's sh and dh do."""
    return ((fold_address(address) + port) * GOLDEN_RATIO & _WORD) >> 24


class HashingScheduler(Scheduler):
    """Base class for schedulers that choose a backend server from a hash table.

    The table is built on demand, not on every change.
    """

    _table: list[Target] | None = None

    def changed(self) -> None:
        self._table = None

    @property
    def table(self) -> list[Target]:
        if self._table is None:
            self._table = self.fill() if self.targets else []
        return self._table

    def fill(self) -> list[Target]:
        return round_robin_table(self.targets)


def round_robin_table(targets: list[Target]) -> list[Target]:
    """Return a hash table for the sh and dh schedulers, filled with the servers in turn."""
    return [targets[index % len(targets)] for index in range(BUCKETS)]


class DestinationHashing(HashingScheduler):
    """The ``dh`` scheduler: chooses a server by a hash of the destination address.

    Buckets are assigned round robin.
    """

    def pick(self, flow: Flow) -> Target | None:
        target = self.table[bucket_of(flow.destination)] if self.table else None
        return target if target is not None and target.usable else None


class SourceHashing(HashingScheduler):
    """The ``sh`` scheduler: chooses a server by a hash of the client's address.

    A server gets as many consecutive buckets as its weight.
    """

    def fill(self) -> list[Target]:
        # Cap the weight: a target can't fill more than all buckets.
        return round_robin_table(
            [t for t in self.targets for _ in range(min(max(t.weight, 1), BUCKETS))]
        )

    def pick(self, flow: Flow) -> Target | None:
        """Return the server in the client's bucket; sh-fallback skips an unusable server."""
        buckets = self.table
        if not buckets:
            return None
        first = bucket_of(flow.source, flow.source_port if "sh-port" in self.flags else 0)
        if buckets[first].usable:
            return buckets[first]
        if "sh-fallback" in self.flags:
            for offset in range(BUCKETS):
                # the kernel adds the first bucket's number twice
                target = buckets[(offset + first + first) % BUCKETS]
                if target.usable:
                    return target
        return None


def _rotate(value: int, bits: int) -> int:
    return (value << bits | value >> (64 - bits)) & _LONG


def _sip_round(v0: int, v1: int, v2: int, v3: int) -> tuple[int, int, int, int]:
    v0 = (v0 + v1) & _LONG
    v1 = _rotate(v1, 13) ^ v0
    v0 = _rotate(v0, 32)
    v2 = (v2 + v3) & _LONG
    v3 = _rotate(v3, 16) ^ v2
    v0 = (v0 + v3) & _LONG
    v3 = _rotate(v3, 21) ^ v0
    v2 = (v2 + v1) & _LONG
    v1 = _rotate(v1, 17) ^ v2
    return v0, v1, _rotate(v2, 32), v3


def half_sip_hash(value: int, key: int) -> int:
    """Return the kernel's hsiphash (SipHash-1-3, truncated to 32 bits) of a 32-bit word.

    ``key`` is used for both halves of the key, as mh does.
    """
    block = 4 << 56 | value & _WORD
    state = (
        0x736F6D6570736575 ^ key,
        0x646F72616E646F6D ^ key,
        0x6C7967656E657261 ^ key,
        0x7465646279746573 ^ key ^ block,
    )
    v0, v1, v2, v3 = _sip_round(*state)
    state = (v0 ^ block, v1, v2 ^ 0xFF, v3)
    for _ in range(3):
        state = _sip_round(*state)
    v0, v1, v2, v3 = state
    return (v0 ^ v1 ^ v2 ^ v3) & _WORD


class MaglevHashing(HashingScheduler):
    """The ``mh`` scheduler: consistent hashing, so few clients move when servers change."""

    def fill(self) -> list[Target]:
        """Fill the table with the servers' preferred slots in turn, by weight."""
        weights = [target.last_weight for target in self.targets if target.last_weight > 0]
        if not weights:
            return []
        step = gcd(*weights)
        shift = max((max(weights) // step).bit_length() - MAGLEV_BITS, 0)
        turns = [
            (target.last_weight // step >> shift) or int(target.last_weight != 0)
            for target in self.targets
        ]
        return self._populate(turns)

    def _populate(self, turns: list[int]) -> list[Target]:
        seeds = [fold_address(target.address) + target.port for target in self.targets]
        offsets = [half_sip_hash(seed, OFFSET_KEY) % MAGLEV_SLOTS for seed in seeds]
        skips = [half_sip_hash(seed, SKIP_KEY) % (MAGLEV_SLOTS - 1) + 1 for seed in seeds]
        slots: dict[int, Target] = {}
        while len(slots) < MAGLEV_SLOTS:
            for index, target in enumerate(self.targets):
                for _ in range(min(turns[index], MAGLEV_SLOTS - len(slots))):
                    while offsets[index] in slots:
                        offsets[index] = (offsets[index] + skips[index]) % MAGLEV_SLOTS
                    slots[offsets[index]] = target
        return [slots[slot] for slot in range(MAGLEV_SLOTS)]

    def pick(self, flow: Flow) -> Target | None:
        slots = self.table
        if not slots:
            return None
        seed = fold_address(flow.source) + (flow.source_port if "mh-port" in self.flags else 0)
        first = half_sip_hash(seed, OFFSET_KEY) % MAGLEV_SLOTS
        if slots[first].usable:
            return slots[first]
        if "mh-fallback" in self.flags:
            for offset in range(MAGLEV_SLOTS):
                again = seed + (offset + first) % MAGLEV_SLOTS
                target = slots[half_sip_hash(again, OFFSET_KEY) % MAGLEV_SLOTS]
                if target.usable:
                    return target
        return None
