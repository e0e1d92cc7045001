"""An app's requests of today and of the last seven days."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import msgspec

WEEK_DAYS = 7
"""Today and the six days before it."""
HOURS = 24
"""Hours for which requests are listed."""
PATHS_SHOWN = 10
"""Failing paths in an answer."""

FailureKey = tuple[str, int]
"""A path without its query, and the status of the response."""


class RequestTotals(msgspec.Struct, frozen=True, rename="camel"):
    """The number of requests and server errors in a period.

    :ivar requests: responses.
    :ivar errors: responses with a status of 500 or more.
    """

    requests: int = 0
    errors: int = 0

    def __add__(self, other: RequestTotals) -> RequestTotals:
        return RequestTotals(self.requests + other.requests, self.errors + other.errors)


class FailingPath(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A URL path with its number of 5xx responses, which may be too low if many paths fail.

    :ivar path: without its query; long ones are cut.
    :ivar today: their number today.
    :ivar week: their number in the last seven days.
    """

    path: str
    status: int
    today: int
    week: int


class AppTraffic(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's request counts. Days begin at midnight in the machine's time zone.

    :ivar week: today and the six days before it.
    :ivar hours: requests in each of the last 24 hours, oldest first; the last is the current one.
    :ivar failing_paths: the paths that fail most; only in the answer for one app.
    """

    app: str
    today: RequestTotals = RequestTotals()
    week: RequestTotals = RequestTotals()
    hours: tuple[int, ...] = (0,) * HOURS
    failing_paths: tuple[FailingPath, ...] = ()


def top_failing_paths(
    today: Mapping[FailureKey, int], week: Mapping[FailureKey, int]
) -> tuple[FailingPath, ...]:
    """Return the paths that fail most; a past outage doesn't displace today's."""
    ranked = sorted(week, key=lambda failed: (-today.get(failed, 0), -week[failed], failed))
    half = ranked[: PATHS_SHOWN // 2]
    rest = sorted(ranked[len(half) :], key=lambda failed: -week[failed])
    shown = {*half, *rest[: PATHS_SHOWN - len(half)]}
    return tuple(
        FailingPath(
            path=path, status=status, today=today.get((path, status), 0), week=week[path, status]
        )
        for path, status in ranked
        if (path, status) in shown
    )


def sum_traffic(reports: Iterable[AppTraffic]) -> list[AppTraffic]:
    """Add up traffic reports, returning one for each app."""
    by_app: dict[str, list[AppTraffic]] = {}
    for report in reports:
        by_app.setdefault(report.app, []).append(report)
    return [_added(app, own) for app, own in sorted(by_app.items())]


def _added(app: str, reports: Sequence[AppTraffic]) -> AppTraffic:
    today: Counter[FailureKey] = Counter()
    week: Counter[FailureKey] = Counter()
    for report in reports:
        for failing in report.failing_paths:
            today[failing.path, failing.status] += failing.today
            week[failing.path, failing.status] += failing.week
    return AppTraffic(
        app=app,
        today=sum((report.today for report in reports), RequestTotals()),
        week=sum((report.week for report in reports), RequestTotals()),
        hours=tuple(map(sum, zip(*(report.hours for report in reports), strict=True))),
        failing_paths=top_failing_paths(today, week),
    )
