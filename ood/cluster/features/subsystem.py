"""Assembles the services of a machine in a cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.cluster.etcd.gateway import endpoint_url
from ood.cluster.etcd.space import SpaceWatcher
from ood.cluster.features import (
    address,
    apps,
    backups,
    balancer,
    certificates,
    databases,
    expected_workers,
    first_writes,
    permits,
    propagation,
    pushes,
    release_traffic,
    replaced_databases,
    settings_records,
    split_uploads,
    standbys,
    visitors,
)
from ood.cluster.features.accounts import service as accounts
from ood.cluster.features.channel import MemberChannel
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.lifecycle.admin import ClusterAdmin
from ood.cluster.features.lifecycle.admission import prepare_join
from ood.cluster.features.lifecycle.damaged import DamagedCluster
from ood.cluster.features.lifecycle.detached import DetachedMember
from ood.cluster.features.lifecycle.former_cluster import NO_FORMER
from ood.cluster.features.lifecycle.link import EtcdLink, etcd_endpoints, make_etcd_process
from ood.cluster.features.lifecycle.old_members import OldMembers
from ood.cluster.features.lifecycle.recovery import plan_recovery
from ood.cluster.features.lifecycle.retirement import Retirement
from ood.cluster.features.lifecycle.rollover import CaRollover
from ood.cluster.features.lifecycle.superseded import read_passive, read_superseded
from ood.cluster.features.moves import service as moves
from ood.cluster.features.unsynced import service as unsynced
from ood.cluster.features.view import api, problems, risks
from ood.cluster.membership.memberfile import read_membership
from ood.cluster.membership.probe import ProbeVerdict
from ood.cluster.membership.standing import StandingMonitor
from ood.cluster.store.document import ClusterStore
from ood.cluster.store.standbys import StandbyRecords
from ood.cluster.versions import check_versions
from ood.common.home import StateDirectory
from ood.errors import StartupError
from ood.model.cluster.members import ETCD_CLIENTS_PORT
from ood.model.cluster.recovery import RecoveryPlan
from ood.model.document import Document
from ood.model.monitoring.findings import Finding, member_fault
from ood.store.config_file import FileStore

FEATURES = (
    accounts,
    backups,
    permits,
    address,
    apps,
    balancer,
    certificates,
    databases,
    moves,
    expected_workers,
    first_writes,
    api,
    problems,
    risks,
    pushes,
    release_traffic,
    replaced_databases,
    settings_records,
    split_uploads,
    standbys,
    unsynced,
    visitors,
)
"""Modules with a function ``connect(cluster, deps)``."""


def check_cluster_files(home: Path) -> None:
    """Check that this machine's cluster membership file is readable.

    :raises StartupError: the cluster files in ``home`` can't be read.
    """
    read_membership(home)


def make_cluster_subsystem(
    reactor: Any,
    clock: IReactorTime,
    home: StateDirectory,
    file: FileStore,
    *,
    restart_service: Callable[[], Deferred[None]],
) -> ClusterSubsystem | DetachedMember:
    """Return the cluster subsystem, or a stand-in if it is superseded or its files are damaged."""
    if record := read_passive(home):
        from ood.cluster.features.lifecycle.passive import PassiveMember  # noqa: PLC0415 - few servers need it

        return PassiveMember(reactor, clock, home, file, record, restart_service=restart_service)
    try:
        return ClusterSubsystem(reactor, clock, home, file, restart_service=restart_service)
    except StartupError as error:  # a cluster must not cost a machine its apps
        return DamagedCluster(
            reactor, clock, home, file.document, error, restart_service=restart_service
        )


class ClusterSubsystem(Service):
    """Creates and connects the additional services that a cluster member runs.

    As a service it runs etcd, which continues when the service stops: see :meth:`close`.

    :param file: the document of this machine.
    :param restart_service: restarts this ood in place.
    :ivar store: the document of the whole cluster.
    :ivar admin: the cluster's administration.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        file: FileStore,
        *,
        restart_service: Callable[[], Deferred[None]],
    ) -> None:
        membership = read_membership(home.path)
        machine = membership.machine
        self.machine_name = machine.name
        self._restart_service = restart_service
        self._link = link = EtcdLink(reactor, clock, home, membership)
        self.store = ClusterStore(file, link.values, link.directory, deferToThread)
        self._channel = channel = MemberChannel(
            reactor, clock, link.directory, machine, shared=link.shared, identity=link.identity
        )
        self._standbys = StandbyRecords(link.values, channel.members, self.store)
        self.store.check = self._check_change
        self._standing = StandingMonitor(
            clock,
            link.directory,
            link.shared,
            channel.roster,
            channel.members,
            catch_up=self.store.catch_up,
            votes=membership.runs_etcd,
            is_leaving=lambda: self.admin.leaving,
        )
        self._space = SpaceWatcher(link.client, clock, repairs=membership.runs_etcd)
        self._space.setServiceParent(link.values)  # type: ignore[no-untyped-call]
        self._etcd = self._rollover = None
        if membership.runs_etcd:
            self._etcd = make_etcd_process(reactor, clock, home, membership)
            self._rollover = CaRollover(
                clock,
                link.identity,
                channel.roster,
                channel.members,
                link.shared,
                client=link.client,
                etcd=self._etcd,
                endpoint=endpoint_url(machine.address, ETCD_CLIENTS_PORT),
            )
        self.admin = ClusterAdmin(
            home,
            link,
            channel,
            store=self.store,
            standing=self._standing,
            rollover=self._rollover,
            close=self.close,
            restart_service=restart_service,
        )

    def connect(self, deps: FeatureDependencies) -> None:
        """Connect all features with the local subsystems."""
        self._channel.members.subscribe(self._machines_changed)
        self._machines_changed()
        services = self._channel.services(deps.api, partial(prepare_join, self._link))
        if self._rollover is not None:
            self._rollover.mount(self._channel.routes)
            services = (*services, self._rollover)
        for service in (self, self._link.values, *services, self._standing):
            service.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
        self._connect_recovery(deps)
        members, routes = self._channel.members, self._channel.routes
        cluster = ClusterContext(
            members,
            self._link.shared,
            routes,
            [self._problems],
            catch_up=self.store.catch_up,
            standing=self._standing,
            standbys=self._standbys,
        )
        for feature in FEATURES:
            try:
                feature.connect(cluster, deps)
            except Exception:  # apps continue with this machine's resources
                self.log.failure("{topic} does not work", topic=feature.__name__)
        records = permits.JobRecordCleaner(cluster, self.store, self._has_app)
        records.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
        propagation.connect(
            cluster, deps, self.store
        )  # last, to see requests before other features

    def _connect_recovery(self, deps: FeatureDependencies) -> None:
        channel, standing, identity = self._channel, self._standing, self._link.identity
        retirement = Retirement(
            deps, standing, channel.roster, identity, self._restart_service, store=self.store
        )
        old_members = OldMembers(deps, channel, standing, self.admin)
        deps.problems.add("the recovery", retirement)
        deps.problems.add("the old members", old_members)
        deps.api.cluster_handlers.readmit = old_members.readmit
        deps.api.cluster_handlers.recovery = partial(self._plan_recovery, deps.home)

    def _plan_recovery(self, home: StateDirectory) -> RecoveryPlan:
        document, records = self.store.document, self._standbys
        alone, former = self.admin.after_quorum_loss()
        if len(former.members) == 1 and read_superseded(home):
            return replace(plan_recovery(home, alone, former), recovered=True)
        if self._link.shared.quorum:
            led = [app for app, standby in records.by_app.items() if records.leader(standby)]
            return plan_recovery(home, document, NO_FORMER, led)
        responding = self._standing.peers(*{*ProbeVerdict} - {ProbeVerdict.SILENT})
        return replace(plan_recovery(home, alone, former), responding=tuple(responding))

    def _check_change(self, before: Document, after: Document) -> None:
        check_versions(self._channel.members.machines.values())
        standbys.check_change(self._standbys, before, after)

    def _has_app(self, name: str) -> bool:
        return name in self.store.document.apps or name in self.store.unread.apps

    def _problems(self) -> Iterator[Finding]:
        yield from self._standing.problems()
        if self._etcd is not None and self._etcd.problem:
            yield member_fault(f"etcd is not running: {self._etcd.problem}", code="etcd_down")
        if self._space.problem:
            yield member_fault(self._space.problem, code="etcd_full")

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        if self._etcd is not None:
            self._etcd.startService()

    async def close(self) -> None:
        """Stop etcd. Call this last: the other subsystems need etcd until they have stopped."""
        await self._link.client.close()
        if self._etcd is not None:
            await self._etcd.stopService()

    def _machines_changed(self) -> None:
        """Update etcd's list of revoked certificates, and its endpoints."""
        if self._etcd is not None:
            self._etcd.maintain()
            if not self.admin.leaving:
                machines = self._channel.members.machines
                self._link.client.endpoints = etcd_endpoints(
                    self._link.membership.machine, machines
                )
