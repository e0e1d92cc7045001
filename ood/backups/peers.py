"""The other members of a cluster, as backups see them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from ood.backups.core.restic_snapshots import ResticSnapshot


class BackupPeers(Protocol):
    """The members with which this server shares its backup repository."""

    async def share(self, repository: str) -> Mapping[str, str]:
        """Make the members use this server's new repository; return why some don't, by name."""

    def is_interchangeable(self, snapshot: ResticSnapshot) -> bool:
        """Whether a member has made a backup, and it may stand in for one of this server."""
