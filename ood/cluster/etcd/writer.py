"""Changes that take effect exactly once, even if an answer is lost.

Each change also sets the writer's own key to a random token, on condition that the key is
unchanged since the previous change. A change that is resent, or arrives long after it was
abandoned, is therefore a no-op, and the key shows whether a change took effect.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import FULL, EtcdRefusedError, NoAnswerError
from ood.errors import Remedy, StoreError, UnavailableError

CHANGE_SECONDS = 5.0
"""Time to wait for a quorum: a new leader is usually elected within two seconds."""
PAUSE_SECONDS = 0.2
"""Pause after a failed attempt."""
QUORUM_HINT = Remedy("see which servers are unreachable", "ood cluster status")


class NoQuorumError(UnavailableError, StoreError):
    """Too few machines of the cluster answer."""

    code = "no_majority"


@dataclass(frozen=True)
class WriteResult:
    """The result of a conditional write to etcd.

    :ivar revision: the revision of the change; None if its conditions didn't hold.
    :ivar found: the values that were read because the conditions didn't hold.
    """

    revision: int | None
    found: dict[bytes, m.KeyValue] = field(default_factory=dict)


class ExactlyOnceWriter:
    """Runs etcd transactions one at a time, retrying without ever applying one twice.

    :param key: its own key; no other writer may use it at the same time.
    """

    def __init__(self, client: EtcdClient, clock: IReactorTime, key: bytes) -> None:
        self._client = client
        self._clock = clock
        self._key = key
        self._revision = 0
        self._lock = DeferredLock()

    async def change(
        self,
        conditions: Collection[dict[str, Any]],
        operations: Collection[dict[str, Any]],
        otherwise: Collection[dict[str, Any]] = (),
        end: float | None = None,
    ) -> WriteResult:
        """Do all ``operations`` if all ``conditions`` hold; if not, read ``otherwise``.

        :param end: deadline on the monotonic clock; by default :data:`CHANGE_SECONDS` from now.
        :raises NoQuorumError: it wasn't done in time; the message says if it may still take
            effect.
        :raises StoreError: etcd refuses it: it is too large, or etcd's disk is full.
        """
        end = self._clock.seconds() + CHANGE_SECONDS if end is None else end
        try:
            async with self._lock:
                return await self._change(conditions, operations, otherwise, end)
        except EtcdRefusedError as error:
            hint = "check etcd's disk space and quota" if error.grpc_code == FULL else ""
            raise StoreError(error.message, hint) from None

    async def _change(
        self,
        conditions: Collection[dict[str, Any]],
        operations: Collection[dict[str, Any]],
        otherwise: Collection[dict[str, Any]],
        end: float,
    ) -> WriteResult:
        token = secrets.token_bytes(16)
        uncertain = False
        while True:
            try:
                reply = await self._client.txn(
                    [*conditions, m.revision_equals(self._key, self._revision)],
                    [*operations, m.put(self._key, token)],
                    [*otherwise, m.get(self._key)],
                )
            except (NoAnswerError, UnavailableError) as error:
                uncertain = uncertain or isinstance(error, NoAnswerError)
                if self._clock.seconds() >= end:
                    raise no_quorum_error(error.message, uncertain=uncertain) from None
                await deferLater(self._clock, PAUSE_SECONDS)
                continue
            if reply.succeeded:
                self._revision = reply.header.revision
                return WriteResult(self._revision)
            found = reply.found()
            marker = found.pop(self._key, None)
            known, self._revision = self._revision, marker.mod_revision if marker else 0
            if marker and marker.value == token:  # an earlier attempt whose response was lost
                return WriteResult(self._revision)
            if known == self._revision:
                return WriteResult(None, found)


def no_quorum_error(reason: str, *, uncertain: bool = False) -> NoQuorumError:
    """Return the error for a change without a quorum.

    :param uncertain: whether it may still take effect.
    """
    outcome = (
        "the change may still take effect when quorum returns" if uncertain else "nothing changed"
    )
    return NoQuorumError(f"the cluster has no quorum, so {outcome}: {reason}", QUORUM_HINT)
