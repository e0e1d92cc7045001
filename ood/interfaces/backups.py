"""Interfaces of backups and of moves to other servers, for the API."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.model.data.backups import BackupSet, BackupStatus, RestoreOrder, RestorePlan, RestoreResult
from ood.model.data.erasure import Erasure
from ood.model.data.moves import MoveOrder, MoveState, MoveStep
from ood.model.data.snapshots import DataGap
from ood.model.deployment.release import OnStep


class IPieceUploader(Interface):
    """Sends an app's large files and dumps straight to its backup, without a local copy."""

    directory: Path = Attribute("A private directory for the paths to read, and for lists.")
    is_used: bool = Attribute("Whether the saved app is incomplete without pieces.")
    has_paused: bool = Attribute("Set if the app had to be paused for a consistent copy.")

    def store_files(
        targets: Sequence[str], skipped: Sequence[str], report: Path, files: int, size: int
    ) -> Awaitable[None]:
        """Store all that can be read of some directories, except for the paths ``skipped``.

        Paths are relative to :attr:`directory`; ``files`` and ``size`` are estimates.

        :param report: gets restic's JSON lines, which name each file that it has stored.
        """

    def identify_files(digest: str) -> None:
        """Record that all files of the listing with this digest are stored."""

    def reuse_files(digest: str) -> bool:
        """Use an earlier backup's files instead, if it has this digest; return whether one has."""

    def store_dump(path: Path, pipe: int) -> Awaitable[None]:
        """See :data:`~ood.model.data.dumps.DumpSink`."""


class IBackups(Interface):
    """Saves all apps each night and at their intervals, and restores them.

    Each Deferred fails with :class:`~ood.errors.OodError`. Operations continue if a caller is
    cancelled.
    """

    def status() -> BackupStatus:
        """Return the state of the backups."""

    def gaps() -> Deferred[list[DataGap]]:
        """Fire with what the newest backups lack, and what the next one is known to lack."""

    def use(repository: str, key: str) -> Deferred[BackupStatus]:
        """Set the backup repository, and create it if it doesn't exist.

        :param repository: empty for the present one.
        :param key: recovery key of existing backups; may be empty.
        """

    def make(report: OnStep) -> Deferred[BackupStatus]:
        """Create a backup of everything."""

    def check(report: OnStep) -> Deferred[BackupStatus]:
        """Restore the newest backup into a temporary directory, and test it."""

    def saved(repository: str, key: str) -> Deferred[list[BackupSet]]:
        """Fire with all backups, newest first.

        :param repository: empty for this machine's own.
        :param key: their recovery key; empty if this machine has it.
        """

    def has_deleted(app: str) -> bool:
        """Return whether an app of this name was deleted since there are backups."""

    def erase(apps: Sequence[str], report: OnStep) -> Deferred[Erasure]:
        """Erase the backups of a deleted app, which comes first, and of its components."""

    def plan(order: RestoreOrder) -> Deferred[RestorePlan]:
        """Fire with what a restore would do, without changing anything."""

    def restore(
        order: RestoreOrder, report: OnStep, is_followed: Callable[[], bool]
    ) -> Deferred[RestoreResult]:
        """Restore apps, after taking a snapshot of their present data.

        :param is_followed: whether the caller is still there; if not, the outcome is listed among
            the problems and advice.
        """


class IMoves(Interface):
    """One server's side of moving an app to another server; the CLI drives both sides.

    Each Deferred fails with :class:`~ood.errors.OodError`.
    """

    def begin(app: str, order: MoveOrder, report: OnStep) -> Deferred[MoveState]:
        """Begin a move; fires at its end.

        If the Deferred is cancelled before the commit point, the move is undone.
        """

    def take(app: str, step: MoveStep) -> Deferred[MoveState]:
        """Execute the next step of a move, which continues if the caller is cancelled."""
