"""Changes to a standby's keys. Each holds only if the leader hasn't changed meanwhile."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.cluster.etcd import messages as m
from ood.cluster.store.replicated import SHARED
from ood.cluster.store.standbys import APPS, LAGS, REMOVALS, StandbyRecords
from ood.errors import ConflictError, Remedy
from ood.model.cluster.standbys import Standby

NOBODY = "(nobody)"
"""Not a valid name of a member."""


class Removal(msgspec.Struct, frozen=True):
    """The decision that ends a standby.

    :ivar keeper: the member whose copy the app keeps.
    :ivar forced: whether the other copy may be newer, and so must not be deleted.
    """

    keeper: str
    forced: bool = False


async def publish(records: StandbyRecords, standby: Standby, me: str) -> None:
    """Store a standby's record."""
    await _write(records, standby, me, {APPS + standby.app: standby})


async def publish_removal(records: StandbyRecords, standby: Standby, removal: Removal) -> None:
    """Replace a standby's record by its removal, which both members then carry out."""
    changes = {APPS + standby.app: None, LAGS + standby.id: None, REMOVALS + standby.id: removal}
    await _write(records, standby, removal.keeper, changes)


async def release_commits(records: StandbyRecords, standby: Standby, me: str) -> None:
    """Make Patroni choose the synchronous standby again, unless it has recorded one.

    Patroni 3.0 only updates PostgreSQL's setting when its choice differs from its record. If a
    standby fails between the two, commits would wait until it returns.
    """
    leader, sync = records.patroni_key(standby, "leader"), records.patroni_key(standby, "sync")
    if records.leader(standby) == me and not records.synchronous(standby):
        unchanged = [m.revision_equals(one.key, one.mod_revision) for one in (leader, sync)]
        record = msgspec.json.encode({"leader": me, "sync_standby": NOBODY})
        await records.values.client.txn(unchanged, [m.put(sync.key, record)])


async def _write(
    records: StandbyRecords, standby: Standby, me: str, changes: Mapping[str, object]
) -> None:
    values, leader = records.values, records.patroni_key(standby, "leader")
    steps = [
        m.delete(values.key(name))
        if value is None
        else m.put(values.key(name), values.encrypt(name, msgspec.json.encode(value)))
        for name, value in ((SHARED + key, value) for key, value in changes.items())
    ]
    if records.leader(standby) in {"", me}:
        reply = await values.client.txn([m.revision_equals(leader.key, leader.mod_revision)], steps)
        if reply.succeeded:
            await values.mirror.wait_for_revision(reply.header.revision)
            return
    raise ConflictError(
        f"{standby.other(me)} has the live data of {standby.app}", Remedy("see", "ood standby")
    )
