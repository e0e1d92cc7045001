"""Decides which snapshots of an app are kept, and which one undoes an update.

All functions take the snapshots newest first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile

from ood.model.data.snapshots import FAILED, MANUAL, REPLACED, UNSTARTED, UPDATE, Snapshot

KEPT = {UPDATE: 5, FAILED: 3, UNSTARTED: 2, REPLACED: 10}
"""Newest snapshots to keep of each kind, so that one kind never pushes out another. For updates, it
is the default of ``snapshotsKept``. A snapshot of replaced data is the only one of the newest
writes.
"""
SERIES_KEPT = 3
"""Number of series of failed migrations whose first snapshot is kept. What has ended a series, such
as a restore or an undo, may have left the damage in place.
"""
DAYS_KEPT = 3
"""Number of days with replacements whose first snapshot is kept, however many followed it."""


def _series(snapshots: Iterable[Snapshot], snapshot: Snapshot) -> list[Snapshot]:
    """Return the snapshots of an app's consecutive failed updates, from the list's start.

    A command that has changed only a database, or only a component, may have left the damage as it
    was.
    """
    whole = (
        one for one in snapshots if not one.partial and set(snapshot.apps[:1]) <= set(one.apps)
    )
    automatic = (one for one in whole if one.kind != MANUAL)
    return list(takewhile(lambda one: one.kind in {FAILED, UNSTARTED}, automatic))


def snapshot_before_failures(snapshots: Sequence[Snapshot], snapshot: Snapshot) -> Snapshot:
    """Return the first snapshot in the series of failed updates that ``snapshot`` is in.

    Later snapshots in the series may hold data that the first attempt damaged. A snapshot of just
    one component is never returned for a whole app. Outside such a series, return ``snapshot``.

    :param snapshots: the app's snapshots, newest first.
    """
    if snapshot.kind not in {FAILED, UNSTARTED}:
        return snapshot
    series = _series(snapshots[snapshots.index(snapshot) + 1 :], snapshot)
    return next(
        (other for other in reversed(series) if other.kind in {FAILED, snapshot.kind}), snapshot
    )


def more_complete_snapshot(snapshots: Sequence[Snapshot], snapshot: Snapshot) -> Snapshot | None:
    """Return a later snapshot from the same series of failed updates that lacks less data.

    An attempt that fails because a database is down has no dump of it, and hasn't changed it.

    :param snapshots: the app's snapshots, newest first.
    """
    if snapshot.kind not in {FAILED, UNSTARTED}:
        return None
    series = _series(reversed(snapshots[: snapshots.index(snapshot)]), snapshot)
    covering = (other for other in series if set(snapshot.apps) <= set(other.apps))
    return next((other for other in covering if len(other.gaps) < len(snapshot.gaps)), None)


def default_rollback_snapshot(
    snapshots: Sequence[Snapshot], is_past: Callable[[Snapshot], bool] = lambda _: True
) -> Snapshot | None:
    """Return the snapshot that a rollback with data returns to by default.

    That is usually the one from before the last update, or before the first of several failed ones.
    Manual and database-only snapshots are never chosen.

    :param snapshots: the app's snapshots, newest first.
    :param is_past: whether a snapshot's release is the current one or an earlier one.
    """
    past = [
        snapshot
        for snapshot in snapshots
        if is_past(snapshot) and not snapshot.partial and snapshot.kind != MANUAL
    ]
    found = next(
        (snapshot for snapshot in past if snapshot.kind in {UPDATE, FAILED}), next(iter(past), None)
    )
    return None if found is None else snapshot_before_failures(snapshots, found)


def snapshots_to_keep(
    snapshots: Sequence[Snapshot], *, updates: int = KEPT[UPDATE], disk_is_full: bool = False
) -> set[str]:
    """Return the names of the snapshots to keep.

    Manual snapshots and those in progress are always kept.

    :param snapshots: the app's snapshots, newest first.
    :param updates: the number of successful updates to keep snapshots of.
    :param disk_is_full: whether to keep fewer: mainly the last update's, and those that undo a
        restore.
    """
    kept = [snapshot for snapshot in snapshots if snapshot.kind == MANUAL or snapshot.in_progress]
    for kind, count in {**KEPT, UPDATE: updates}.items():
        newest = [snapshot for snapshot in snapshots if snapshot.kind == kind]
        kept += newest[: 1 if disk_is_full and kind != REPLACED else count]
        kept += [snapshot for snapshot in newest[: max(count, KEPT[kind])] if snapshot.has_losses]
    whole = (
        snapshot for snapshot in snapshots if not snapshot.failures and not snapshot.in_progress
    )
    kept += [snapshot for snapshot in whole if snapshot.kind == UPDATE][:1]
    kept += [snapshot_before_failures(snapshots, snapshot) for snapshot in kept]
    firsts = (
        snapshot_before_failures(snapshots, snapshot).name
        for snapshot in snapshots
        if snapshot.kind == FAILED
    )
    recent = [*dict.fromkeys(firsts)][:SERIES_KEPT]
    kept += [snapshot for snapshot in snapshots if snapshot.name in recent]
    lacking = kept
    while lacking := [
        found for snapshot in lacking if (found := more_complete_snapshot(snapshots, snapshot))
    ]:
        kept += lacking
    first_by_day = {
        snapshot.time[:10]: snapshot for snapshot in snapshots if snapshot.kind == REPLACED
    }
    kept += list(first_by_day.values())[:DAYS_KEPT]
    return {snapshot.name for snapshot in kept}
