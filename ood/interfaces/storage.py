"""The administrator's view of an app's stored data."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.data.snapshots import Snapshot
from ood.model.data.storage import AppStorage


class ISnapshotCommands(Interface):
    """Takes and removes snapshots of an app together with its parts."""

    def take(app: str) -> Deferred[Snapshot]:
        """Take a snapshot that stays until it is removed. What it lacks is in its ``gaps``."""

    def remove(app: str, snapshot: str) -> Deferred[None]:
        """:raises OodError: there is no such snapshot, or it is in use."""


class IStorageReports(Interface):
    def of(app: str) -> Deferred[AppStorage]:
        """Return the latest figures promptly, and measure again if they are out of date."""
