"""Decides when an app fails, and when it works again.

A request is served, fails, or shows nothing. An app fails when a share of its requests has failed
for a while. A failure that may be normal for the app needs evidence to count:

- an error among a majority of refusals, as a scanner causes: the same page has failed before;
- a request that was given up: the same, and the app is known to answer ood;
- ood's own request for the home page: it has worked before.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

WINDOW_SECONDS = 300.0
"""Errors that are further apart than this are single ones."""
LASTING_SECONDS = 40.0
"""Shorter bursts of errors pass by themselves, as when a database restarts."""
SHARE_MIN = 0.05
"""Share of errors from which visitors notice them: most visits take about twenty requests."""
SHARE_GOING_ON = 0.02
"""The same for an app that fails already, so that chance doesn't end the problem."""
PERIODS_MIN = 3
"""Periods with errors that make an app without any success a failing one."""
PERIODS_AMONG_SUCCESSES_MIN = 5
"""The same if it has successes, too: more than a burst of errors and a single one."""
PERIODS_SHARE_MIN = 0.25
"""Their share of all periods with successes or errors."""
CALM_SECONDS = 20.0
"""Time without errors before an app counts as working."""
CHANCE_MAX = 0.001
"""An app works again when its successes would be this unlikely if it still failed."""
SERVED_MIN = 10
"""Successes that this takes at least, about one page: a few may be for what never failed."""
SERVED_DESPITE_HOME = 500
"""The same while the home page fails, which the clients of an API may never request."""


class ResponseCounts(NamedTuple):
    """The numbers of an app's HTTP responses, by outcome.

    :ivar served: with a status below 400, by the app itself.
    :ivar refused: with a status of 400 to 499, or to a scanner; these show nothing about it.
    :ivar failed: with a status of 500 or more, or without a response.
    :ivar repeated: those of ``failed`` whose page has failed before.
    """

    served: int = 0
    refused: int = 0
    failed: int = 0
    repeated: int = 0

    def since(self, before: ResponseCounts) -> ResponseCounts:
        return ResponseCounts(*(max(now - then, 0) for now, then in zip(self, before, strict=True)))

    def has_error_share(self, share: float) -> bool:
        return self.failed > 0 and self.failed >= share * (self.served + self.failed)


class FailureDetector:
    """Decides from an app's recent HTTP errors whether it is failing or has recovered.

    :param failing: whether an earlier run of ood has found it failing.
    :param home_fails: whether its home page failed then.
    :ivar counted: the responses since the errors began; none if it doesn't fail.
    :ivar has_expired: whether it has stopped failing without a success for what had failed.
    """

    def __init__(self, now: float, *, failing: bool = False, home_fails: bool = False) -> None:
        self.failing = failing
        self.has_expired = False
        self.counted = ResponseCounts()
        self._periods: deque[tuple[float, ResponseCounts]] = deque()
        self._failed_at = now
        self._served_since = 0
        self._is_home_known = False
        self._is_doubted = False
        self._home_fails_since = now if home_fails else None
        self._home_works_since: float | None = None
        self._has_relapsed = False
        self._was_home_spared = failing and not home_fails
        self._home_has_worked = home_fails

    @property
    def home_fails(self) -> bool:
        return self._home_fails_since is not None

    @property
    def home_works(self) -> bool:
        """Whether the home page has worked since the errors began, and hasn't failed again."""
        return self._was_home_spared and not self.home_fails

    @property
    def is_over(self) -> bool:
        """Whether there is nothing left to watch."""
        return not (self.failing or self._periods or self.wants_home)

    @property
    def wants_home(self) -> bool:
        """Whether an answer for the home page could change the verdict."""
        is_unknown = bool(self._periods) and not self._served_since and not self._is_home_known
        return self.home_fails or is_unknown or self._is_doubted

    def doubt(self) -> None:
        """Let the home page decide on the next period, whose failures may mean nothing."""
        self._is_doubted = True

    def add(
        self, now: float, responses: ResponseCounts, *, route_works: bool | None = None
    ) -> None:
        """Add the responses of a period that ends ``now``.

        :param route_works: whether the route that failed most has succeeded since; None if unknown.
        """
        self.has_expired = False
        is_bad = responses.has_error_share(SHARE_GOING_ON if self.failing else SHARE_MIN)
        if is_bad:
            self._failed_at, self._served_since, self._is_home_known = now, 0, False
        elif self._is_doubted and (self.home_fails or not self.failing):
            self._served_since = 0
        else:
            self._served_since += responses.served
        if any(responses) and (is_bad or self._periods):
            self._periods.append((now, responses))
        while self._periods and (
            now - self._periods[0][0] > WINDOW_SECONDS or not self._periods[0][1].failed
        ):
            self._periods.popleft()
        if self.failing and is_bad:
            self.counted = total_of([self.counted, responses])
        elif self.failing and self._is_proven(now):
            self._end_if_calm(now, route_works=route_works)
        elif is_bad:
            self._judge()

    def add_home(self, now: float, *, works: bool, has_worked: bool) -> None:
        """Add the result of ood's own request, which stands in for visitors who stay away.

        :param has_worked: whether it ever has. If not, it can only show a repair.
        """
        self._home_has_worked = has_worked
        since, self._is_home_known, self._is_doubted = self._home_fails_since, True, False
        is_outweighed = self._served_since >= SERVED_MIN or not has_worked
        if since is not None and self.failing:
            self._follow_repair(now, since, works=works)
        elif works or (is_outweighed and not self.failing):
            self._home_fails_since, self._was_home_spared = None, works
        elif since is None:
            self._home_fails_since = now
        elif now - since >= LASTING_SECONDS:
            self.failing, self.counted = True, total_of([period for _, period in self._periods])

    def _follow_repair(self, now: float, since: float, *, works: bool) -> None:
        """End the problem when a home page that has failed ``since`` keeps working."""
        if not works:
            self._has_relapsed |= self._home_works_since is not None
            self._home_works_since = None
        elif self._was_home_spared and now - since < LASTING_SECONDS:
            self._home_fails_since = None  # a hiccup, which says nothing about the other pages
        elif self._home_works_since is None:
            self._home_works_since = now
        else:
            needed = WINDOW_SECONDS if self._has_relapsed else CALM_SECONDS
            if now - max(self._home_works_since, self._failed_at) >= needed:
                self.forget()
            elif now - self._home_works_since >= needed + CALM_SECONDS:  # other pages still fail
                self._home_fails_since = self._home_works_since = None
                self._has_relapsed, self._was_home_spared = False, True
                self.counted = total_of(
                    [one for time, one in self._periods if now - time <= needed]
                )

    def prolong(self, now: float) -> None:
        """Note that what has failed still does, although it wouldn't begin a problem now."""
        self._failed_at = now

    def confirm(self) -> None:
        """Mark the app as failing now, unless visitors have been served since the errors."""
        if not self.failing and self._periods and self._served_since < SERVED_MIN:
            self.failing, self.counted = True, total_of([period for _, period in self._periods])

    def forget(self) -> None:
        self.failing, self.counted, self._home_fails_since = False, ResponseCounts(), None
        self._home_works_since, self._has_relapsed, self._was_home_spared = None, False, False
        self._periods.clear()

    def _end_if_calm(self, now: float, *, route_works: bool | None) -> None:
        """End the problem, unless the successes may all be for pages that never failed."""
        bad = (time for time, period in self._periods if period.has_error_share(SHARE_GOING_ON))
        gap = max((later - earlier for earlier, later in pairwise(bad)), default=0.0)
        if route_works or now - self._failed_at > (gap if route_works is None else WINDOW_SECONDS):
            self.forget()
            self.has_expired = route_works is False

    def _is_proven(self, now: float) -> bool:
        failed, served = self.counted.failed, self.counted.served
        chance = (served / (served + failed) if failed else 0.0) ** self._served_since
        least = SERVED_DESPITE_HOME if self.home_fails and self._home_has_worked else SERVED_MIN
        is_calm = now - self._failed_at >= CALM_SECONDS
        return is_calm and self._served_since >= least and chance < CHANCE_MAX

    def _judge(self) -> None:
        """Look for a start from which the errors have lasted until now."""
        times, periods = zip(*self._periods, strict=True)
        for start, time in enumerate(times):
            if times[-1] - time >= LASTING_SECONDS and _errors_persist(periods[start:]):
                self.failing, self.counted = True, total_of(periods[start:])
                return


def _errors_persist(periods: Sequence[ResponseCounts]) -> bool:
    total = total_of(periods)
    if total.refused > max(total.served, total.failed):
        periods = [period._replace(failed=period.repeated) for period in periods]
        total = total_of(periods)
    bad = sum(period.has_error_share(SHARE_MIN) for period in periods)
    telling = sum(bool(period.served or period.failed) for period in periods)
    least = PERIODS_AMONG_SUCCESSES_MIN if total.served else PERIODS_MIN
    return (
        periods[0].has_error_share(SHARE_MIN)
        and bad >= max(least, PERIODS_SHARE_MIN * telling)
        and total.has_error_share(SHARE_MIN)
    )


def total_of(periods: Sequence[ResponseCounts]) -> ResponseCounts:
    return ResponseCounts(*map(sum, zip(*periods, strict=True)))
