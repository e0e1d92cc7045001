"""Finds how many requests an app can handle at once.

As in Envoy's gradient controller, the limit follows the ratio of a target to the response time, and
the target comes from a baseline that is measured at a lower limit. So the limit only stops growing
where more requests make responses slower, which is where the app is fully used.
"""

from __future__ import annotations

import math

LIMIT_MIN = 2
"""One request for the app to work on, and one in transit, from all proxy processes together."""
TARGET_FACTOR, TARGET_SECONDS = 1.6, 0.015
"""The target is this multiple of the baseline plus a margin, so the app never runs out of work."""
BASELINE_SAMPLES_MAX = 32
"""Responses over which the baseline is averaged. Each probe halves the weight of earlier ones."""
OUTLIER_TARGETS = 3
"""A probe's response counts as this many targets at most, so that a stall has little effect."""
ROUND_SAMPLES = 8
"""Fewest responses between two changes of the limit."""
STEP_DOWN, STEP_UP = 0.8, 2.0
"""Bounds of one change. A few slow responses must not leave the app idle."""
SATURATED_RATIO = 1.15
"""The app is fully used once the target is no further than this above its response time."""
STANDARD_ERRORS = 3
"""A slowdown within this many standard errors may be chance, and doesn't stop the limit."""
PROBE_LIMIT_SHARE = 0.45
"""Less than the inverse of ``TARGET_FACTOR``, so that a probe lowers too high a baseline."""
PROBE_TIME_SHARE = 0.125
"""Share of the time spent in probes, each of which costs about a third of the throughput."""
PROBE_PERIOD_SECONDS_MIN, PROBE_PERIOD_TARGETS = 2.0, 16
"""Shortest time between probes, in seconds and as a multiple of the target."""


class AdaptiveLimit:
    """One proxy process's concurrency limit for an app, during one overload.

    :param processes: the number of proxy processes.
    :ivar baseline: the response time at a low limit, in seconds.
    :ivar saturated: whether a higher limit was seen to slow the responses down.
    """

    def __init__(self, processes: int) -> None:
        self._lowest = math.ceil(LIMIT_MIN / processes)
        self._was_probe = False
        self.value = float(self._lowest)
        self.baseline = 0.0
        self.saturated = False
        self._samples = 0
        self._count = self._concurrency = 0
        self._seconds = self._previous = self._spread = 0.0
        self._responses = 0

    @property
    def is_measured(self) -> bool:
        return self._samples > self._lowest

    @property
    def target(self) -> float:
        return TARGET_FACTOR * self.baseline + TARGET_SECONDS

    def places(self, now: float) -> int:
        if self.saturated and self._probe_seconds_left(now) > 0:
            return max(1, round(self.value * PROBE_LIMIT_SHARE))
        return round(self.value)

    def is_probing(self, now: float) -> bool:
        """Whether a request that is sent now measures the baseline."""
        if not self.saturated:
            return self.value <= self._lowest
        return self._probe_seconds_left(now) > self.baseline / 2

    def _probe_seconds_left(self, now: float) -> float:
        """Periods are powers of two on a shared clock, so all proxy processes probe together."""
        shortest = max(PROBE_PERIOD_SECONDS_MIN, PROBE_PERIOD_TARGETS * self.target)
        period = math.ldexp(1, math.ceil(math.log2(shortest)))
        return period * PROBE_TIME_SHARE - now % period

    def record(self, seconds: float, concurrency: int, *, is_probe: bool) -> None:
        """Record a response to a request that was one of ``concurrency`` when it was sent."""
        self._record_spread(seconds)
        is_lowest = self.value <= self._lowest
        if is_probe or (is_lowest and seconds > OUTLIER_TARGETS * self.target):
            sample = seconds if is_lowest else min(seconds, OUTLIER_TARGETS * self.target)
            self._samples = min(self._samples + 1, BASELINE_SAMPLES_MAX)
            self.baseline += (sample - self.baseline) / self._samples
            self._was_probe = True
            if not is_lowest:
                return
        self._count += 1
        self._concurrency += concurrency
        self._seconds += seconds
        enough = max(self.value, ROUND_SAMPLES) if self.saturated else self.value
        if self.is_measured and self._count >= enough and self._seconds > 0:
            self._adjust()

    def _record_spread(self, seconds: float) -> None:
        """Average the relative difference between neighbours, which a trend hardly affects."""
        if self._previous > 0:
            self._responses = min(self._responses + 1, BASELINE_SAMPLES_MAX)
            difference = 2 * abs(seconds - self._previous) / (seconds + self._previous)
            self._spread += (difference - self._spread) / self._responses
        self._previous = seconds

    def _adjust(self) -> None:
        mean = self._seconds / self._count
        if mean < self.baseline / 2:  # it was measured during a stall
            self.baseline = mean
        elif mean < self.baseline and not self.saturated:  # the start of a flood is turbulent
            self.baseline = (self.baseline + mean) / 2
        error = self._spread * math.sqrt(1 / self._samples + 1 / self._count)
        ratio = self.target / mean * max(1, math.exp(STANDARD_ERRORS * error) / TARGET_FACTOR)
        wanted = self._concurrency / self._count * min(ratio, STEP_UP)
        lowest = self.value * (STEP_DOWN if ratio < 1 else 1)
        self.value = max(wanted, lowest, self._lowest)
        if self._was_probe:
            self._samples, self._was_probe = max(self._samples // 2, self._lowest + 1), False
        self.saturated |= ratio < SATURATED_RATIO
        self._count = self._concurrency = 0
        self._seconds = 0.0
