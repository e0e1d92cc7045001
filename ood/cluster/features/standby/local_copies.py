"""The copies that this member has."""

from __future__ import annotations

from contextvars import Context

import msgspec
from twisted.logger import Logger

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.standby.data_copy import RECORD_FILE, CopyRecord, DataCopy
from ood.cluster.store.standbys import StandbyRecords
from ood.model.cluster.standbys import STANDBYS_DIRECTORY


class LocalCopies:
    """Keeps a :class:`DataCopy` for each standby that this member's disk or the cluster names.

    :ivar commanded: the apps whose standbys a command on this member is adding or removing.
    :ivar is_stopping: set when ood shuts down, after which nothing is started again.
    """

    log = Logger()

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, records: StandbyRecords
    ) -> None:
        self._cluster, self._deps, self._records = cluster, deps, records
        self._copies: dict[str, DataCopy] = {}
        self.commanded: set[str] = set()
        self.is_stopping = False
        for path in (deps.home.path / STANDBYS_DIRECTORY).glob(f"*/{RECORD_FILE}"):
            try:
                self._add(msgspec.json.decode(path.read_bytes(), type=CopyRecord))  # noqa: TID251 - ood's own
            except (OSError, msgspec.MsgspecError) as error:  # the cluster has the same record
                self.log.error("can't read {path}: {error}", path=path, error=error)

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
