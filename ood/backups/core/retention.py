"""Decides which backups to keep, from nothing but the repository's list of them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from itertools import groupby, islice, pairwise
from typing import NamedTuple

from ood.backups.core.restic_snapshots import ResticSnapshot, newest_complete_backup

ALL_WITHIN = timedelta(days=1)
"""Keep all backups from the last day, such as one made before a risky change."""


class RetentionPolicy(NamedTuple):
    """The numbers of days, weeks and months whose last full backup is kept, in UTC."""

    daily: int
    weekly: int
    monthly: int


def surplus_backups(
    own: Sequence[ResticSnapshot], policy: RetentionPolicy, now: datetime
) -> list[str]:
    """Return the IDs of the snapshots that retention doesn't keep.

    An app that isn't being saved loses no full backup: only periods that have one count.

    :param own: one machine's snapshots.
    """
    by_app: dict[str, list[ResticSnapshot]] = {}
    for found in sorted(own, key=lambda found: found.time, reverse=True):
        if found.time <= now:  # one from the future neither goes nor displaces others
            by_app.setdefault(found.app, []).append(found)
    surplus: list[str] = []
    for snapshots in by_app.values():
        lives = _lives(snapshots)
        kept = {found.id for life in lives for found in _kept(life, policy, now)}
        surplus += (found.id for found in snapshots if found.id not in kept)
    return surplus


def _lives(newest_first: Sequence[ResticSnapshot]) -> list[list[ResticSnapshot]]:
    """Split a name's snapshots where an app was deleted, so that its successor displaces none."""
    lives = [[newest_first[0]]]
    for later, found in pairwise(newest_first):
        if found.is_last and not later.is_partial:  # else it has only lost its directory
            lives.append([])
        lives[-1].append(found)
    return lives


def superseded_extras(own: Sequence[ResticSnapshot]) -> list[str]:
    """Return the IDs of the extra backups that a full repository can do without."""
    newest = {app: newest_complete_backup(own, app) for app in {found.app for found in own}}
    return [
        found.id
        for found in own
        if found.is_extra and not found.is_last and found.time < (newest[found.app] or found).time
    ]


def _kept(
    newest_first: Sequence[ResticSnapshot], policy: RetentionPolicy, now: datetime
) -> Iterator[ResticSnapshot]:
    """Yield the snapshots of one app to keep."""
    yield newest_first[0]
    yield from islice((found for found in newest_first if not found.is_partial), 1)
    yield from (found for found in newest_first if found.is_last or now - found.time < ALL_WITHIN)
    full = [found for found in newest_first if not found.is_extra]
    yield from (found for found in full if full[0].time - found.time < ALL_WITHIN)
    yield from islice(_last_of_each(full, "%Y-%m-%d"), policy.daily)
    yield from islice(_last_of_each(full, "%G-%V"), policy.weekly)
    yield from islice(_last_of_each(full, "%Y-%m"), policy.monthly)


def _last_of_each(newest_first: Sequence[ResticSnapshot], period: str) -> Iterator[ResticSnapshot]:
    groups = groupby(newest_first, key=lambda found: found.time.strftime(period))
    return (next(group) for _, group in groups)
