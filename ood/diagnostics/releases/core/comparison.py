"""Compares a new release's routes with those of the previous release.

A route has regressed if it has never worked in the new release and fails for several clients, or if
it is clearly worse twice, in separate requests. Both take a pause, which a cold start doesn't
outlast. Errors that begin after a route has worked well have another cause.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from ood.model.monitoring.diagnostics import RouteStats

Symptom = Literal["errors", "slow"]
Routes = Mapping[str, RouteStats]

PAUSE_SECONDS: Mapping[Symptom, float] = {"errors": 30.0, "slow": 60.0}
"""Time between the two samples: connections are up in seconds, and caches fill more slowly."""
ERRORS_MIN = 5
"""Errors in a sample; fewer may be one visitor who reloads a page."""
SHARE_MIN = 0.1
"""Share of a route's requests that must fail; background errors stay below it."""
BROKEN_SHARE = 0.9
"""From this share of errors on, a route works for nobody."""
WORSE_FACTOR = 3
"""How many times worse a route must be, since the mix of requests varies by itself."""
CHANCE_MAX = 0.001
"""Probability that an unchanged route has a sample as bad; each route is tested many times."""
CLIENTS_MIN = 3
"""Addresses that count as several clients: one client may use both IPv4 and IPv6."""
FAILURES_MIN, WITNESSES_MIN = 3, 2
"""Failures, and their clients, that suffice for a route that has never worked in the release."""
WITNESSES_CHANCE_MAX = 0.01
"""Probability that a route's usual errors hit so many clients in a row."""
GOOD_START_CHANCE_MAX = 0.1
"""Probability that a route begins so well by luck, although its later errors have been there."""
MEDIAN_FACTOR = 20
"""A median that has grown so many times doesn't pass, even if a cold start took as long before."""
REQUESTS_MIN = 20
"""Requests that give a usable median, or show that a release works."""
SLOW_MS = 300.0
"""Visitors don't notice a response that is faster."""
LONG_POLL_MS = 10_000.0
"""A route whose usual response takes longer is probably waiting on purpose, unless its clients
give up.
"""


@dataclass(frozen=True)
class Failures:
    """Failed requests that should have worked, by route.

    :ivar witnesses: the clients that got an error since the route's last success.
    :ivar witnesses_before: the same at the end of the previous release.
    :ivar not_found: the responses with status 404.
    :ivar lapses_before: how often the route failed and recovered in the previous release.
    """

    witnesses_before: Counter[str] = field(default_factory=Counter)
    witnesses: Counter[str] = field(default_factory=Counter)
    not_found: Counter[str] = field(default_factory=Counter)
    lapses_before: Counter[str] = field(default_factory=Counter)


class Regression(msgspec.Struct, frozen=True, kw_only=True):
    """A route that is worse than in the previous release.

    :ivar clients: how many clients got errors that the route's usual ones don't explain.
    :ivar is_confirmed: false if there were too few requests for a second sample.
    :ivar is_flooded: whether the app was overloaded.
    :ivar never_worked: whether enough clients got errors, and none a success.
    """

    symptom: Symptom
    before: RouteStats
    after: RouteStats
    clients: int = 0
    is_confirmed: bool = True
    is_flooded: bool = False
    never_worked: bool = False

    def persists(self, recent: RouteStats, witnesses: int) -> bool:
        """Whether the route's recent requests fail as these did."""
        return (witnesses > 0 and not recent.served) or _fails(self.before, recent)

    def is_over(self, recent: RouteStats) -> bool:
        """Whether the route's recent requests show that it works again."""
        if recent.requests < ERRORS_MIN:
            return self.never_worked and recent.served > 0 and not recent.errors
        if self.symptom == "slow":
            return (recent.p50_ms or 0) < _slow_ms(self.before) / 2
        return error_share(recent) < _failing_share(self.before) / 2


@dataclass
class _Trial:
    """The samples of one route for one symptom.

    :ivar origin: the route's totals when a suspicion was last refuted.
    :ivar suspected_at: when the first sample was found to be worse.
    :ivar mark: the totals at the start of the second sample.
    """

    origin: RouteStats
    suspected_at: float | None = None
    mark: RouteStats | None = None


class ReleaseComparison:
    """Follows the totals of one app's new release.

    :param worked: the routes that had served a request before ood restarted.
    :ivar worked: all routes that have served one. The totals of a busy route forget that.
    """

    def __init__(self, worked: Iterable[str] = ()) -> None:
        self.worked = {*worked}
        self._blameless = {*self.worked}
        self._good_starts: dict[str, RouteStats] = {}
        self._failing_since: dict[str, float] = {}
        self._judged_errors: Counter[str] = Counter()
        self._failures = Failures()
        self._trials: dict[tuple[str, Symptom], _Trial] = {}
        self._before: Routes = {}
        self._after: Routes = {}
        self._is_flooded = False
        self.delayed_by_flood: set[str] = set()

    def update(
        self,
        now: float,
        before: Routes,
        after: Routes,
        *,
        is_server_busy: bool = False,
        flood_limit: int = 0,
        failures: Failures | None = None,
        is_extended: bool = False,
    ) -> list[Regression]:
        """Return the regressions that the latest requests confirm, or confirm again.

        :param after: all of the new release's requests so far.
        :param is_server_busy: whether other work, such as a build, slows the app down.
        :param flood_limit: the concurrency limit while the app is overloaded; else 0.
        :param is_extended: judge only the routes that have never worked.
        """
        self._before, self._after, self._failures = before, after, failures or Failures()
        self._is_flooded = flood_limit > 0
        self.worked.update(route for route in before if route in after and after[route].served)
        broken = self._broken(now)
        if is_extended:
            self._trials = {}
            return broken
        self._find_blameless()
        self._trials = {
            (route, symptom): self._trials.get((route, symptom)) or _Trial(RouteStats(route=route))
            for route in sorted(before.keys() & after.keys())
            for symptom in PAUSE_SECONDS
            if symptom == "slow" or route not in self._blameless
        }
        if is_server_busy:
            self._trials |= {(route, "slow"): _Trial(after[route]) for route, _ in self._trials}
        for route in self._delayed_by_others(flood_limit):
            self._trials[route, "slow"] = _Trial(after[route])
            self.delayed_by_flood.add(route)
        confirmed = [key for key in self._trials if self._advance(now, *key)]
        return broken + self._regressions(confirmed, is_confirmed=True)

    def awaited(self) -> list[str]:
        """Return the routes that used to work and have yet to in this release, busiest first."""
        routes = (
            name for name, old in self._before.items() if old.served and name not in self.worked
        )
        return sorted(routes, key=lambda route: -self._before[route].served)

    def failing(self) -> list[str]:
        """Return the awaited routes that have failed for a client."""
        return [route for route in self.awaited() if self._failures.witnesses[route]]

    def _unjudged(self) -> list[str]:
        """Return the awaited routes with new errors, unless they were failing at the switch."""
        return [
            route
            for route in self.failing()
            if not self._failures.witnesses_before[route]
            if self._after[route].errors != self._judged_errors[route]
        ]

    def _broken(self, now: float) -> list[Regression]:
        found = []
        for route in self._unjudged():
            if now - self._failing_since.setdefault(route, now) < PAUSE_SECONDS["errors"]:
                continue
            before, after = self._before[route], self._after[route]
            self._judged_errors[route], clients = after.errors, self._failures.witnesses[route]
            is_enough = after.errors >= FAILURES_MIN and clients >= WITNESSES_MIN
            lapses = max(self._failures.lapses_before[route] - 1, 0)  # one outage is no pattern
            is_usual = (lapses / before.served) ** clients > WITNESSES_CHANCE_MAX
            if is_enough and not (is_usual or self._is_flooded):
                found.append(
                    Regression(
                        symptom="errors",
                        before=before,
                        after=after,
                        clients=clients,
                        never_worked=True,
                    )
                )
        return found

    def _find_blameless(self) -> None:
        """Note the routes whose errors began before the switch, or after they had worked well."""
        for route in self._before.keys() & self._after.keys():
            total = self._after[route]
            if self._failures.witnesses_before[route] >= CLIENTS_MIN:
                self._blameless.add(route)
            elif error_share(total) < SHARE_MIN / 2:
                self._good_starts[route] = total
            elif start := self._good_starts.get(route):
                later = _since(start, total)
                chance = (1 - error_share(later)) ** start.served
                if later.errors >= ERRORS_MIN and chance <= GOOD_START_CHANCE_MAX:
                    self._blameless.add(route)

    def _delayed_by_others(self, limit: int) -> list[str]:
        """Return the routes that are no slower than ``limit`` concurrent requests explain.

        Those take as long as the busiest route used to. A slow release overloads its app, too, but
        gets no excuse from that.
        """
        if not (limit and self._after):
            return []
        busiest = max(self._after.values(), key=lambda stats: stats.seconds)
        delay_ms = limit * (self._before.get(busiest.route, busiest).p95_ms or 0)
        return [
            route
            for route in self._before.keys() & self._after.keys()
            if (self._after[route].p50_ms or 0) < _slow_ms(self._before[route]) + delay_ms
        ]

    def _advance(self, now: float, route: str, symptom: Symptom) -> bool:
        trial, before, total = self._trials[route, symptom], self._before[route], self._after[route]
        sample = _since(trial.mark or trial.origin, total)
        is_worse = (_fails if symptom == "errors" else _is_slow)(before, sample)
        if trial.suspected_at is None:
            trial.suspected_at = now if is_worse else None
        elif trial.mark is None:
            trial.mark = total if now - trial.suspected_at >= PAUSE_SECONDS[symptom] else None
        elif is_worse:
            trial.mark = total
            return True
        elif sample.requests >= REQUESTS_MIN and error_share(sample) < _failing_share(before):
            self._trials[route, symptom] = _Trial(total)
            if symptom == "errors" and error_share(sample) < SHARE_MIN / 2:  # after a cold start
                self._blameless.add(route)
        return False

    def _regressions(
        self, keys: Iterable[tuple[str, Symptom]], *, is_confirmed: bool
    ) -> list[Regression]:
        found = []
        for route, symptom in keys:
            before, origin = self._before[route], self._trials[route, symptom].origin
            after = _since(origin, self._after[route])
            usual = WORSE_FACTOR * error_share(before) * (after.requests - after.errors)
            clients = max(_clients(after) - _clients(origin) - round(usual), 1)
            is_broken = error_share(after) >= BROKEN_SHARE
            if is_broken or (is_confirmed and (symptom == "slow" or clients >= CLIENTS_MIN)):
                found.append(
                    Regression(
                        symptom=symptom,
                        before=before,
                        after=after,
                        clients=clients,
                        is_confirmed=is_confirmed,
                        is_flooded=self._is_flooded,
                    )
                )
        return found

    def _suspects(self) -> list[tuple[str, Symptom]]:
        return [key for key, trial in self._trials.items() if trial.suspected_at is not None]

    @property
    def has_suspects(self) -> bool:
        return bool(self._suspects() or self._unjudged())

    def unconfirmed(self) -> list[Regression]:
        """Return the routes that failed for as long as they were requested, for the final look."""
        failing = (key for key in self._suspects() if key[1] == "errors")
        return self._regressions(failing, is_confirmed=False)

    def doubtful(self) -> list[RouteStats]:
        """Return the routes that are still suspected of errors, or now fail, refuse or hang."""
        suspects = {route for route, symptom in self._suspects() if symptom == "errors"}
        unserved = {
            route
            for route, stats in self._after.items()
            if is_mostly_unserved(stats) and (_clients(stats) or stats.abandoned >= ERRORS_MIN)
        }
        known = {route for route, stats in self._before.items() if is_mostly_unserved(stats)}
        lost = {
            route
            for route, stats in self._after.items()
            if stats.requests >= REQUESTS_MIN and route in self._before
            if _served_share(stats) <= 1 - BROKEN_SHARE and _served_share(self._before[route]) > 0.5
        }
        suspects.update(self.failing())
        return [self._after[route] for route in sorted(suspects | lost | (unserved - known))]

    def gone(self) -> list[str]:
        """Return the routes that used to work, and now aren't found."""
        return [name for name in self.awaited() if self._failures.not_found[name] >= FAILURES_MIN]

    def slowed(self) -> list[tuple[RouteStats, RouteStats]]:
        """Return both releases' statistics of the routes that are slow, in however few requests."""
        pairs = (
            (old, self._after[name]) for name, old in self._before.items() if name in self._after
        )
        return [
            (old, new)
            for old, new in pairs
            if old.served and (new.p50_ms or 0) >= SLOW_MS
            if (new.p50_ms or 0) >= min(_slow_ms(old), MEDIAN_FACTOR * (old.p50_ms or math.inf))
        ]

    @property
    def compared_requests(self) -> int:
        """The new release's requests for routes that the previous one has served, too."""
        return sum(stats.requests for route, stats in self._after.items() if route in self._before)


def error_share(stats: RouteStats) -> float:
    """Return the share of a route's requests that got a server error."""
    return stats.errors / stats.requests if stats.requests else 0.0


def unserved_requests(stats: RouteStats) -> int:
    """Return how many of a route's requests failed, were refused or were abandoned."""
    return stats.errors + stats.client_errors + stats.abandoned


def _served_share(stats: RouteStats) -> float:
    return 1 - unserved_requests(stats) / max(stats.requests, 1)


def merge_routes(parts: Iterable[RouteStats]) -> dict[str, RouteStats]:
    """Add up statistics with the same route, erring on the side of no regression.

    One client may appear in every part, so clients aren't added.
    """
    groups: dict[str, list[RouteStats]] = {}
    for part in parts:
        groups.setdefault(part.route, []).append(part)
    return {
        route: RouteStats(
            route=route,
            requests=sum(part.requests for part in group),
            errors=sum(part.errors for part in group),
            abandoned=sum(part.abandoned for part in group),
            client_errors=sum(part.client_errors for part in group),
            seconds=sum(part.seconds for part in group),
            failed_clients=max(map(_clients, group)),
            p50_ms=min((part.p50_ms for part in group if part.p50_ms), default=None),
            p95_ms=max((part.p95_ms for part in group if part.p95_ms), default=None),
        )
        for route, group in groups.items()
    }


def _clients(stats: RouteStats) -> int:
    return stats.failed_clients - stats.failed_scanners


def is_mostly_unserved(stats: RouteStats) -> bool:
    """Whether most of a route's requests failed, or their clients gave up."""
    return stats.errors + stats.abandoned > stats.requests / 2


def _since(earlier: RouteStats, total: RouteStats) -> RouteStats:
    """Subtract the sums; percentiles and clients stay those of the total."""
    requests = max(total.requests - earlier.requests, 0)
    errors = min(max(total.errors - earlier.errors, 0), requests)
    seconds = total.seconds - earlier.seconds
    abandoned = max(total.abandoned - earlier.abandoned, 0)
    return msgspec.structs.replace(
        total, requests=requests, errors=errors, abandoned=abandoned, seconds=seconds
    )


def _failing_share(before: RouteStats) -> float:
    return max(SHARE_MIN, WORSE_FACTOR * error_share(before))


def _fails(before: RouteStats, sample: RouteStats) -> bool:
    return (
        sample.errors >= ERRORS_MIN
        and _clients(sample) > 0
        and error_share(sample) >= _failing_share(before)
        and _chance(before, sample) <= CHANCE_MAX
    )


def _chance(before: RouteStats, sample: RouteStats) -> float:
    """Return an upper bound for the one-sided p-value of Fisher's exact test.

    The tail falls faster than a geometric series, provided that the sample has the higher share.
    """
    first = math.exp(
        _log_choose(sample.requests, sample.errors)
        + _log_choose(before.requests, before.errors)
        - _log_choose(sample.requests + before.requests, sample.errors + before.errors)
    )
    ratio = (sample.requests - sample.errors) * before.errors
    return first / (1 - ratio / ((sample.errors + 1) * (before.requests - before.errors + 1)))


def _log_choose(n: int, k: int) -> float:
    return math.lgamma(n + 1) - math.lgamma(k + 1) - math.lgamma(n - k + 1)


def _slow_ms(before: RouteStats) -> float:
    return max(SLOW_MS, WORSE_FACTOR * (before.p95_ms or math.inf))


def _is_slow(before: RouteStats, sample: RouteStats) -> bool:
    if min(before.requests, sample.requests) < REQUESTS_MIN:
        return False
    if before.errors + before.client_errors > before.requests / 2:  # refusing is fast
        return False
    usual_ms = min(sample.p50_ms or 0, 1000 * sample.seconds / sample.requests)
    hangs = sample.abandoned > sample.requests / 2 and not is_mostly_unserved(before)
    return usual_ms >= _slow_ms(before) and (usual_ms < LONG_POLL_MS or hangs)
