"""The interface of the data that follows PostgreSQL's leader: files and Redis."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies


@dataclass(frozen=True, kw_only=True)
class ReplicaContext:
    """One member's view of an app with a standby.

    :ivar id: identifies the standby on both members.
    :ivar peer: the other member.
    :ivar directory: for state that only root reads; it is deleted with the standby.
    :ivar leads: whether this member holds the leader key at this instant, and has taken over.
    :ivar follows: whether the peer holds the leader key, as far as this member knows.
    """

    cluster: ClusterContext
    deps: FeatureDependencies
    app: str
    id: str
    peer: str
    directory: Path
    leads: Callable[[], bool]
    follows: Callable[[], bool]


class Replica(Protocol):
    """One member's copy of one kind of data.

    A new object neither sends nor accepts data. Changes of role never overlap, may be repeated,
    and are retried after an ``OodError`` or ``OSError``.
    """

    async def lead(self) -> None:
        """Stop accepting data, and make this copy the app's, without waiting for the peer.

        The app starts afterwards, unless it has kept running through an upgrade of ood.
        """

    async def follow(self) -> None:
        """Begin to follow the peer, and keep what it never got. The app has stopped here."""

    async def flush(self) -> None:
        """On the leader, return once the peer has everything that was written before the call.

        :raises OodError: it can't be brought up to date.
        """

    def lag(self) -> str:
        """On the leader, return why the peer's copy isn't in sync; empty if it is."""

    async def close(self) -> None:
        """End all background work, because ood stops or the standby is being removed."""

    async def keep_unsynced(self) -> None:
        """After :meth:`close`, keep what the peer never got, because its copy was chosen."""

    async def dissolve(self, *, keep: bool) -> None:
        """After :meth:`close`, undo the replication for good.

        :param keep: whether this copy stays, as ordinary data; otherwise it is redundant.
        """
