"""The order in which apps are restored: the first one decides about what several share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from ood.backups.core.restic_snapshots import ResticSnapshot
from ood.model.data.env_references import is_within


class QueuedApp(NamedTuple):
    """An app that is to be restored.

    :ivar directory: its own directory; empty if it has none, or if that is unknown.
    :ivar borrows: whether it has a database by its URL, which may be another app's.
    """

    saved: ResticSnapshot
    directory: str
    is_new: bool
    borrows: bool = False

    def precedes(self, other: QueuedApp) -> bool:
        """Whether this app has to come first, because the directories of both overlap.

        New apps come first, from the inside, so that outer ones leave their directories alone. The
        others follow from the outside, so that snapshots have the inner apps as they are now.
        """
        outer, inner = sorted((self.directory, other.directory), key=len)
        return bool(outer) and is_within(inner, outer) and self._rank < other._rank

    @property
    def _rank(self) -> int:
        return -len(self.directory) if self.is_new else len(self.directory)


def restore_order(apps: Iterable[QueuedApp]) -> list[ResticSnapshot]:
    """Put the newest backups first, so that shared databases and directories get the newest data.

    Within one backup, the owner of a database comes before those that borrow it.
    """
    waiting = sorted(apps, key=lambda app: (app.saved.time, not app.borrows), reverse=True)
    ordered = []
    while waiting:
        first = next(app for app in waiting if not any(other.precedes(app) for other in waiting))
        waiting.remove(first)
        ordered.append(first.saved)
    return ordered
