"""Predicts when a disk will be full.

Only steady growth counts: uploads, dumps and installations fill a disk in steps, and then stop.
The further away the end is, the longer the growth must have lasted.
"""

from __future__ import annotations

from collections import deque
from itertools import pairwise

STEPS_SECONDS = (10.0, 40.0, 150.0, 600.0, 2700.0)
"""Intervals between the samples of each scale. The scales span 80 s to 6 hours."""
HORIZONS_SECONDS = (120.0, 600.0, 3600.0, 4 * 3600.0, 86_400.0)
"""How far each scale predicts: a few times its span, as a copy of some minutes says little."""
SAMPLES = 9
"""Samples of a scale: four quarters of two intervals each."""
EARLY_SHARE = 0.9
"""A sample may come this early, as timers aren't exact."""
STEADY_SHARE = 0.25
"""The slowest quarter of steady growth has at least this share of the fastest one's rate."""
MARGIN = 2.0
"""A forecast is withdrawn when the end has moved away by this factor."""

_Sample = tuple[float, float]


class GrowthForecast:
    """Predicts when a disk will run out of bytes or inodes, from steady growth in use.

    :param predicted: whether an earlier run of ood has predicted its end.
    """

    def __init__(self, *, predicted: bool = False) -> None:
        self._now: _Sample = (0.0, 0.0)
        self._samples = [deque([self._now], SAMPLES) for _ in STEPS_SECONDS]
        self._scale = len(STEPS_SECONDS) - 1 if predicted else None

    @property
    def is_undecided(self) -> bool:
        """Whether it is too early to confirm or withdraw an earlier run's forecast."""
        return self._scale is not None and len(self._samples[0]) < SAMPLES

    def add(self, seconds: float, grown: float) -> None:
        self._now = (self._now[0] + seconds, self._now[1] + grown)
        for step, samples in zip(STEPS_SECONDS, self._samples, strict=True):
            if self._now[0] - samples[-1][0] >= step * EARLY_SHARE:
                samples.append(self._now)

    def predict(self, free: float) -> float | None:
        """Return the seconds until ``free`` is used up; None if that isn't in sight."""
        if self.is_undecided:
            return None
        for scale, horizon in enumerate(HORIZONS_SECONDS):
            samples = self._samples[scale]
            rate = _rate(samples[0], self._now)
            goes_on = scale == self._scale and free < rate * horizon * MARGIN
            sampled = min(rate, _rate(samples[0], samples[-1]))  # a step may have come since
            if goes_on or (free < sampled * horizon and _is_steady(samples)):
                self._scale = scale
                return free / rate
        self._scale = None
        return None


def _rate(first: _Sample, last: _Sample) -> float:
    return (last[1] - first[1]) / (last[0] - first[0]) if last[0] > first[0] else 0.0


def _is_steady(samples: deque[_Sample]) -> bool:
    rates = [_rate(*quarter) for quarter in pairwise(list(samples)[::2])]
    return len(samples) == SAMPLES and min(rates) > STEADY_SHARE * max(rates) > 0
