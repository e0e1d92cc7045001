"""Stand-in for the cluster subsystem on a member whose cluster a recovery has superseded."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread

from ood.api.members import MemberRoutes, MembersRoot
from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.api.service import ApiService
from ood.api.site import ApiSite
from ood.cluster.address.keepalived import Keepalived
from ood.cluster.features.channel import bind_members_port
from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.detached import DetachedMember
from ood.cluster.features.lifecycle.documents import document_after_quorum_loss
from ood.cluster.features.lifecycle.former_cluster import write_former_cluster
from ood.cluster.features.lifecycle.old_members import INVITATION_PATH
from ood.cluster.features.lifecycle.readmission import Readmission
from ood.cluster.features.lifecycle.retirement import passive_trouble
from ood.cluster.features.lifecycle.superseded import PassiveRecord
from ood.cluster.features.standby.patroni import Patroni
from ood.cluster.features.standby_files import read_records
from ood.cluster.membership.recovery_proof import PROOFS_PATH
from ood.common.background import BackgroundService
from ood.common.home import StateDirectory
from ood.common.paths import KEEPALIVED_DIRECTORY
from ood.errors import ConflictError, StoreError
from ood.interfaces import IStore
from ood.model.cluster.members import ClusterStatus, Invitation, MachineStatus
from ood.model.cluster.recovery import readmit_remedy
from ood.model.document import Document


class PassiveError(ConflictError, StoreError):
    """A command was refused because this server's cluster is superseded."""

    code = "cluster_superseded"


class PassiveMember(DetachedMember, BackgroundService):
    """Runs nothing, passes the proof on, and waits for an invitation to the new cluster.

    :param file: the document of this machine.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        file: IStore,
        record: PassiveRecord,
        *,
        restart_service: Callable[[], Deferred[None]],
    ) -> None:
        self._file, self._record = file, record
        self._recovery = recovery = record.cluster.proof.recovery
        me = record.machine.name
        reason = f"this server is passive, because {recovery.machine} has recovered without it"
        BackgroundService.__init__(self)
        DetachedMember.__init__(
            self,
            reactor,
            clock,
            home,
            machine=me,
            document=file.document,
            error=PassiveError(reason, readmit_remedy(me, recovery.machine)),
            restart_service=restart_service,
        )
        self._lock = DeferredLock()
        self._has_joined = False

    def connect(self, deps: FeatureDependencies) -> None:
        self._deps = deps
        deps.withdraw(True)
        deps.controller.machines.refusal = self._error
        deps.controller.machines.check_startable = self._refuse
        trouble = passive_trouble(self.machine_name, self._recovery, self.store.document)
        deps.problems.add("the recovery", lambda: [trouble])
        for service in (self, self._port()):
            service.setServiceParent(deps.service)  # type: ignore[no-untyped-call]

    def _refuse(self, _app: str) -> None:
        raise self._error

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("stopping the cluster's programs", self._stop_programs())

    async def _stop_programs(self) -> None:
        """Stop what has outlived the restart of ood."""
        async with self._lock:
            directory = self._home.path / KEEPALIVED_DIRECTORY
            await Keepalived(self._reactor, self._clock, directory).end()
            await self.close()
            for copy in read_records(self._home.path):
                await Patroni(self._deps, copy.standby, copy.me).process.end()

    def status(self) -> ClusterStatus:
        machines = tuple(
            MachineStatus(**msgspec.structs.asdict(entry.machine), here=name == self.machine_name)
            for name, entry in self._record.cluster.members.items()
        )
        return ClusterStatus(majority=False, machines=machines, successor=self._recovery.machine)

    async def _prepare_to_leave(self) -> Document:
        async with self._lock:
            document, former = document_after_quorum_loss(self.store.document, self._record.machine)
            await deferToThread(write_former_cluster, self._home, former)
        return document

    # -- for the old cluster's members

    def _port(self) -> ApiService:
        api, cluster = self._deps.api, self._record.cluster
        router = Router(
            [
                (Route("GET", PROOFS_PATH), self._proofs),
                (Route("POST", PROOFS_PATH), self._confirm),
                (Route("POST", INVITATION_PATH), self._rejoin),
            ]
        )
        root = MembersRoot(api.root, MemberRoutes(), lambda _: router)
        site, sock = ApiSite(api, self._clock, root=root), bind_members_port(self._record.machine)
        return ApiService(site, sock, self._reactor, self._clock, tls=cluster.tls(cluster.pins))

    async def _proofs(self, _request: WebRequest) -> object:
        return [self._record.cluster.proof]

    async def _confirm(self, _request: WebRequest) -> object:
        return {"passive": True}

    async def _rejoin(self, request: WebRequest) -> object:
        invitation = msgspec.convert(json_body(request), Invitation)
        async with self._lock:
            if not self._has_joined:
                readmission = Readmission(self._deps, self._file, self._record)
                await readmission.join(invitation, self._restart_service)
                self._has_joined = True
        return {}
