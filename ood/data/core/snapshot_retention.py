"""Decides which copies of a site are kept, and which one undoes an update.

All functions take the copies newest first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile

from ood.model.copies import FAILED, MANUAL, REPLACED, UNSTARTED, UPDATE, KeptCopy

KEPT = {UPDATE: 5, FAILED: 3, UNSTARTED: 2, REPLACED: 10}
"""Newest copies to keep of each kind, so that one kind never pushes out another. For updates, it is
the default of ``snapshotsKept``. A copy of replaced data is the only one of the newest writes.
"""
SERIES_KEPT = 3
"""Number of series of failed migrations whose first copy is kept. What has ended a series, such as
a restore or an undo, may have left the damage in place.
"""
DAYS_KEPT = 3
"""Number of days with replacements whose first copy is kept, however many followed it."""


def _series(copies: Iterable[KeptCopy], copy: KeptCopy) -> list[KeptCopy]:
    """Return the failed updates of the app of ``copy``, until a command has settled all its data.

    One that has changed only a database, or only a part, may have left the damage as it was.
    """
    whole = (one for one in copies if not one.partial and set(copy.apps[:1]) <= set(one.apps))
    automatic = (one for one in whole if one.kind != MANUAL)
    return list(takewhile(lambda one: one.kind in {FAILED, UNSTARTED}, automatic))


def before_failures(copies: Sequence[KeptCopy], copy: KeptCopy) -> KeptCopy:
    """Return the copy from before the first of the failed updates that ``copy`` continues.

    A retry copies what the first attempt has damaged. A copy of only a part can't stand for one of
    its site.
    """
    if copy.kind not in {FAILED, UNSTARTED}:
        return copy
    series = _series(copies[copies.index(copy) + 1 :], copy)
    return next((other for other in reversed(series) if other.kind in {FAILED, copy.kind}), copy)


def fuller_retry(copies: Sequence[KeptCopy], copy: KeptCopy) -> KeptCopy | None:
    """Return the first copy that lacks less than ``copy`` among the failed updates that follow it.

    An attempt that fails because a database is down has no dump of it, and hasn't changed it.
    """
    if copy.kind not in {FAILED, UNSTARTED}:
        return None
    series = _series(reversed(copies[: copies.index(copy)]), copy)
    covering = (other for other in series if set(copy.apps) <= set(other.apps))
    return next((other for other in covering if len(other.gaps) < len(copy.gaps)), None)


def before_last_update(
    copies: Sequence[KeptCopy], is_past: Callable[[KeptCopy], bool] = lambda _: True
) -> KeptCopy | None:
    """Return the copy that a rollback with data returns to by default.

    :param is_past: whether a copy's release is the current one or an earlier one.
    """
    past = [copy for copy in copies if is_past(copy) and not copy.partial and copy.kind != MANUAL]
    found = next((copy for copy in past if copy.kind in {UPDATE, FAILED}), next(iter(past), None))
    return None if found is None else before_failures(copies, found)


def retained(
    copies: Sequence[KeptCopy], *, updates: int = KEPT[UPDATE], disk_is_full: bool = False
) -> set[str]:
    """Return the names of the copies to keep.

    :param updates: the number of successful updates to keep copies of.
    :param disk_is_full: whether to keep only what the last update and each printed undo need.
    """
    kept = [copy for copy in copies if copy.kind == MANUAL or copy.in_progress]
    for kind, count in {**KEPT, UPDATE: updates}.items():
        newest = [copy for copy in copies if copy.kind == kind]
        kept += newest[: 1 if disk_is_full and kind != REPLACED else count]
        kept += [copy for copy in newest[: max(count, KEPT[kind])] if copy.has_losses]
    whole = (copy for copy in copies if not copy.failures and not copy.in_progress)
    kept += [copy for copy in whole if copy.kind == UPDATE][:1]
    kept += [before_failures(copies, copy) for copy in kept]
    firsts = (before_failures(copies, copy).name for copy in copies if copy.kind == FAILED)
    recent = [*dict.fromkeys(firsts)][:SERIES_KEPT]
    kept += [copy for copy in copies if copy.name in recent]
    lacking = kept
    while lacking := [found for copy in lacking if (found := fuller_retry(copies, copy))]:
        kept += lacking
    first_by_day = {copy.time[:10]: copy for copy in copies if copy.kind == REPLACED}
    kept += list(first_by_day.values())[:DAYS_KEPT]
    return {copy.name for copy in kept}
