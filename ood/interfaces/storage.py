"""The administrator's view of an app's stored data."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.data.snapshots import Snapshot
from ood.model.data.storage import AppStorage, LastBackup


class ISnapshotCommands(Interface):
    """Takes and removes snapshots of an app together with its components."""

    def take(app: str) -> Deferred[Snapshot]:
        """Take a snapshot that stays until it is removed. What it lacks is in its ``gaps``."""

    def remove(app: str, snapshot: str) -> Deferred[None]:
        """Remove a snapshot of an app and its components.

        :raises OodError: there is no such snapshot, or it is in use.
        """


class IStorageReports(Interface):
    """Reports each app's disk usage."""

    def of(app: str) -> Deferred[AppStorage]:
        """Return the latest figures promptly, and measure again if they are out of date."""

    def last_backup(app: str) -> LastBackup:
        """Return the state of an app's backups, in a form that its viewers may see."""
