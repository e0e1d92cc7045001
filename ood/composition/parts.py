"""Creates the parts of an ood, and gives each the others that it needs."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.api.site import Api
from ood.backups.moves.service import Moves
from ood.backups.moves.side import MoveContext
from ood.backups.service import Backups
from ood.balancer.part import BalancerPart
from ood.certs.part import CertificatesPart
from ood.common.home import Home
from ood.common.paths import (
    BALANCER_FILE,
    BUILDS_DIRECTORY,
    CERTS_DIRECTORY,
    COPIES_DIRECTORY,
    DATABASES_DIRECTORY,
    DATABASES_FILE,
    HISTORY_FILE,
    MOVES_DIRECTORY,
    NODES_DIRECTORY,
)
from ood.common.registry import plugins
from ood.composition.documents import DocumentInForce
from ood.composition.foundation import Foundation
from ood.composition.ondemand import UnverifiedHandshakes, find_cluster
from ood.control.builds import Builds
from ood.control.controller import Controller
from ood.control.firststart import FirstStart
from ood.control.homepage import ask_page
from ood.control.machines import Apps, AppSource
from ood.control.origins import on_release
from ood.control.parts import Parts as ControlParts
from ood.control.pushes import PushHooks
from ood.data.contents.sitedata import SiteData
from ood.data.databases import Databases
from ood.edge.apps import StaticApps
from ood.edge.counts import EdgeCounts
from ood.edge.edges import Edges
from ood.edge.edges import Parts as EdgeParts
from ood.edge.helper import ForkServer
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker
from ood.model.apptypes import PROGRAMS, PROXY, STATIC
from ood.net.listen import port_is_free
from ood.net.systemd import SystemdNotifier
from ood.notify.service import Notifier
from ood.procmon.appdata.store import AppData
from ood.procmon.context import MonitorContext
from ood.procmon.fdstore.store import FdStore
from ood.procmon.logs import Logs
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.nodes.versions import NodeVersions
from ood.procmon.releases.store import ReleaseStore
from ood.procmon.system.heritage import Heritage
from ood.procmon.system.preflight import NodeRuntime
from ood.procmon.system.runner import Runner
from ood.proxy.messages import Begin
from ood.renewal import Renewal
from ood.succession import Inheritance
from ood.traffic.access import AccessLogs
from ood.traffic.history import HistoryKeeper
from ood.traffic.traffic import Traffic

if TYPE_CHECKING:
    from ood.cluster.features.clusterpart import ClusterPart
    from ood.cluster.features.lifecycle.damaged import DamagedCluster


class Parts:
    """The parts of an ood. Each is created when another one needs it.

    :param home: its home, opened.
    :param overrides: command line options that replace settings, by their key.
    :param open_files: this process's limit of descriptors.
    :param systemd: the service manager's notification interface.
    :param launch: starts edges.
    :param fdstore: keeps workers' descriptors open if this process is killed.
    :param left: what the previous version of ood left behind.
    :ivar renewal: replaces the service; set when all parts are composed, as is ``api``.
    :raises OodError: the document can't be read, or a port can't be bound.
    """

    renewal: Renewal
    api: Api

    def __init__(
        self,
        reactor: Any,
        home: Home,
        overrides: Mapping[str, int],
        open_files: int,
        systemd: SystemdNotifier,
        *,
        launch: ForkServer,
        fdstore: FdStore,
        left: Inheritance,
    ) -> None:
        self.base = base = Foundation(reactor, home, overrides, systemd)
        self.reactor, self.clock, self.events = reactor, base.clock, base.events
        self.run_hook = Runner(reactor, base.clock).run_hook
        self._open_files = open_files
        self._launch = launch
        self.fdstore = fdstore
        self.left = left
        visitors = (*base.listening.http, *base.listening.https)
        fdstore.keep_listening([sock.fileno() for sock in visitors])

    # -- the document

    @cached_property
    def cluster(self) -> ClusterPart | DamagedCluster | None:
        return find_cluster(self.base, self.renew)

    @cached_property
    def store(self) -> IStore:
        return self.cluster.store if self.cluster else self.base.file

    @cached_property
    def in_force(self) -> DocumentInForce:
        return DocumentInForce(self.base.overrides, self.releases.placed)

    # -- logs and figures

    @cached_property
    def logs(self) -> Logs:
        return Logs(self.base.home.logs, self.clock, deferToThread)

    @cached_property
    def access(self) -> AccessLogs:
        return AccessLogs(self.base.home.logs, self.clock, deferToThread)

    @cached_property
    def traffic(self) -> Traffic:
        return Traffic(self.clock, self.access.of)

    @cached_property
    def history(self) -> HistoryKeeper:
        return HistoryKeeper(
            self.base.home.path / HISTORY_FILE,
            self.clock,
            self.traffic,
            self.apps.usage,
            in_thread=deferToThread,
        )

    # -- apps

    @cached_property
    def apps(self) -> Apps:
        sources: dict[str, AppSource] = dict.fromkeys(PROGRAMS, self.monitor)
        return Apps({**sources, PROXY: self.edges.servers, STATIC: StaticApps(self.traffic)})

    @cached_property
    def monitor(self) -> ProcessMonitor:
        context = MonitorContext(
            self.reactor,
            self.clock,
            self.base.home.run,
            self.logs,
            runtime=self.runtime,
            events=self.events,
            traffic=self.traffic,
            logins=self.databases.placeholders,
            found_exclusive=lambda app: self.controller.found_exclusive(app),  # noqa: PLW0108 - made later
            heritage=Heritage(self.left.workers, self.left.joining),
            store=self.fdstore,
        )
        return ProcessMonitor(context, self.data.settle)

    @cached_property
    def runtime(self) -> NodeRuntime:
        return NodeRuntime(versions=self.base.home.path / NODES_DIRECTORY)

    @cached_property
    def nodes(self) -> NodeVersions:
        return NodeVersions(
            self.reactor,
            self.clock,
            deferToThread,
            self.runtime,
            restored=self._retry,
            settle=lambda app: self.controller.settle_node(app),  # noqa: PLW0108 - made later
        )

    def _retry(self, app: str) -> None:
        """Start an app whose Node was missing, if it still exists."""
        with suppress(NotFoundError):
            self.apps.find(app).retry()

    @cached_property
    def data(self) -> AppData:
        return AppData(self.reactor, self.clock, self.base.home.apps, deferToThread)

    @cached_property
    def databases(self) -> Databases:
        home = self.base.home.path
        servers = home / DATABASES_DIRECTORY

        def find_engines() -> Mapping[str, Callable[[], IDatabaseEngine]]:
            makers: Mapping[str, IDatabaseEngineMaker] = plugins(IDatabaseEngineMaker)
            return {
                name: partial(maker.make, self.reactor, self.clock, servers / name)
                for name, maker in makers.items()
            }

        return Databases(home / DATABASES_FILE, servers, find_engines)

    @cached_property
    def releases(self) -> ReleaseStore:
        return ReleaseStore(
            self.reactor,
            self.clock,
            self.base.home.apps,
            runtime=self.runtime,
            nodes=self.nodes,
            in_thread=deferToThread,
            run=str(self.base.home.run),
            databases=self.databases,
            settings=lambda: self.store.document.settings,
        )

    @cached_property
    def sites(self) -> SiteData:
        return SiteData(
            self.base.home.path / COPIES_DIRECTORY,
            self.base.home.apps,
            self.store,
            self.apps,
            data=self.data,
            releases=self.releases,
            nodes=self.nodes,
            databases=self.databases,
            certificates=self.certificates,
            merged=lambda name, app, release: on_release(name, app, release)[0],
            workers=self._pids,
            clock=self.clock,
            in_thread=deferToThread,
        )

    @cached_property
    def backups(self) -> Backups:
        return Backups(
            self.reactor,
            self.clock,
            self.base.home.path,
            self.store,
            self.sites,
            configure=self.controller.configure,
            events=self.events,
            seed=self.base.secret("backups"),
            in_thread=deferToThread,
            runs_here=self.controller.machines.runs_here,
            users_changed=lambda: self.api.users.read(),  # noqa: PLW0108 - made later
        )

    @cached_property
    def moves(self) -> Moves:
        home = self.base.home
        tools = MoveContext(
            clock=self.clock,
            directory=home.path / MOVES_DIRECTORY,
            copied=home.path / COPIES_DIRECTORY,
            store=self.store,
            data=self.sites,
            copies=self.sites,
            ports=lambda: self.base.ports,
            start=self.controller.start,
            delete=partial(self.controller.delete, purge=True),
            in_thread=deferToThread,
        )
        return Moves(tools, lambda: self.cluster is not None)

    def _pids(self, app: str) -> tuple[int, ...]:
        """Return the ids of an app's processes; none if it was deleted."""
        with suppress(NotFoundError):
            workers = self.apps.find(app).status().workers
            return tuple(worker.pid for worker in workers if worker.pid is not None)
        return ()

    @cached_property
    def builds(self) -> Builds:
        return Builds(
            self.base.home.path / BUILDS_DIRECTORY,
            lambda name: name in self.store.document.apps,
        )

    # -- connections

    @cached_property
    def certificates(self) -> CertificatesPart:
        return CertificatesPart(
            self.base.home.path / CERTS_DIRECTORY,
            self.reactor,
            self.clock,
            root=os.geteuid() == 0,
            run=self.run_hook,
            publish=self.events.publish,
        )

    @cached_property
    def edges(self) -> Edges:
        base = self.base
        parts = EdgeParts(
            endpoints=self.monitor.endpoints,
            certificates=self.certificates,
            counts=EdgeCounts(self.traffic, self.access),
            remark=self.logs.remark,
            publish=self.events.publish,
            pushes=self.pushes.targets,
            push=self.pushes.take,
            reserved_changed=self.monitor.reserved_changed,
            wake=self.monitor.wake,
        )
        edges = Edges(
            self.reactor,
            self.clock,
            self._launch,
            parts,
            http=base.listening.http,
            https=base.listening.https,
            begin=Begin(0, base.secret("worker"), base.ports, self._open_files),
            kept=self.left.kept,
        )
        self.events.subscribe(edges.caches.follow)
        return edges

    @cached_property
    def balancer(self) -> BalancerPart:
        return BalancerPart(
            self.store,
            self.base.settings.balancer_engine,
            self.reactor,
            self.clock,
            self.base.home.path / BALANCER_FILE,
            events=self.events,
            handshakes=UnverifiedHandshakes(self.clock).begin,
            run=self.run_hook,
        )

    # -- control

    @cached_property
    def controller(self) -> Controller:
        return Controller(
            ControlParts(
                store=self.store,
                apps=self.apps,
                logs=self.logs,
                access=self.access,
                releases=self.releases,
                nodes=self.nodes,
                data=self.data,
                clock=self.clock,
                overrides=self.base.overrides,
                port_is_free=port_is_free,
                trouble=self.edges.trouble,
                obstacle=self.edges.obstacle,
                caches=self.edges.caches,
                events=self.events,
                notifier=self.notifier,
                first_start=FirstStart(
                    self.clock,
                    self.events,
                    self.logs,
                    partial(ask_page, self.reactor, self.clock),
                ),
                builds=self.builds,
                databases=self.databases,
                certificate=self.certificates.app_certificate,
                push_key=self.base.secret("push"),
                renew=self.renew,
                sites=self.sites,
            )
        )

    @cached_property
    def notifier(self) -> Notifier:
        return Notifier(self.clock, self.events, self.run_hook)

    @cached_property
    def pushes(self) -> PushHooks:
        return PushHooks(
            self.store,
            self.clock,
            lambda *order: self.controller.deploy(*order),  # noqa: PLW0108 - made later
            self.base.secret("push"),
            self.logs.remark,
        )

    def renew(self) -> Deferred[None]:
        """Replace the service by the installed version of ood."""
        return self.renewal.renew()
