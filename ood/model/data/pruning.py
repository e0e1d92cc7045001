"""The request and result of ``ood backup prune``."""

from __future__ import annotations

import msgspec


class PruneOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A request to remove old backups from a repository on this machine's disk.

    :ivar key: text that contains the recovery key.
    :ivar grace_days: how long a new snapshot is neither removed nor counted.
    :ivar search_path: where to find restic.
    """

    directory: str
    key: str
    daily: int
    weekly: int
    monthly: int
    grace_days: int
    dry_run: bool
    search_path: str

    def __repr__(self) -> str:
        return f"<prune {self.directory}>"


class PruneResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of pruning, in restic snapshots.

    :ivar removed: their IDs.
    :ivar kept: the number of ood's other snapshots.
    :ivar misdated: the IDs of those that didn't arrive at the time they claim.
    """

    removed: tuple[str, ...]
    kept: int
    misdated: tuple[str, ...]
