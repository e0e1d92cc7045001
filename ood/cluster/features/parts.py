"""The objects that features connect."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.interfaces import IReactorTime

from ood.api.members import MemberRoutes
from ood.api.site import Api
from ood.balancer.part import BalancerPart
from ood.certs.part import CertificatesPart
from ood.cluster.membership.standing import Standing
from ood.common.home import Home
from ood.control.apps.registry import Apps
from ood.control.controller import Controller
from ood.control.previews.lifecycle import Previews
from ood.control.previews.queue import PreviewQueue
from ood.control.pushes import PushHooks
from ood.data.databases import Databases
from ood.data.secrets import SiteSecrets
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.store import ReleaseStore
from ood.edgesupervisor.edges import Edges
from ood.events import EventBus
from ood.interfaces import IAppData, IHistory, IMembers, IShared, IStore
from ood.problems.service import Problems
from ood.procmon.logs import Logs
from ood.procmon.permits import Permits


@dataclass(frozen=True)
class Parts:
    """The parts of this ood.

    :ivar service: the parent of any services that features add.
    :ivar first: called in order at the start of a shutdown, while everything still works; not
        called for an upgrade.
    :ivar store: the document of the whole cluster.
    :ivar http_port: the port for HTTP; 0 if there is none.
    :ivar api: this machine's API.
    :ivar data: apps' data on this machine.
    :ivar databases: the sites' databases on this machine.
    :ivar history: apps' statistics on this machine.
    :ivar permit: sets whom the process monitor asks before it starts processes.
    :ivar withdraw: sets whether all apps are stopped here, whatever the document says.
    """

    reactor: Any
    clock: IReactorTime
    home: Home
    service: MultiService
    first: list[Callable[[], Awaitable[None]]]
    store: IStore
    apps: Apps
    controller: Controller
    releases: ReleaseStore
    data: IAppData
    databases: Databases
    nodes: NodeVersions
    certificates: CertificatesPart
    edges: Edges
    http_port: int
    balancer: BalancerPart
    events: EventBus
    logs: Logs
    api: Api
    history: IHistory
    problems: Problems
    permit: Callable[[Permits], None]
    withdraw: Callable[[bool], None]
    pushes: PushHooks
    previews: Previews
    preview_queue: PreviewQueue
    secrets: SiteSecrets


async def _up_to_date() -> None:
    pass


@dataclass(frozen=True)
class Cluster:
    """The cluster that this machine is in.

    :ivar routes: for requests of other machines, besides the API; features add theirs.
    :ivar problem_sources: functions that describe this machine's problems; features add theirs.
    :ivar catch_up: returns when this machine has applied the cluster's present document.
    :ivar standing: whether this machine may act as a member.
    """

    members: IMembers
    shared: IShared
    routes: MemberRoutes
    problem_sources: list[Callable[[], Iterable[str]]] = field(default_factory=list)
    catch_up: Callable[[], Awaitable[None]] = _up_to_date
    standing: Standing = field(default_factory=Standing)
