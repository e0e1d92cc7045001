"""Metrics that subsystems provide for ``/metrics``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Metric:
    """A counter or gauge.

    :ivar name: its name in Prometheus, without a counter's ``_total`` suffix.
    :ivar doc: its description.
    :ivar total: whether it only increases.
    """

    name: str
    doc: str
    value: float
    labels: Mapping[str, str]
    total: bool = False


@dataclass(frozen=True)
class Histogram:
    """Durations in buckets.

    :ivar buckets: upper bounds in seconds, with the number of durations between the previous bound
        and this one; the last bound is infinity.
    :ivar total: sum of all durations, in seconds.
    """

    name: str
    doc: str
    buckets: Sequence[tuple[float, int]]
    total: float
    labels: Mapping[str, str]
