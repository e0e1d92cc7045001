"""Counters of the proxy since its start, for metrics."""

from __future__ import annotations

from collections import Counter, defaultdict

UNKNOWN_NAME = "unknown_name"
NO_PROTOCOL = "no_protocol"
MALFORMED = "malformed"
FAILED = "failed"
LATE = "late"
LOST = "lost"
PLAIN = "plain_http"
UNUSABLE = "unusable_certificate"


class ProxyCounters:
    """A proxy process's counts of connections, requests and response statuses.

    :ivar connections: client connections accepted.
    :ivar handed_off: connections given to workers.
    :ivar proxied: requests forwarded.
    :ivar tunnels: connections that became WebSockets on the proxied path.
    :ivar in_flight: requests being forwarded now.
    :ivar statuses: final responses on the proxied path by status.
    """

    __slots__ = ("connections", "handed_off", "in_flight", "proxied", "statuses", "tunnels")

    def __init__(self) -> None:
        self.connections = 0
        self.handed_off = 0
        self.proxied = 0
        self.tunnels = 0
        self.in_flight = 0
        self.statuses: defaultdict[int, int] = defaultdict(int)  # Counter takes thrice as long


class TlsCounters:
    """A proxy process's counts of TLS handshakes and their outcomes.

    :ivar handshakes: completed ones by version of TLS.
    :ivar refused: failed ones by reason, such as :data:`UNKNOWN_NAME`.
    :ivar ktls: connections whose TLS the kernel handles after the handshake.
    :ivar passed_through: connections whose TLS an app handles.
    """

    __slots__ = ("handshakes", "ktls", "passed_through", "refused")

    def __init__(self) -> None:
        self.handshakes: Counter[str] = Counter()
        self.refused: Counter[str] = Counter()
        self.passed_through = 0
        self.ktls = 0
