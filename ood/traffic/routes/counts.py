"""Bounded tables of request counts, which can be added up over time and across machines."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable

import msgspec

from ood.model.monitoring.diagnostics import RouteStats
from ood.traffic.records import CLIENT_LEFT
from ood.traffic.routes.samples import RequestSample

OTHER = "(other)"
"""The row for all that didn't fit into a table."""
NOT_FOUND = "(not found)"
PROBES = "(scanners' probes)"
LOCAL_REPLIES = "(answered by ood)"
"""Rows for requests that belong to no route."""
ROWS_KEPT = 150
"""Rows that remain when a table is trimmed, which happens at twice this number."""
BUCKET_RATIO = 1.05
"""Ratio between neighbouring durations in a histogram: percentiles are within 2.5%."""
SHORTEST_MS = 0.1
"""The duration of bucket 0."""
FAILED_CLIENTS_MAX = 32
"""Enough to tell many clients from a few."""
ERROR_IMPORTANCE = 10
"""When a table is trimmed, an error or a second of waiting counts as this many requests."""


class Counts(msgspec.Struct, array_like=True, gc=False):
    """The requests of a route, client or crawler; see :class:`RouteStats`. It is stored.

    :ivar durations: requests by bucket, only for routes.
    :ivar failed: IDs of the clients that got errors, only in memory.
    :ivar witnesses: those of them that got one since the last success, for a request that should
        have worked.
    :ivar not_found: responses with status 404 to such requests.
    :ivar lapses: past series of errors that had witnesses. A long outage is only one.
    """

    requests: int = 0
    errors: int = 0
    client_errors: int = 0
    abandoned: int = 0
    seconds: float = 0.0
    durations: dict[int, int] = {}
    failed: tuple[int, ...] = ()
    witnesses: tuple[int, ...] = ()
    not_found: int = 0
    lapses: int = 0

    @property
    def served(self) -> int:
        return self.requests - self.errors - self.client_errors - self.abandoned

    def add(self, other: Counts) -> None:
        """Add later requests."""
        self.requests += other.requests
        self.errors += other.errors
        self.client_errors += other.client_errors
        self.abandoned += other.abandoned
        self.seconds += other.seconds
        for bucket, requests in other.durations.items():
            self.durations[bucket] = self.durations.get(bucket, 0) + requests
        if other.failed and len(self.failed) < FAILED_CLIENTS_MAX:
            self.failed = tuple({*self.failed, *other.failed})[:FAILED_CLIENTS_MAX]
        if self.witnesses or other.witnesses:
            earlier = () if other.served else self.witnesses
            self.witnesses = tuple({*earlier, *other.witnesses})[:FAILED_CLIENTS_MAX]
        self.not_found += other.not_found
        self.lapses += other.lapses

    def percentile_ms(self, share: float) -> float | None:
        rank = share * sum(self.durations.values())
        for bucket, requests in sorted(self.durations.items()):
            rank -= requests
            if rank <= 0:
                return round(SHORTEST_MS * BUCKET_RATIO**bucket, 1)
        return None

    def stats(self, route: str) -> RouteStats:
        return RouteStats(
            route=route,
            requests=self.requests,
            errors=self.errors,
            client_errors=self.client_errors,
            abandoned=self.abandoned,
            failed_clients=len(self.failed),
            seconds=round(self.seconds, 4),
            p50_ms=self.percentile_ms(0.5),
            p95_ms=self.percentile_ms(0.95),
        )


Table = dict[str, Counts]


class TrafficTables(msgspec.Struct):
    """An app's requests in a period."""

    routes: Table = {}
    clients: Table = {}
    crawlers: Table = {}


def counts_of(sample: RequestSample) -> Counts:
    """Return the counts for one sample, without a histogram."""
    status, weight = sample.status, sample.weight
    return Counts(
        weight,
        weight * (status >= 500),
        weight * (400 <= status < CLIENT_LEFT),
        weight * (status == CLIENT_LEFT),
        weight * sample.ms / 1000,
    )


def bucket_of(ms: float) -> int:
    """Return the histogram bucket for a duration."""
    return round(math.log(ms / SHORTEST_MS, BUCKET_RATIO)) if ms > SHORTEST_MS else 0


def add_row(table: Table, name: str, counts: Counts, rename: Callable[[str], str] = str) -> None:
    """Add to a table, which is trimmed when it is full.

    :param rename: merges rows before any are dropped.
    """
    row = table.get(name)
    if row is None:
        row = table[name] = Counts()
    row.add(counts)
    if len(table) >= 2 * ROWS_KEPT:
        kept = trimmed(merged([table], rename))
        table.clear()
        table.update(kept)


def merged(tables: Iterable[Table], rename: Callable[[str], str] = str) -> Table:
    """Return the sum of tables, by the new names of their rows."""
    total: Table = {}
    targets: Table = {}
    for table in tables:
        for name, counts in table.items():
            if name not in targets:
                targets[name] = total.setdefault(rename(name), Counts())
            targets[name].add(counts)
    return total


def trimmed(table: Table) -> Table:
    """Return a table with its least important rows added to :data:`OTHER`."""
    if len(table) <= ROWS_KEPT:
        return table

    def importance(name: str) -> float:
        row = table[name]
        return row.requests + ERROR_IMPORTANCE * (row.errors + row.seconds)

    kept = set(sorted(table, key=importance, reverse=True)[:ROWS_KEPT])
    return merged([table], lambda name: name if name in kept else OTHER)
