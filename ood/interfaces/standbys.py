"""Standbys of apps in a cluster."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.cluster.standbys import StandbyStatus


class IStandbys(Interface):
    """Lists, adds, switches and removes the second copies of apps' data."""

    def statuses() -> Sequence[StandbyStatus]: ...

    def add(app: str, machine: str) -> Deferred[StandbyStatus]:
        """Give an app that runs on this member a standby; fire when it is in sync."""

    def switch(app: str) -> Deferred[StandbyStatus]:
        """Run an app on its standby, and make this member the standby."""

    def remove(app: str, *, force: bool) -> Deferred[None]:
        """Remove an app's standby.

        :param force: keep this member's copy, even if it may be outdated.
        """
