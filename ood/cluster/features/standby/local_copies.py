"""The copies that this member has."""

from __future__ import annotations

from contextvars import Context

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.standby.data_copy import DataCopy
from ood.cluster.features.standby_files import CopyRecord, read_records
from ood.cluster.store.standbys import StandbyRecords


class LocalCopies:
    """Keeps a :class:`DataCopy` for each standby that this member's disk or the cluster names.

    :ivar commanded: the apps whose standbys a command on this member is adding or removing.
    :ivar is_stopping: set when ood shuts down, after which nothing is started again.
    """

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, records: StandbyRecords
    ) -> None:
        self._cluster, self._deps, self._records = cluster, deps, records
        self._copies: dict[str, DataCopy] = {}
        self.commanded: set[str] = set()
        self.is_stopping = False
        for record in read_records(deps.home.path):
            self._add(record)

    def _add(self, record: CopyRecord) -> None:
        app = record.standby.app
        self._copies[app] = DataCopy(
            self._cluster, self._deps, self._records, record, lambda: app in self.commanded
        )

    @property
    def by_app(self) -> dict[str, DataCopy]:
        return {app: copy for app, copy in self._copies.items() if not copy.is_removed}

    def holds(self, app: str) -> bool:
        """Whether an app must not run here now."""
        copy = self.by_app.get(app)
        return self._deps.databases.has_standby(app) if copy is None else not copy.may_run

    def converge(self) -> None:
        if self.is_stopping:
            return
        me = self._cluster.members.me
        for app, standby in self._records.by_app.items():
            if me in standby.addresses and app not in self.by_app:
                self._add(CopyRecord(me, standby))
        for copy in self.by_app.values():
            Context().run(copy.wake)  # it outlives a command and its locks

    async def leave(self) -> None:
        for copy in self._copies.values():
            await copy.leave()
