"""Decides how often an app is backed up, from the observed cost of its backups."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

import msgspec

from ood.traffic.histogram import BOUNDS_MS

HOURLY, NIGHTLY = timedelta(hours=1), timedelta(days=1)
TIME_SHARE_MAX = 0.02
"""Share of the time that an app's backups may take by default."""
DELAY_REMEMBERED = timedelta(days=7)
"""Time for which a delay counts: a backup on a quiet night says nothing about the day."""
NOTICEABLE_MS = 100
"""A faster response doesn't count as delayed."""
CHANCE_REQUESTS, CHANCE_FACTOR = 2, 5
"""Slow responses that chance explains: this many, plus this multiple of the usual number."""


class BackupCost(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The observed cost of an app's backups.

    :ivar seconds: duration of the last one; 0 after the first, which has to send everything.
    :ivar delayed: when one last delayed requests or paused the app.
    """

    seconds: float = 0.0
    delayed: datetime | None = None


class Interval(NamedTuple):
    """The time between an app's backups.

    :ivar reason: see :attr:`~ood.model.data.backups.AppBackup.interval_reason`.
    """

    length: timedelta
    reason: str


def choose_interval(setting_ms: int | None, cost: BackupCost | None, now: datetime) -> Interval:
    """Return ``backupInterval`` if it is set, or else an hour if backups are cheap.

    :param cost: None if only an earlier version of ood has backed the app up.
    """
    if setting_ms is not None:
        return Interval(timedelta(milliseconds=setting_ms), "setting")
    if cost is None:
        return Interval(NIGHTLY, "unmeasured")
    if cost.delayed is not None and abs(now - cost.delayed) < DELAY_REMEMBERED:
        return Interval(NIGHTLY, "delays")
    if cost.seconds >= HOURLY.total_seconds() * TIME_SHARE_MAX:
        return Interval(NIGHTLY, "slow")
    return Interval(HOURLY, "default")


def has_delayed_requests(before: Sequence[int], after: Sequence[int]) -> bool:
    """Whether slow responses were much more common during a backup than before it.

    :param before: the histogram of all the app's response times when the backup began.
    :param after: the same when it ended.
    """
    if not any(before):
        return False
    during = [max(new - old, 0) for old, new in zip(before, after, strict=True)]
    scale = sum(during) / sum(before)
    return any(
        sum(during[slower:]) > CHANCE_REQUESTS + CHANCE_FACTOR * scale * sum(before[slower:])
        for slower, bound in enumerate(BOUNDS_MS, 1)
        if bound >= NOTICEABLE_MS
    )
