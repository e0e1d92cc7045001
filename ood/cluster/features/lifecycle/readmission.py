"""Moves a passive member into the recovered cluster, with all of its data."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Sequence

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.cluster.features.accounts.replica import record_join
from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.documents import readmitted_document
from ood.cluster.features.lifecycle.founder import ClusterFounder
from ood.cluster.features.lifecycle.link import EtcdLink, change_document, read_document
from ood.cluster.features.lifecycle.superseded import PassiveRecord, add_superseded
from ood.cluster.features.standby_files import read_records
from ood.cluster.features.unsynced.keeping import keep_written_files
from ood.interfaces import IStore
from ood.model.cluster.members import Invitation, Machine, NewMember, runs_on
from ood.model.document import Document
from ood.system.accounts import owner_of


class Readmission:
    """Joins without being standalone in between, so after a failure the server is still passive.

    :param file: the document of this machine.
    """

    def __init__(self, deps: FeatureDependencies, file: IStore, record: PassiveRecord) -> None:
        self._deps, self._file, self._record = deps, file, record
        self._local = deps.store.document

    async def join(
        self, invitation: Invitation, restart_service: Callable[[], Deferred[None]]
    ) -> None:
        deps, me = self._deps, self._record.machine
        founder = ClusterFounder(
            deps.reactor,
            deps.clock,
            deps.home,
            self._file,
            facts=deps.facts,
            data=deps.data,
            databases=deps.databases,
            restart_service=restart_service,
        )
        order = NewMember(
            host=invitation.host,
            token=invitation.token,
            name=me.name,
            address=me.address,
            witness=me.witness,
        )
        await founder.enter(order, self._bring_apps, is_listening=True)

    async def _bring_apps(self, link: EtcdLink, me: Machine, members: Sequence[Machine]) -> None:
        others = {member.name for member in members} - {me.name}
        recovery, root = self._record.cluster.proof.recovery, os.geteuid() == 0

        def merge(shared: Document) -> Document:
            return readmitted_document(
                shared, self._local, me, others, recovery, revision=self._record.revision, root=root
            )

        _, shared, _ = await read_document(link.values)
        merged = merge(shared).apps
        moved = [
            name
            for name, app in self._local.apps.items()
            if runs_on(app, me) and not (name in merged and runs_on(merged[name], me))
        ]
        await deferToThread(self._keep_files, merged.keys() & moved)
        record_join(link.directory, self._local, shared)
        await change_document(link.values, merge)
        # After the restart, this document applies until the cluster's has arrived.
        stopped = {name: replace(self._local.apps[name], running=False) for name in moved}
        await self._file.update(lambda own: replace(own, apps={**own.apps, **stopped}))
        await deferToThread(add_superseded, self._deps.home, self._record.cluster)

    def _keep_files(self, names: Collection[str]) -> None:
        """Keep the files of apps that now run elsewhere, unless their standby is going to."""
        home, successor = self._deps.home, self._record.cluster.proof.recovery.machine
        standbys = (copy.standby for copy in read_records(home.path))
        copied = {standby.app for standby in standbys if successor in standby.addresses}
        for name in {*names} - copied:
            if (data := home.apps / name / "data").exists():
                keep_written_files(home.apps / name, owner_of(data.stat()))
