"""Applies retention to a repository to which an intruder may have added snapshots.

Whoever has the recovery key can forge all of a snapshot except the time at which the backup server
received it. A snapshot therefore counts only if its date matches that time, and only after a grace
period. One that doesn't count is kept, and displaces no other.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from ood.backups.core.restic_snapshots import RepositoryContents, ResticSnapshot, expired_backups
from ood.backups.core.retention import RetentionPolicy, surplus_backups
from ood.model.data.pruning import PruneResult

UPLOAD_TIME_MAX = timedelta(days=1)
"""Time from the start of a backup, which is its date, to the arrival of its last snapshot."""
CLOCK_SKEW_MAX = timedelta(hours=1)
"""How far a server's clock may be ahead of the backup server's."""


def plan_pruning(
    contents: RepositoryContents,
    arrivals: Mapping[str, datetime],
    policy: RetentionPolicy,
    cutoff: datetime,
) -> PruneResult:
    """Choose the snapshots to remove, for all machines.

    :param contents: without renames applied: forged ones could merge the histories of two apps.
    :param arrivals: when each snapshot was received, by ID.
    :param cutoff: the start of the grace period.
    """
    misdated = {
        found.id
        for found in contents.snapshots
        if not -CLOCK_SKEW_MAX <= arrivals[found.id] - found.time <= UPLOAD_TIME_MAX
    }
    counted = {name for name, time in arrivals.items() if time <= cutoff} - misdated
    by_machine: dict[str, list[ResticSnapshot]] = {}
    for found in contents.snapshots:
        if found.id in counted and found.origin.id:
            by_machine.setdefault(found.origin.id, []).append(found)
    old = {name for own in by_machine.values() for name in _old_backups(own, policy, cutoff)}
    rest = contents._replace(snapshots=[kept for kept in contents.snapshots if kept.id not in old])
    # Pieces go last, so that an interruption leaves no backup without them.
    removed = (*sorted(old), *(name for name in rest.unused_pieces(()) if name in counted))
    total = len(contents.snapshots) + len(contents.pieces)
    return PruneResult(removed=removed, kept=total - len(removed), misdated=tuple(sorted(misdated)))


def _old_backups(
    own: Sequence[ResticSnapshot], policy: RetentionPolicy, now: datetime
) -> list[str]:
    """Return the IDs that a machine would remove itself; its newest settings list its apps."""
    settings = max((found for found in own if not found.app), key=lambda s: s.time, default=None)
    own = _with_last_marked(own)
    expired = expired_backups(own, settings.apps, now) if settings else ()
    return [*expired, *surplus_backups(own, policy, now)]


def _with_last_marked(own: Sequence[ResticSnapshot]) -> list[ResticSnapshot]:
    """Mark an app's last snapshot before another app took its name; its machine can't tag it."""
    later: dict[str, tuple[int, int]] = {}
    marked = []
    for found in sorted(own, key=lambda found: found.time, reverse=True):
        life = (found.generation, sum(rename.old == found.app for rename in found.renames))
        marked.append(found._replace(is_last=found.is_last or later.get(found.app, life) != life))
        later[found.app] = life
    return marked
