"""Operations for clusters and their floating IPs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, NoReturn

from twisted.internet.defer import Deferred

from ood.api.operation import ActionTemplate, OperationGroup, Role, RunsOn, operation
from ood.api.requests import FLAG, QueryParameter, json_body, parse_struct, read_query
from ood.api.responses import WebRequest
from ood.errors import ConflictError, Fault, InvalidError, NotFoundError, Remedy, UnavailableError
from ood.interfaces import IClusterAdmin, IClusterFounder, IFloatingAddresses
from ood.model.cluster.members import (
    ClusterBackup,
    ClusterStatus,
    JoiningMachine,
    NewCluster,
    NewMember,
)
from ood.model.cluster.recovery import MergedFiles, RecoveryPlan
from ood.model.cluster.risks import LossRiskList

FORCE_QUERY = (
    QueryParameter(
        "force",
        FLAG,
        "Leave even without quorum; the other members then still count this server.",
        False,
    ),
)


def _no_founder() -> IClusterFounder:
    raise UnavailableError("this service can't create clusters")


@dataclass(frozen=True)
class ClusterAccess:
    """The objects through which the API manages this server's cluster, or creates or joins one.

    :ivar admin: the cluster of this machine, if any.
    :ivar founder: returns the object that creates or joins one; its import is expensive.
    """

    admin: IClusterAdmin | None = None
    founder: Callable[[], IClusterFounder] = _no_founder


async def _as_known(status: ClusterStatus) -> ClusterStatus:
    return status


class ClusterHandlers(OperationGroup):
    """API handlers that create, join, leave, inspect and back up a cluster.

    :ivar refreshed: queries the other machines; returns the current state of the cluster.
    """

    def __init__(self, access: ClusterAccess) -> None:
        super().__init__()
        self._access = access
        self.refreshed: Callable[[ClusterStatus], Awaitable[ClusterStatus]] = _as_known
        self.risks: Callable[[], Awaitable[LossRiskList]] | None = None
        self.recovery: Callable[[], RecoveryPlan] = RecoveryPlan
        self.readmit: Callable[[str], Coroutine[Any, Any, None]] = self._refuse
        self.merge: Callable[[str], Coroutine[Any, Any, MergedFiles]] = self._refuse
        self._changing = False

    def _refuse(self, _name: str) -> NoReturn:
        successor = self._admin.status().successor or "an active member"
        raise ConflictError("this server is passive", f"repeat the command on {successor}")

    @property
    def _admin(self) -> IClusterAdmin:
        if self._access.admin is None:
            raise NotFoundError(
                "this server is not in a cluster",
                (
                    Remedy("to create one", "ood cluster create"),
                    Remedy("to join one", "ood cluster join HOST --token TOKEN"),
                ),
            )
        return self._access.admin

    @property
    def _founder(self) -> IClusterFounder:
        if self._access.admin is not None:
            raise ConflictError(
                "this server is already in a cluster",
                Remedy("to leave it first", "ood cluster leave"),
            )
        return self._access.founder()

    @operation("GET /cluster", "ClusterStatus", role=Role.VIEWER, errors=(404,), place=RunsOn.ALL)
    async def get_cluster(self, _request: WebRequest) -> object:
        """The members of this server's cluster."""
        return await self.refreshed(self._admin.status())

    @operation("GET /cluster/risks", "LossRiskList", place=RunsOn.ALL)
    async def list_loss_risks(self, _request: WebRequest) -> object:
        """What the loss of each member would cost each app; empty outside a cluster."""
        return LossRiskList() if self.risks is None else await self.risks()

    @operation("GET /cluster/recovery", "RecoveryPlan", place=RunsOn.THIS)
    async def plan_recovery(self, _request: WebRequest) -> object:
        """The apps that this server could run without the other members, and its copies' ages."""
        return self.recovery()

    @operation(
        "POST /cluster",
        "MembershipChange",
        status=201,
        body="NewCluster",
        errors=(409, 502),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Create a cluster"),
    )
    async def create_cluster(self, request: WebRequest) -> object:
        """Create a cluster on this server, which others can join."""
        founder, order = self._founder, parse_struct(json_body(request), NewCluster)
        return await self._change(lambda: founder.create(order))

    @operation(
        "POST /cluster/join",
        "MembershipChange",
        body="NewMember",
        errors=(409, 502),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Join a cluster"),
    )
    async def join_cluster(self, request: WebRequest) -> object:
        """Join a cluster with an invitation."""
        founder, order = self._founder, parse_struct(json_body(request), NewMember)
        return await self._change(lambda: founder.join(order))

    @operation(
        "POST /cluster/restore",
        "MembershipChange",
        status=201,
        body="Restoration",
        errors=(409, 502),
        place=RunsOn.THIS,
        propagates=False,
    )
    async def restore_cluster(self, request: WebRequest) -> object:
        """Restore a cluster from a backup, with this server as its only member."""
        founder, body = self._founder, dict(json_body(request))
        backup = body.pop("backup", None)
        if not isinstance(backup, dict):
            raise InvalidError([Fault("backup", "is missing", "the output of ood cluster backup")])
        order, content = parse_struct(body, JoiningMachine), parse_struct(backup, ClusterBackup)
        return await self._change(lambda: founder.restore(order, content))

    @operation(
        "POST /cluster/leave",
        "MembershipChange",
        query=FORCE_QUERY,
        errors=(404, 409),
        place=RunsOn.THIS,
        propagates=False,
    )
    async def leave_cluster(self, request: WebRequest) -> object:
        """Leave the cluster; this server's apps keep running."""
        force, admin = read_query(request, FORCE_QUERY)["force"], self._admin
        return await self._change(lambda: admin.leave(force=force))

    async def _change(self, begin: Callable[[], Deferred[bool]]) -> object:
        """Change whether this machine is in a cluster: one such change at a time."""
        if self._changing:
            raise ConflictError(
                "this server is about to join or leave a cluster",
                Remedy("see", "ood cluster status"),
            )
        self._changing = True
        try:
            return {"renewed": await begin()}
        finally:
            self._changing = False

    @operation(
        "POST /cluster/invitations",
        "Invitation",
        status=201,
        errors=(404,),
        place=RunsOn.ANY,
        propagates=False,
    )
    async def invite_machine(self, _request: WebRequest) -> object:
        """Create an invitation for another server."""
        return await self._admin.invite()

    @operation(
        "DELETE /cluster/machines/{machine}",
        status=204,
        errors=(409,),
        place=RunsOn.ANY,
        propagates=False,
        action=ActionTemplate("Remove the cluster member {machine}"),
    )
    async def remove_machine(self, _request: WebRequest, machine: str) -> None:
        """Remove a cluster member that is permanently gone."""
        await self._admin.remove(machine)

    @operation(
        "POST /cluster/machines/{machine}/readmit",
        status=204,
        errors=(409,),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Readmit the cluster member {machine}"),
    )
    async def readmit_machine(self, _request: WebRequest, machine: str) -> None:
        """Take back a member of the cluster from which this server has recovered."""
        await self._run(lambda: Deferred.fromCoroutine(self.readmit(machine)))

    @operation(
        "POST /apps/{app}/unsynced/merge",
        "MergedFiles",
        errors=(409,),
        place=RunsOn.DATA,
        propagates=False,
        action=ActionTemplate("Merge the unsynced files of {app}"),
    )
    async def merge_unsynced_files(self, _request: WebRequest, app: str) -> object:
        """Add the files that an app wrote on other members before a failover or recovery."""
        return await self._run(lambda: Deferred.fromCoroutine(self.merge(app)))

    @operation("GET /cluster/backup", "ClusterBackup", errors=(404, 503), place=RunsOn.ANY)
    async def get_cluster_backup(self, _request: WebRequest) -> object:
        """The cluster's shared state, including the private keys of certificates."""
        return await self._admin.backup()


class FloatingIpHandlers(OperationGroup):
    """API handlers that list, add and remove a cluster's floating IPs.

    :ivar addresses: None outside a cluster.
    """

    def __init__(self) -> None:
        super().__init__()
        self.addresses: IFloatingAddresses | None = None

    @property
    def _floating(self) -> IFloatingAddresses:
        if self.addresses is None:
            raise NotFoundError(
                "this server is not in a cluster", Remedy("to create one", "ood cluster create")
            )
        return self.addresses

    @operation(
        "GET /cluster/addresses", "AddressList", role=Role.VIEWER, errors=(404,), place=RunsOn.ALL
    )
    async def list_addresses(self, _request: WebRequest) -> object:
        """The floating IPs, each of which is assigned to one server at a time."""
        return {"addresses": await self._floating.addresses()}

    @operation(
        "POST /cluster/addresses",
        "AddressStatus",
        status=201,
        body="NewAddress",
        errors=(404, 409),
        place=RunsOn.ANY,
        action=ActionTemplate("Add the floating IP {address}"),
    )
    async def add_address(self, request: WebRequest) -> object:
        """Add a floating IP; responds when a server has it."""
        floating, body = self._floating, json_body(request)
        address = body.get("address")
        if not isinstance(address, str) or len(body) != 1:
            raise InvalidError([Fault("address", "is missing", "one IP address, and nothing else")])
        return await floating.add_address(address)

    @operation(
        "DELETE /cluster/addresses/{address}",
        status=204,
        place=RunsOn.ANY,
        action=ActionTemplate("Remove the floating IP {address}"),
    )
    async def remove_address(self, _request: WebRequest, address: str) -> None:
        """Remove a floating IP; responds when no server has it."""
        await self._floating.remove_address(address)
