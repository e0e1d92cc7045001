"""Converts tables of counts to the API's response, and adds up those of cluster members."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from ood.model.monitoring.routes import ClientStats, RouteTraffic
from ood.traffic.routes.counts import (
    NOT_FOUND,
    OTHER,
    Counts,
    Table,
    TrafficTables,
    merged,
    trimmed,
)

CLIENTS_LISTED = 25
"""Clients, and crawlers, in a response."""


def report_of(
    parts: Sequence[TrafficTables], since: str, rename: Callable[[str], str] = str, *, enabled: bool
) -> RouteTraffic:
    """Return the sum of ``parts``, with the routes under their new names."""
    routes = merged((part.routes for part in parts), rename)
    not_found = routes.pop(NOT_FOUND, Counts()).requests
    rows = sorted(trimmed(routes).items(), key=lambda item: (-item[1].seconds, item[0]))
    return RouteTraffic(
        enabled=enabled,
        since=since,
        requests=not_found + sum(row.requests for _, row in rows),
        not_found=not_found,
        routes=tuple(row.stats(route) for route, row in rows),
        clients=_busiest(part.clients for part in parts),
        crawlers=_busiest(part.crawlers for part in parts),
        durations={route: sorted(map(list, row.durations.items())) for route, row in rows},
    )


def sum_reports(here: RouteTraffic, others: Iterable[RouteTraffic]) -> RouteTraffic:
    """Add the requests of other cluster members."""
    return report_of([*map(_tables_of, (here, *others))], here.since, enabled=here.enabled)


def _busiest(tables: Iterable[Table]) -> tuple[ClientStats, ...]:
    rows = sorted(merged(tables).items(), key=lambda item: (-item[1].requests, item[0]))
    return tuple(
        ClientStats(
            name=name, requests=row.requests, errors=row.errors, seconds=round(row.seconds, 4)
        )
        for name, row in rows
        if name != OTHER
    )[:CLIENTS_LISTED]


def _tables_of(report: RouteTraffic) -> TrafficTables:
    routes = {NOT_FOUND: Counts(report.not_found)}
    for row in report.routes:
        durations = {pair[0]: pair[1] for pair in report.durations.get(row.route, ())}
        routes[row.route] = Counts(
            row.requests, row.errors, row.client_errors, row.abandoned, row.seconds, durations
        )
    clients, crawlers = (
        {row.name: Counts(row.requests, row.errors, seconds=row.seconds) for row in rows}
        for rows in (report.clients, report.crawlers)
    )
    return TrafficTables(routes, clients, crawlers)
