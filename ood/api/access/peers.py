"""The other servers on which this server's users and tokens are valid."""

from __future__ import annotations

from typing import Protocol


class AccountPeers(Protocol):
    """Shares accounts with a cluster. Without a quorum, changes apply here and are sent later."""

    async def sync(self) -> None:
        """Send this server's changes, and apply the others'."""

    def sync_soon(self) -> None:
        """Do the same in the background."""

    async def claim(self, code: str) -> bool:
        """Use up a one-time code; return False if another server has just accepted it."""


class NoPeers:
    """The :class:`AccountPeers` of a standalone server."""

    async def sync(self) -> None:
        pass

    def sync_soon(self) -> None:
        pass

    async def claim(self, code: str) -> bool:  # noqa: ARG002
        return True
