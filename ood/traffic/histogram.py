"""Histograms of request durations, with fixed buckets."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

BOUNDS_MS: Sequence[float] = (0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000)
"""Upper bounds of the buckets in milliseconds; one more bucket counts longer durations.

The preload module has the same bounds (``stats.cjs``), because only counts are transferred.
"""
BUCKETS = len(BOUNDS_MS) + 1


def merge(histograms: Iterable[Sequence[int]]) -> list[int]:
    """Add up latency histograms, bucket by bucket."""
    total = [0] * BUCKETS
    for histogram in histograms:
        for index, count in enumerate(histogram):
            total[index] += count
    return total


def quantile(counts: Sequence[int], share: float) -> float | None:
    """Return a quantile of a latency histogram in milliseconds, or None without requests.

    Durations are assumed to be distributed evenly within a bucket; the result for the last bucket
    is its lower bound.
    """
    rank = share * sum(counts)
    if not rank:
        return None
    seen = 0
    lower = 0.0
    for count, upper in zip(counts, BOUNDS_MS, strict=False):
        if seen + count >= rank:
            return lower + (upper - lower) * (rank - seen) / count
        seen += count
        lower = upper
    return lower
