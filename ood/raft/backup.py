"""Starts a new cluster from the state of an old one: from a backup, or from one member's disk.

The old cluster's files are not changed. Its members are refused by the new cluster, by name or by
incarnation.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any
from uuid import uuid4

from ood.raft.adapters import adapt_persistence
from ood.raft.core.machine import SessionMachine, StateMachine
from ood.raft.core.start import first_state, origin_of
from ood.raft.core.types import Identity
from ood.raft.errors import RaftError
from ood.raft.machine import AddressedMachine, first_image


async def restore(
    persistence: Any, backup: bytes, *, id: str, cluster: str, members: Iterable[str] = ()
) -> None:
    """Write a backup into the empty store of a new cluster's first member, and close the store.

    Start the member as usual afterwards; it leads at once if it is alone, and others may join.
    Where several members start together, each gets the same backup and the same ``members``.

    :param persistence: the same argument as for :class:`~ood.raft.Node`.
    :param backup: a result of :meth:`~ood.raft.Node.backup` or :func:`salvage`.
    :param members: ids of all first members; this one is always included.
    """
    store = adapt_persistence(persistence)
    try:
        if (await store.load_state()).identity is not None:
            raise RaftError("this store holds a member's log already", "use an empty directory")
        stored = first_state(first_image(backup), frozenset({id, *members}))
        assert stored.snapshot is not None
        origin = origin_of({id, *members}, backup)
        await store.save_meta(Identity(cluster, id, uuid4().hex, origin), stored.hard_state)
        await store.snapshot(stored.snapshot, True)
    finally:
        await store.close()


async def salvage(persistence: Any, machine: StateMachine) -> bytes:
    """Return the state in one member's store as a backup, and close the store.

    Use this when a cluster has lost its majority permanently. The backup lacks entries that only
    lost members had, and includes commands at the end of the log that may never have been
    acknowledged. If several members survive, salvage the one with the highest ``last_index``.

    :param machine: an empty state machine, which also receives the state.
    """
    store = adapt_persistence(persistence)
    try:
        stored = (await store.load_state()).stored
    finally:
        await store.close()
    sessions = SessionMachine(AddressedMachine(machine))
    if stored.snapshot is not None:
        sessions.restore(stored.snapshot.data)
    for entry in stored.entries:
        if entry.index > sessions.index:
            sessions.apply(entry)
    return machine.snapshot()
