"""The objects that each cluster feature receives in its ``connect`` function."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.interfaces import IReactorTime

from ood.api.members import MemberRoutes
from ood.api.site import Api
from ood.backups.service import Backups
from ood.balancer.subsystem import BalancerSubsystem
from ood.certs.service import CertificateService
from ood.cluster.membership.standing import MemberStanding
from ood.cluster.store.replicated import ISwappingStore
from ood.cluster.store.standbys import StandbyRecords
from ood.common.home import StateDirectory
from ood.control.apps.registry import AppRegistry
from ood.control.clones.database_mover import DatabaseMover
from ood.control.controller import Controller
from ood.control.previews.lifecycle import PreviewLifecycle
from ood.control.previews.queue import PreviewQueue
from ood.control.pushes import PushHooks
from ood.control.records.interruptions import InterruptedDeployments
from ood.databases.service import Databases
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.store import ReleaseStore
from ood.detect.facts import Facts
from ood.diagnostics.releases.traffic import ReleaseTraffic
from ood.events.bus import EventBus
from ood.interfaces import IAppData, IMembers, IStatsHistory, IStore
from ood.model.document import App
from ood.model.monitoring.findings import Finding
from ood.problems.service import ProblemService
from ood.procmon.logs import Logs
from ood.procmon.permits import StartPermits
from ood.proxysupervisor.supervisor import ProxySupervisor
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.service.app_transfers import AppTransfers
from ood.store.settings_records import SettingsRecords


@dataclass(frozen=True)
class FeatureDependencies:
    """The local subsystems that cluster features use and extend.

    :ivar service: the parent of any services that features add.
    :ivar before_shutdown: called in order at the start of a shutdown, while everything still works;
        not called for an upgrade.
    :ivar store: the document of the whole cluster.
    :ivar http_port: the port for HTTP; 0 if there is none.
    :ivar api: this machine's API.
    :ivar data: apps' data on this machine.
    :ivar databases: the apps' databases on this machine.
    :ivar history: apps' statistics on this machine.
    :ivar permit: sets the permits that the process monitor checks before it starts processes.
    :ivar withdraw: sets whether all apps are stopped here, whatever the document says.
    :ivar written_files: returns the data files that an app's workers have reported writing.
    """

    reactor: Any
    clock: IReactorTime
    home: StateDirectory
    service: MultiService
    before_shutdown: list[Callable[[], Awaitable[None]]]
    store: IStore
    apps: AppRegistry
    controller: Controller
    releases: ReleaseStore
    data: IAppData
    databases: Databases
    nodes: NodeVersions
    certificates: CertificateService
    proxies: ProxySupervisor
    http_port: int
    balancer: BalancerSubsystem
    events: EventBus
    logs: Logs
    api: Api
    history: IStatsHistory
    problems: ProblemService
    permit: Callable[[StartPermits], None]
    withdraw: Callable[[bool], None]
    pushes: PushHooks
    previews: PreviewLifecycle
    preview_queue: PreviewQueue
    secrets: AppSecrets
    archives: AppTransfers
    backups: Backups
    settings_records: SettingsRecords
    release_traffic: ReleaseTraffic
    database_mover: DatabaseMover
    interruptions: InterruptedDeployments
    facts: Callable[[str, App], Awaitable[Facts]]
    written_files: Callable[[str], frozenset[str]]


@dataclass(frozen=True)
class Consequence:
    """A fault of this machine that sends no alert, because its cause has one.

    :ivar apps: the apps whose errors and crashes it explains.
    """

    fault: Finding
    apps: tuple[str, ...] = ()

    def __str__(self) -> str:
        return str(self.fault)


async def _up_to_date() -> None:
    pass


@dataclass(frozen=True)
class ClusterContext:
    """The cluster as its features see it: members, shared store and routes between machines.

    :ivar routes: for requests of other machines, besides the API; features add theirs.
    :ivar problem_sources: functions that describe this machine's problems; features add theirs.
    :ivar catch_up: returns when this machine has applied the cluster's present document.
    :ivar standing: whether this machine may act as a member.
    :ivar app_guards: raise an error if commands must leave an app alone; features add theirs.
    :ivar syncs: like ``catch_up``, for shared state outside the document; features add theirs.
    :ivar app_syncs: like ``syncs``, for state that a command on a single app changes, too.
    """

    members: IMembers
    shared: ISwappingStore
    routes: MemberRoutes
    problem_sources: list[Callable[[], Iterable[Finding | Consequence]]] = field(
        default_factory=list
    )
    catch_up: Callable[[], Awaitable[None]] = _up_to_date
    standing: MemberStanding = field(default_factory=MemberStanding)
    standbys: StandbyRecords | None = None

    def holds(self, app: str) -> bool:
        """Whether an app must not run here now, because its standby may have taken over."""
        return self.standbys is not None and self.standbys.holds(app)

    app_guards: list[Callable[[str], None]] = field(default_factory=list)
    syncs: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    app_syncs: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
