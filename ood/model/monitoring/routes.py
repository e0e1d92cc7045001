"""An app's requests by route, client and crawler."""

from __future__ import annotations

import msgspec

from ood.model.monitoring.diagnostics import RouteStats

PERIOD_SECONDS_DEFAULT = 3600
PERIOD_SECONDS_MAX = 31 * 24 * 3600
"""As long as the rest of the traffic history is kept."""


class ClientStats(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The requests of one client or crawler in a period.

    :ivar name: an IPv4 address, an IPv6 network, or the name in a crawler's User-Agent.
    :ivar errors: responses with a status of 500 or more.
    :ivar seconds: the sum of the durations.
    """

    name: str
    requests: int
    errors: int
    seconds: float


class RouteTraffic(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's requests in a period. Under heavy load, the numbers are estimates.

    :ivar enabled: the app's setting ``diagnostics``; without it, nothing new is counted.
    :ivar since: the period's start, rounded down to what is stored; RFC 3339 in UTC.
    :ivar not_found: requests for routes that the app doesn't have; they aren't in ``routes``.
    :ivar routes: the one with the most time first. A name in parentheses is not a route.
    :ivar clients: the busiest, of the last day at most; empty for read-only users.
    :ivar durations: each route's histogram as pairs of ``n`` and the number of requests that took
        about 0.1 * 1.05 ** n milliseconds.
    :ivar silent: cluster members whose requests are missing.
    """

    enabled: bool = True
    since: str
    requests: int = 0
    not_found: int = 0
    routes: tuple[RouteStats, ...] = ()
    clients: tuple[ClientStats, ...] = ()
    crawlers: tuple[ClientStats, ...] = ()
    durations: dict[str, list[list[int]]] = {}
    silent: tuple[str, ...] = ()
