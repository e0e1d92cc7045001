"""Decides when a route is failing, when that is a problem, and when it is over."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ood.model.monitoring.diagnostics import RouteStats

WINDOWS_SECONDS = (30.0, 60.0, 120.0, 300.0, 900.0)
"""The periods over which a route is judged: short for busy routes, long for quiet ones."""
ERRORS_MIN = 5
"""Fewer errors are single ones."""
SHARE_MIN = 0.05
"""Share of a route's requests that must fail."""
CLIENTS_MIN = 3
"""Clients that must get errors for an alert."""
SOLE_ERRORS_MIN, SOLE_SHARE_MIN = 10, 0.5
"""The same for fewer addresses, such as an office's, which the app otherwise serves."""
LASTING_SECONDS = 60.0
"""Shorter bursts of errors pass by themselves, and raise no alert."""
LATE_ERRORS_MIN = 2
"""Errors after that time, so that a burst and a single error raise none either."""
SERVED_MIN = 3
"""Successes in a row that show a repair at the least."""
CHANCE_MAX = 0.01
"""A route works if its successes would be this unlikely while it fails."""
DIAGNOSIS_HELD_SECONDS, PROBLEM_HELD_SECONDS = 3600.0, 86_400.0
"""Time after its last error at which a route that nobody requests is forgotten."""
ROUTES_MAX = 10
"""Failing routes followed for an app; with more, the whole app fails."""

Windows = Sequence[Mapping[str, RouteStats]]
"""The current release's statistics by route, for each of :data:`WINDOWS_SECONDS`."""


def is_suspect(stats: RouteStats) -> bool:
    """Whether a noticeable share of a route's requests has failed, and not just for scanners."""
    return _share(stats) >= SHARE_MIN and _affected_clients(stats) > 0


def _affected_clients(stats: RouteStats) -> int:
    """Return how many clients got errors, other than crawlers and scanners."""
    return stats.failed_clients - stats.failed_scanners


def _share(stats: RouteStats) -> float:
    return stats.errors / max(stats.requests, 1)


def _disproves(successes: int, failing: RouteStats) -> bool:
    return successes > 0 and (1 - _share(failing)) ** successes < CHANCE_MAX


def _has_improved(later: RouteStats, whole: RouteStats) -> bool:
    return (
        later.errors < ERRORS_MIN
        and _share(later) < _share(whole) / 2
        and _disproves(later.served, whole)
    )


def _series(periods: Sequence[RouteStats]) -> RouteStats | None:
    """Return the shortest of the failing periods with the most errors; None if none is failing.

    Errors from before a stretch in which the route has worked don't count.
    """
    failing = (
        stats
        for index, stats in enumerate(periods)
        if stats.errors >= ERRORS_MIN and is_suspect(stats)
        if not any(_has_improved(later, stats) for later in periods[:index])
    )
    return max(failing, key=lambda stats: stats.errors, default=None)


@dataclass
class FailingRoute:
    """A route that keeps failing.

    :ivar stats: its requests since about when the errors began.
    :ivar began: since when no other problem has explained the errors.
    :ivar is_current: false if it hasn't failed again since a new release, or a restart of ood.
    :ivar has_worked: whether it has worked in this release.
    :ivar has_expired: whether it has ended only because nobody requests it.
    """

    stats: RouteStats
    began: float
    failed_at: float
    is_problem: bool = False
    is_current: bool = True
    has_worked: bool = False
    has_expired: bool = False
    _errors: int = 0
    _late_errors: int = 0

    def update(self, now: float, periods: Sequence[RouteStats], *, is_explained: bool) -> bool:
        """Take the latest statistics into account; return whether it is still failing."""
        series, errors = _series(periods), periods[-1].errors
        if errors > self._errors:
            self.failed_at = now
            self._late_errors += errors - self._errors if now - self.began >= LASTING_SECONDS else 0
        self._errors = errors
        if series is not None and periods[0].errors:
            self.stats, self.is_current = series, True
        if is_explained:
            self.began, self._late_errors, self.is_problem = now, 0, False
        elif self._late_errors >= LATE_ERRORS_MIN:
            self.is_problem |= self._is_widespread()
        least = SERVED_MIN if errors else 1
        calm = (stats for stats in periods if not stats.errors)
        if any(one.served >= least and _disproves(one.served, self.stats) for one in calm):
            return False
        if series is None and errors and _share(periods[-1]) < SHARE_MIN / 2:
            return False
        held = PROBLEM_HELD_SECONDS if self.is_problem else DIAGNOSIS_HELD_SECONDS
        self.has_expired = now - self.failed_at >= held
        return not self.has_expired

    def _is_widespread(self) -> bool:
        stats = self.stats
        is_constant = stats.errors >= SOLE_ERRORS_MIN and _share(stats) >= SOLE_SHARE_MIN
        return _affected_clients(stats) >= CLIENTS_MIN or (
            is_constant and stats.failed_visitors > 0
        )

    def note_release(self, whole: RouteStats) -> None:
        """Compare with all its requests in this release, while those still reach back further."""
        if whole.errors <= self.stats.errors:
            self.has_worked |= _disproves(whole.served - self.stats.served, self.stats)

    def began_after(self, previous: RouteStats) -> bool:
        """Whether it worked in the previous release, and never in this one."""
        answered = previous.requests - previous.errors - previous.abandoned
        did_work = _share(previous) < SHARE_MIN / 2 and _disproves(answered, self.stats)
        return did_work and not self.has_worked


def update_failing_routes(
    failing: Mapping[str, FailingRoute], now: float, windows: Windows, *, is_explained: bool
) -> dict[str, FailingRoute]:
    """Return an app's failing routes, those with the most errors first.

    :param is_explained: whether another problem says why the app fails.
    """
    found = {}
    for name in {*failing, *(name for name, stats in windows[0].items() if is_suspect(stats))}:
        periods = [window.get(name) or RouteStats(route=name) for window in windows]
        route = failing.get(name)
        if route is None and (series := _series(periods)):
            route = FailingRoute(series, now, now)
        if route is not None and route.update(now, periods, is_explained=is_explained):
            found[name] = route
    order = sorted(
        found, key=lambda name: (not found[name].is_current, -found[name].stats.errors, name)
    )
    return {name: found[name] for name in order[:ROUTES_MAX]}
