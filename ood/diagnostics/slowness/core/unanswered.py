"""Finds routes whose handler never responds."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from ood.diagnostics.slowness.core.findings import Finding
from ood.model.monitoring.diagnostics import RouteStats
from ood.text.durations import rough_duration

REQUESTS_MIN = 3
"""Fewer may be one long job."""
HISTORY_SECONDS = 900.0
"""A route that has responded within this time may be a long poll."""


def unanswered_routes(
    waiting: Iterable[tuple[str, float]], history: Iterable[RouteStats]
) -> Iterator[Finding]:
    """Report the routes that have several overdue requests, and have answered none.

    :param waiting: the route and age in milliseconds of each overdue request.
    """
    answered = {stats.route for stats in history if stats.requests > stats.abandoned}
    ages = defaultdict[str, list[float]](list)
    for route, ms in waiting:
        ages[route].append(ms)
    for route, times in ages.items():
        if len(times) >= REQUESTS_MIN and route not in answered:
            summary = (
                f"{route} doesn't respond: at least {len(times)} requests have been waiting "
                f"for up to {rough_duration(max(times) / 1000)}."
            )
            yield Finding(route, summary, (), (route,))


def given_up_route(stats: RouteStats) -> Finding:
    count = f"{stats.abandoned} of {stats.requests} requests"
    summary = f"{stats.route} hangs until its clients give up: {count} got no response."
    return Finding(stats.route, summary, (), (stats.route,))
