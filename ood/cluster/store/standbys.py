"""What every member knows about the cluster's standbys.

============================  =================================================================
``standbys/apps/APP``         the :class:`~ood.model.cluster.standbys.Standby`
``standbys/lags/ID``          the leader's report on files and Redis
``standbys/removals/ID``      which copy was kept, for a member that returns at any later time
``patroni/ID/``               Patroni's own keys; beside the shared values, and not encrypted
============================  =================================================================
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime

import msgspec

from ood.cluster.etcd.messages import KeyValue
from ood.cluster.store.values import EncryptedValues
from ood.interfaces import IMembers, IStore
from ood.model.cluster.standbys import Standby, StandbyStatus
from ood.model.deployment.unfinished import UnfinishedDeployment

STANDBYS = "standbys/"
APPS, LAGS, REMOVALS = (f"{STANDBYS}{kind}/" for kind in ("apps", "lags", "removals"))
PATRONI = "patroni/"
FORGOTTEN = "the cluster was recreated, and no longer knows which copy is newer"


class LagReport(msgspec.Struct, frozen=True):
    """The leader's report: why files or Redis aren't in sync, and what its successor must know.

    :ivar term: the revision of the reporter's leader key.
    :ivar machine: the reporter; empty if its version reports none of the following.
    :ivar gap: a requirement that is no longer met.
    :ivar omitted: why the other member lacks a part of the data altogether; empty if it doesn't.
    :ivar off_site: the time up to which the app's data is in an off-site backup.
    """

    term: int
    reason: str
    machine: str = ""
    gap: str = ""
    deployment: UnfinishedDeployment | None = None
    off_site: datetime | None = None
    omitted: str = ""

    def bars(self, member: str) -> bool:
        """Whether a member must not take over, because it would serve without some of the data."""
        return bool(self.omitted) and member != self.machine


class _SyncKey(msgspec.Struct):
    """Patroni's record of the members that have every commit."""

    sync_standby: str | None = None


class StandbyRecords:
    """The standbys and their state, as of this member's last contact with etcd.

    :ivar known: whether there was such a contact.
    :ivar holds: whether an app must not run here now, because the other copy may be live.
    """

    def __init__(self, values: EncryptedValues, members: IMembers, store: IStore) -> None:
        self.values, self._members, self._store = values, members, store
        self.by_app: dict[str, Standby] = {}
        self.lags: dict[str, LagReport] = {}
        self.known = False
        self.holds: Callable[[str], bool] = lambda _: False

    def apply(self, changes: Mapping[str, bytes | None]) -> None:
        self.known = True
        for key, value in changes.items():
            name = key.rpartition("/")[2]
            if value is None:
                (self.by_app if key.startswith(APPS) else self.lags).pop(name, None)
            elif key.startswith(APPS):
                self.by_app[name] = msgspec.json.decode(value, type=Standby)  # noqa: TID251 - ood's own
            elif key.startswith(LAGS):
                self.lags[name] = msgspec.json.decode(value, type=LagReport)  # noqa: TID251 - ood's own

    def prefix(self, standby: Standby) -> bytes:
        """Return the prefix of Patroni's keys in etcd."""
        return self.values.key(f"{PATRONI}{standby.id}/")

    def patroni_key(self, standby: Standby, name: str) -> KeyValue:
        """Return one of Patroni's keys; an absent one has an empty value and revision 0."""
        key = self.prefix(standby) + name.encode()
        return self.values.mirror.values.get(key) or KeyValue(key)

    def leader(self, standby: Standby) -> str:
        """Return the holder of the leader key; empty if there is none."""
        name = self.patroni_key(standby, "leader").value.decode(errors="replace")
        return name if name in standby.addresses else ""

    def synchronous(self, standby: Standby) -> str:
        """Return the member that confirms each of the leader's commits; empty if none does."""
        with suppress(msgspec.MsgspecError):
            value = self.patroni_key(standby, "sync").value
            return msgspec.json.decode(value, type=_SyncKey).sync_standby or ""  # noqa: TID251 - the gateway bounds it
        return ""

    def is_forgotten(self, standby: Standby) -> bool:
        """Whether etcd has lost the keys that keep Patroni from promoting a stale copy."""
        shared = self.by_app.get(standby.app)
        if shared is None or (shared.id, shared.etcd) != (standby.id, self.values.mirror.cluster):
            return True
        return not (shared.pinned or self.patroni_key(standby, "sync").value)

    def may_lead(self, standby: Standby, member: str, report: LagReport | None) -> bool:
        """Whether a member may hold the leader key, given the latest record and report."""
        if self.is_forgotten(standby):
            return False
        if standby.pinned:
            return standby.pinned == member
        return report is None or not report.bars(member) or self.leader(standby) == member

    def status(self, app: str) -> StandbyStatus | None:
        """Return the state of an app's standby; None if it has none."""
        return self.describe(self.by_app[app]) if app in self.by_app else None

    def describe(self, standby: Standby) -> StandbyStatus:
        app, holder = self._store.document.apps.get(standby.app), self.leader(standby)
        machines = app.machines if app else ()
        leader = holder or min(standby.addresses, key=lambda name: name not in machines)
        other = standby.other(leader)
        reason = self._reason(standby, leader, other)
        answering = self._members.answering
        report = self.lags.get(standby.id, LagReport(0, ""))
        can_take_over = self.synchronous(standby) == other and not report.bars(other)
        is_stranded = leader not in answering and not can_take_over
        return StandbyStatus(
            app=standby.app,
            leader=leader,
            standby=other,
            in_sync=not reason,
            reason=reason,
            gap=report.gap,
            needs_choice=bool(answering) and (is_stranded or self.is_forgotten(standby)),
        )

    def _reason(self, standby: Standby, leader: str, other: str) -> str:
        answering, report = self._members.answering, self.lags.get(standby.id, LagReport(0, ""))
        term = self.patroni_key(standby, "leader").mod_revision
        faults = (
            (not answering, f"{self._members.me} has no quorum"),
            (self.is_forgotten(standby), FORGOTTEN),
            (leader not in answering, f"{leader} doesn't respond"),
            (other not in answering, f"{other} doesn't respond"),
            (standby.pinned, "it is being added or removed"),
            (not term, "PostgreSQL has no leader"),
            (report.term != term, f"{leader} is taking over"),
            (self.synchronous(standby) != other, f"PostgreSQL on {other} hasn't caught up"),
            (report.omitted, report.omitted),
        )
        return next((reason for is_so, reason in faults if is_so), report.reason)
