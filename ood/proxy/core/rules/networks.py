"""Access control and rate limits by client address."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from functools import lru_cache

from ood.model.values.networks import denied_networks
from ood.proxy.core.forward import client_key

ADDRESSES_REMEMBERED_MAX = 4096
"""Maximum number of cached addresses, because there can be any number of clients."""

Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def read_address(text: str) -> Address | None:
    """Parse an IP address, or return None; an IPv4 address within IPv6 is returned as IPv4."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address


class NetworkTable:
    """Maps networks to a boolean; the longest match wins.

    :param decisions: the value of each network; among duplicates, False wins.
    :ivar find: returns the decision for an address; None if no network matches.
    """

    def __init__(self, decisions: Iterable[tuple[str, bool]]) -> None:
        self._lengths: dict[int, list[tuple[int, dict[int, bool]]]] = {4: [], 6: []}
        self.find = lru_cache(ADDRESSES_REMEMBERED_MAX)(self._look_up)
        tables: dict[tuple[int, int], dict[int, bool]] = {}
        for text, allowed in decisions:
            network = ipaddress.ip_network(text)
            shift = network.max_prefixlen - network.prefixlen
            table = tables.setdefault((network.version, shift), {})
            key = int(network.network_address) >> shift
            table[key] = allowed and table.get(key, True)
        for version, shift in sorted(tables):
            self._lengths[version].append((shift, tables[version, shift]))

    def _look_up(self, text: str) -> bool | None:
        address = read_address(text)
        if address is None:
            return None
        number = int(address)
        for shift, table in self._lengths[address.version]:
            allowed = table.get(number >> shift)
            if allowed is not None:
                return allowed
        return None


class AddressRules:
    """Allows or denies clients by IP address; with an ``allow`` list, others are refused."""

    def __init__(self, allow: Iterable[str], deny: Iterable[str]) -> None:
        allowed = tuple(allow)
        denied = denied_networks(allowed, tuple(deny))
        self._networks = NetworkTable(
            [*((network, True) for network in allowed), *((network, False) for network in denied)]
        )
        self._otherwise = not allowed

    def allows(self, address: str) -> bool:
        allowed = self._networks.find(address)
        return self._otherwise if allowed is None else allowed


def network_matcher(networks: Iterable[str]) -> NetworkTable:
    """Return a table for testing whether an IP address is in any of ``networks``."""
    return NetworkTable((network, True) for network in networks)


CLIENTS_MAX = 65_536
"""Maximum number of clients, some 150 bytes each; the one with the oldest request is dropped
first.
"""
_ROUNDING_SECONDS = 1e-9
"""Maximum rounding error of sums, which must not reduce a client's burst."""


class RateLimit:
    """Allows each client a rate of requests, and a burst, by the generic cell rate algorithm.

    It stores one number for each client: when its requests would have come at regular intervals. A
    request may be earlier by the burst.
    """

    def __init__(self, requests: int, seconds: int, burst: int) -> None:
        self._interval = seconds / requests
        self._ahead = self._interval * (burst - 1) + _ROUNDING_SECONDS
        self._due: dict[bytes, float] = {}

    def __len__(self) -> int:
        return len(self._due)

    def take(self, address: str, now: float) -> float:
        """Count a request; return 0, or the seconds until it would be allowed."""
        key = client_key(address)
        due = max(self._due.pop(key, now), now)
        late = due - now - self._ahead
        if late > 0:
            self._due[key] = due
            return late
        if len(self._due) >= CLIENTS_MAX:
            del self._due[next(iter(self._due))]
        self._due[key] = due + self._interval
        return 0
