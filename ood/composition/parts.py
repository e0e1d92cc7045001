"""Creates the parts of an ood and injects their dependencies."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.actionlog import ActionLog
from ood.analyzer.service import Analyzer
from ood.api.publiclistener import PublicListener
from ood.api.site import Api
from ood.audit.service import Audits
from ood.backups.moves.service import Moves
from ood.backups.moves.side import MoveContext
from ood.backups.service import Backups
from ood.balancer.part import BalancerPart
from ood.certs.part import CertificatesPart
from ood.common.home import Home
from ood.common.paths import (
    ACTIONS_FILE,
    ASSETS_DIRECTORY,
    AUDITS_DIRECTORY,
    BALANCER_FILE,
    BUILDS_DIRECTORY,
    CERTS_DIRECTORY,
    COMMANDS_SOCKET,
    COPIES_DIRECTORY,
    DATABASES_DIRECTORY,
    DATABASES_FILE,
    DEPLOYMENTS_FILE,
    FORMER_VALUES_FILE,
    HISTORY_FILE,
    HOME_PAGES_FILE,
    MEMBER_FILE,
    MOVES_DIRECTORY,
    NODES_DIRECTORY,
    NOTIFY_DIRECTORY,
    PROBLEMS_FILE,
    RENAMES_FILE,
    SIGNS_DIRECTORY,
)
from ood.common.registry import plugins
from ood.composition.clones import make_clones
from ood.composition.foundation import Foundation
from ood.composition.intrusions import describe
from ood.composition.notify import Masking, evidence
from ood.control.clones.unfinished import UnfinishedClones
from ood.control.controller import Controller
from ood.control.dependencies import Parts as ControlParts
from ood.control.deploying.handover import Handover
from ood.control.incidents.secret_rotation import interrupted_renewal
from ood.control.machines import Apps, AppSource
from ood.control.previews.lifecycle import Previews
from ood.control.previews.queue import PreviewQueue
from ood.control.previews.reports import Reports
from ood.control.pushes import PushHooks
from ood.control.records.builds import Builds
from ood.control.records.interruptions import Interruptions
from ood.control.renames.files import AppFiles
from ood.control.renames.journal import RenameJournal
from ood.control.renames.service import Renames
from ood.control.settings.provenance import on_release
from ood.control.verification.first_start import FirstStart
from ood.control.verification.home_page import ask_page
from ood.data.appdata.store import AppData, rescue
from ood.data.contents.guard.watch import DataGuard
from ood.data.contents.sitedata import SiteData
from ood.data.databases import Databases
from ood.data.secrets import SiteSecrets
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.releases.deploykeys import KEYS_DIRECTORY
from ood.deploy.releases.files import ReleaseFiles
from ood.deploy.store import ReleaseStore
from ood.edgesupervisor.apps import StaticApps
from ood.edgesupervisor.counts import EdgeCounts
from ood.edgesupervisor.edges import Edges
from ood.edgesupervisor.edges import Parts as EdgeParts
from ood.edgesupervisor.helper import ForkServer
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker
from ood.intrusions.service import Intrusions
from ood.model.apps.types import PROGRAMS, PROXY, STATIC
from ood.model.deployment.public_url import USUAL_PORTS, public_url
from ood.model.document import App, Document
from ood.model.http.upstreams import Tls
from ood.model.schema import changed_settings
from ood.model.values.placeholders import URL
from ood.net.listen import port_is_free
from ood.net.systemd import SystemdNotifier
from ood.notify.senders import Sender
from ood.notify.service import Notifier, Surroundings
from ood.problems.service import Problems
from ood.problems.sources.homepages import HomePages
from ood.problems.sources.loops import RedirectLoops
from ood.procmon.baseapp import BaseApp
from ood.procmon.commands import Commands
from ood.procmon.context import MonitorContext
from ood.procmon.fdstore.store import FdStore
from ood.procmon.inforce import in_force
from ood.procmon.logs import Logs
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.upgrade import Inheritance, InheritedWorkers
from ood.proxy.ipc.messages import Begin
from ood.proxy.tls.upstream import UpstreamTlsContexts
from ood.system.command import NodeRuntime
from ood.system.confinement.confiner import Confiner
from ood.system.memoryguard import MemoryGuard
from ood.system.runner import Runner
from ood.traffic.access import AccessLogs
from ood.traffic.history import HistoryKeeper
from ood.traffic.traffic import Traffic
from ood.upgrade.inplace import InPlaceUpgrade

if TYPE_CHECKING:
    from ood.cluster.features.clusterpart import ClusterPart
    from ood.cluster.features.lifecycle.damaged import DamagedCluster


class EffectiveDocument:
    """:param overrides: command line options that replace settings, by their key.
    :param placed: returns an app with its real working directory.
    :ivar is_out: whether this machine was removed from its cluster, so that all apps are stopped.
    """

    def __init__(self, overrides: Mapping[str, int], placed: Callable[[str, App], App]) -> None:
        self._overrides = overrides
        self._placed = placed
        self._known: dict[str, tuple[App, App]] = {}
        self.is_out = False

    def withdraw(self, *, is_out: bool) -> None:
        self.is_out, self._known = is_out, {}

    def forget_old_urls(self) -> bool:
        """Have apps placed again if their ``{url}`` has changed; return whether there are any."""
        moved = [
            name
            for name, (app, placed) in self._known.items()
            if not self.is_out and any(URL in text for text in (*app.args, *app.env.values()))
            if self._placed(name, app) != placed
        ]
        for name in moved:
            del self._known[name]
        return bool(moved)

    def of(self, document: Document) -> Document:
        """Return the document with the options' ports and each app's real working directory."""
        settings = changed_settings(document.settings, self._overrides)
        before, self._known = self._known, {}
        for name, app in document.apps.items():
            known = before.get(name)
            if known is None or known[0] is not app:
                wanted = msgspec.structs.replace(app, running=False) if self.is_out else app
                known = (app, self._placed(name, wanted))
            self._known[name] = known  # same identity, so consumers see that nothing has changed
        apps = {name: placed for name, (_, placed) in self._known.items()}
        return msgspec.structs.replace(document, settings=settings, apps=apps)


class Parts:
    """The parts of an ood. A part that depends on a later one gets a function that looks it up.

    :param home: its home, opened.
    :param overrides: command line options that replace settings, by their key.
    :param open_files: this process's limit of descriptors.
    :param systemd: the service manager's notification interface.
    :param launch: starts edges.
    :param fdstore: keeps workers' descriptors open if this process is killed.
    :param left: what the previous version of ood left behind.
    :ivar in_place: replaces the service; set when all parts are composed, as are ``api`` and
        ``public``.
    :raises OodError: the document can't be read, or a port can't be bound.
    """

    in_place: InPlaceUpgrade
    api: Api
    public: PublicListener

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
        self.fdstore = fdstore
        self.left = left
        visitors = (*base.listening.http, *base.listening.https)
        fdstore.keep_listening([sock.fileno() for sock in visitors])
        self.cluster = self._find_cluster()
        self.store: IStore = self.cluster.store if self.cluster else base.file
        self.rename_journal = RenameJournal(home.path / RENAMES_FILE, self.store)
        self.logs = Logs(base.home.logs, self.clock, deferToThread)
        self.access = AccessLogs(base.home.logs, self.clock, deferToThread)
        self.traffic = Traffic(self.clock, self.access.of)
        self.unfinished_clones = UnfinishedClones(base.home.path, deferToThread)
        self.problems = Problems(
            base.home.path / PROBLEMS_FILE,
            self.clock,
            self.events,
            self._is_at_rest,
            closed=self._closed,
            temporary=self.unfinished_clones,
        )
        self.home_pages = HomePages(base.home.path / HOME_PAGES_FILE)
        self.actions = ActionLog(base.home.path / ACTIONS_FILE, deferToThread)
        self.events.subscribe(self.actions.follow)
        self._make_notifier()
        self._make_apps()
        self._make_connections(launch, open_files)
        self._make_sites()
        self.masking = Masking(
            base.home.path / FORMER_VALUES_FILE, self.store, self.databases, self.monitor.apps
        )
        self.events.subscribe(self.masking.follow)
        self._make_control()
        self._make_renames()
        self._make_clones()

    def _make_clones(self) -> None:
        copier = self.controller.copier(self.base.home, self.sites, self.databases)
        self.clones = make_clones(self.base, self.controller, copier, self.unfinished_clones)
        self.previews = Previews(
            parts=copier.parts,
            controller=self.controller,
            deployments=copier.deployments,
            clones=self.clones,
            storage=self.storage,
            reports=Reports(self.store, self.clock, self.actions, self._sender, self.logs.notice),
            url_of=self.public_url,
        )
        self.preview_queue = PreviewQueue(self.store, self.clock, self.previews)

    def _find_cluster(self) -> ClusterPart | DamagedCluster | None:
        base = self.base
        if not (base.home.path / MEMBER_FILE).exists():
            return None
        from ood.cluster.features.clusterpart import make_part  # noqa: PLC0415 - only members load it

        return make_part(base.reactor, base.clock, base.home, base.file, renew=self.upgrade)

    def _make_notifier(self) -> None:
        around = Surroundings(
            evidence=lambda app: evidence(self.store, self.apps, self.logs, self.masking, app),
            problems=self.problems.lasting,
            is_temporary=lambda app: app in self.unfinished_clones,
            announced=self.problems.announced,
            is_explained=self.problems.explains,
            is_busy=lambda app: self.controller.is_locked(app),  # noqa: PLW0108 - made later
            obstacle=lambda: self.edges.obstacle(),  # noqa: PLW0108 - made later
        )
        self._sender = Sender(self.reactor, self.clock, self.run_hook, socket.gethostname())
        self.notifier = Notifier(
            self.base.home.path / NOTIFY_DIRECTORY,
            self.clock,
            self.events,
            self._sender,
            pace=self.problems.clock,
            around=around,
        )

    def _make_apps(self) -> None:
        base, home = self.base, self.base.home.path
        self.runtime = NodeRuntime(versions=home / NODES_DIRECTORY)
        self.nodes = NodeVersions(
            self.reactor,
            self.clock,
            deferToThread,
            self.runtime,
            restored=self._retry,
            settle=lambda app: self.controller.nodes.settle(app),  # noqa: PLW0108 - made later
        )
        self.data = AppData(
            self.reactor,
            self.clock,
            base.home.apps,
            deferToThread,
            lambda app: self.commands.releases(app),  # noqa: PLW0108 - made later
        )
        servers = home / DATABASES_DIRECTORY
        self.databases = Databases(
            home / DATABASES_FILE,
            servers,
            partial(self._engines, servers),
            lambda: self.store.document.apps,
        )
        self.confiner = Confiner(base.home.apps, home)
        self.confiner.ports.databases_of = self.databases.ports
        self.databases.changed = self.confiner.ports.repair
        self.analyzer = Analyzer(Runner(self.reactor, self.clock), base.home.apps)
        self.memory = MemoryGuard(self.clock)
        self.releases = ReleaseStore(
            self.reactor,
            self.clock,
            base.home.apps,
            rescue,
            runtime=self.runtime,
            nodes=self.nodes,
            confiner=self.confiner,
            analyzer=self.analyzer,
            in_thread=deferToThread,
            memory=self.memory,
            run=str(base.home.run),
            databases=self.databases,
            settings=lambda: self.store.document.settings,
            url=self.public_url,
        )
        self.effective = EffectiveDocument(base.overrides, self.releases.placed)
        context = MonitorContext(
            self.reactor,
            self.clock,
            base.home.run,
            self.logs,
            runtime=self.runtime,
            events=self.events,
            traffic=self.traffic,
            confiner=self.confiner,
            memory=self.memory,
            logins=self.databases.placeholders,
            analyzer=self.analyzer,
            found_exclusive=lambda app: self.controller.workers.found_exclusive(app),  # noqa: PLW0108 - made later
            has_other_owner=self.data.has_other_owner,
            between_workers=Handover(self.store, self.data).between_workers,
            inherited_workers=InheritedWorkers(self.left.workers, self.left.joining),
            store=self.fdstore,
        )
        self.monitor = ProcessMonitor(context, self.data.settle)
        self.commands = Commands(
            context, home / COMMANDS_SOCKET, self._commanded_app, self.monitor.busy_releases
        )

    def _make_connections(self, launch: ForkServer, open_files: int) -> None:
        base, home = self.base, self.base.home.path
        self.certificates = CertificatesPart(
            home / CERTS_DIRECTORY,
            self.reactor,
            self.clock,
            root=os.geteuid() == 0,
            run=self.run_hook,
            publish=self.events.publish,
        )
        self.secrets = SiteSecrets(
            home / KEYS_DIRECTORY, base.secret("push"), self.rename_journal.identity
        )
        self.pushes = PushHooks(
            self.store,
            self.clock,
            lambda *order: self.controller.deploy(*order),  # noqa: PLW0108 - made later
            self.secrets.push,
            self.logs.notice,
            actions=self.actions,
            preview=lambda *event: self.preview_queue.add(*event),  # noqa: PLW0108 - made later
        )
        self.loops = RedirectLoops(self.store, self.traffic, self.problems)
        parts = EdgeParts(
            endpoints=self.monitor.endpoints,
            certificates=self.certificates,
            counts=EdgeCounts(self.traffic, self.access),
            remark=self.logs.notice,
            publish=self.events.publish,
            pushes=self.pushes.targets,
            push=self.pushes.take,
            reserved_changed=self.monitor.reserved_changed,
            wake=self.monitor.wake,
            releases=ReleaseFiles(base.home.apps),
            surveys=home / ASSETS_DIRECTORY,
            looped=self.loops.add,
        )
        self.edges = Edges(
            self.reactor,
            self.clock,
            launch,
            parts,
            http=base.listening.http,
            https=base.listening.https,
            begin=Begin(0, base.secret("worker"), base.ports, open_files),
            kept=self.left.kept,
        )
        self.events.subscribe(self.edges.caches.follow)
        self.events.subscribe(self.edges.assets.follow)
        tls = UpstreamTlsContexts(self.clock)
        self.balancer = BalancerPart(
            self.store,
            base.settings.balancer_engine,
            self.reactor,
            self.clock,
            home / BALANCER_FILE,
            events=self.events,
            handshakes=lambda name: tls.upstream_tls(
                Tls(server_name=name, verify=False)
            ).handshake(),
            run=self.run_hook,
        )

    def _make_sites(self) -> None:
        base, home = self.base, self.base.home.path
        sources: dict[str, AppSource] = dict.fromkeys(PROGRAMS, self.monitor)
        self.apps = Apps({**sources, PROXY: self.edges.servers, STATIC: StaticApps(self.traffic)})
        self.history = HistoryKeeper(
            home / HISTORY_FILE,
            self.clock,
            self.traffic,
            self.apps.usage,
            in_thread=deferToThread,
        )
        self.builds = Builds(
            home / BUILDS_DIRECTORY,
            lambda name: name in self.store.document.apps,
        )
        self.intrusions = Intrusions(
            home / SIGNS_DIRECTORY,
            self.clock,
            deferToThread,
            self.events,
            describe=partial(describe, base.home.apps, base.home.run),
            workers=self._pids,
            remark=self.logs.notice,
        )
        self.sites = SiteData(
            home / COPIES_DIRECTORY,
            base.home.apps,
            self.store,
            self.apps,
            data=self.data,
            releases=self.releases,
            nodes=self.nodes,
            databases=self.databases,
            certificates=self.certificates,
            secrets=self.secrets,
            facts=self.analyzer.of,
            alert=lambda name, text: self.events.publish("backup", text, name, outcome="failed"),
            merged=lambda name, app, release: on_release(name, app, release)[0],
            adopted=lambda *site: self.controller.machines.adopted(*site),  # noqa: PLW0108 - made later
            workers=self._pids,
            commands=self.commands,
            clock=self.clock,
            in_thread=deferToThread,
        )

    def _make_control(self) -> None:
        base, home = self.base, self.base.home.path
        self.audits = Audits(
            Runner(self.reactor, self.clock),
            self.clock,
            home / AUDITS_DIRECTORY,
            base.home.apps,
            runtime=self.runtime,
            events=self.events,
            facts=self.analyzer.of,
            runs_here=lambda app: self.controller.machines.runs_here(app),  # noqa: PLW0108 - made later
            leads=lambda app: self.controller.machines.updates_here(app),  # noqa: PLW0108 - made later
            checked=lambda name: self.controller.release_commands.security.follow_check(name),  # noqa: PLW0108 - made later
        )
        self.interruptions = Interruptions(
            home / DEPLOYMENTS_FILE, self.store, self.sites.copies, self.problems.look
        )
        self.controller = Controller(
            ControlParts(
                store=self.store,
                apps=self.apps,
                logs=self.logs,
                access=self.access,
                releases=self.releases,
                nodes=self.nodes,
                data=self.data,
                clock=self.clock,
                in_thread=deferToThread,
                overrides=base.overrides,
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
                    self.home_pages.note,
                    logins=self.databases.placeholders,
                    latest_facts=self.analyzer.latest,
                ),
                builds=self.builds,
                databases=self.databases,
                certificate=self.certificates.app_certificate,
                isolation_fault=self.confiner.ports.outgoing.fault,
                push_secret=self.secrets.push,
                renew=self.upgrade,
                confinement=lambda: in_force(
                    self.confiner, self.monitor.apps.values(), self.controller.machines.runs_here
                ),
                sites=self.sites,
                audits=self.audits,
                run_job=self.monitor.run_job,
                commands=self.commands,
                findings=(
                    self.audits.findings,
                    self.intrusions.findings,
                    partial(interrupted_renewal, self.secrets),
                ),
                problems=self.problems.of_app,
                building=self.intrusions.building,
                watch=DataGuard(base.home.apps, self.databases, self.clock, deferToThread).watch,
                interruptions=self.interruptions,
                facts=self.analyzer.of,
            )
        )
        self.backups = Backups(
            self.reactor,
            self.clock,
            home,
            self.store,
            self.sites,
            configure=self.controller.configure,
            status_of=lambda name: self.controller.status(name)[0],
            events=self.events,
            actions=self.actions,
            seed=base.secret("backups"),
            renames=self.rename_journal.renames,
            in_thread=deferToThread,
            runs_here=self.controller.machines.runs_here,
            ready=self.controller.machines.until_member,
            check_here=self.controller.machines.check_restorable,
            elsewhere=lambda name: {
                remote.login.engine: remote.machine for remote in self.databases.remote(name)
            },
            files_elsewhere=self.controller.machines.files_elsewhere,
            hosted=lambda name: [login.engine for login in self.databases.of(name)],
            is_out=lambda: self.effective.is_out,
            member=self.cluster.machine_name if self.cluster else "",
            locked=self.controller.release_commands.restoring,
            is_locked=self.controller.is_locked,
            users_changed=lambda: self.api.users.read(),  # noqa: PLW0108 - made later
        )
        self.storage = self.controller.storage(
            base.home, Runner(self.reactor, self.clock), self.backups.status
        )
        tools = MoveContext(
            clock=self.clock,
            directory=home / MOVES_DIRECTORY,
            copied=home / COPIES_DIRECTORY,
            store=self.store,
            data=self.sites,
            copies=self.sites,
            ports=lambda: base.ports,
            start=self.controller.start,
            locked=self.controller.locked,
            in_thread=deferToThread,
        )
        self.moves = Moves(tools, lambda: self.cluster is not None)

    def _make_renames(self) -> None:
        self.renames = Renames(
            journal=self.rename_journal,
            retries=self.base.retries,
            files=AppFiles(self.base.home),
            store=self.store,
            clock=self.clock,
            controller=self.controller,
            apps=self.apps,
            data=self.data,
            sites=self.sites,
            databases=self.databases,
            backups=self.backups,
            interruptions=self.interruptions,
            logs=self.logs,
            access=self.access,
            history=self.history,
            actions=self.actions,
            is_member=self.cluster is not None,
            is_cloning=lambda: bool(self.unfinished_clones.names),
        )

    def _engines(self, servers: Path) -> Mapping[str, Callable[[], IDatabaseEngine]]:
        makers: Mapping[str, IDatabaseEngineMaker] = plugins(IDatabaseEngineMaker)
        return {
            name: partial(maker.make, self.reactor, self.clock, servers / name)
            for name, maker in makers.items()
        }

    def public_url(self, name: str, app: App) -> str:
        is_behind_proxy = self.store.document.settings.trusted_proxies
        ports = USUAL_PORTS if is_behind_proxy else self.base.settings.ports(root=os.geteuid() == 0)
        return public_url(name, app, ports, self.certificates.has_certificate)

    async def _commanded_app(self, name: str) -> BaseApp:
        await self.controller.workers.prepare_command(name)
        app = self.apps.find(name)
        assert isinstance(app, BaseApp), "it has a program"
        return app

    def _is_at_rest(self, name: str) -> bool:
        """Return whether an app is deleted, stopped, in maintenance or being deployed."""
        return bool(self._closed(name)) or self.controller.is_locked(name)

    def _closed(self, name: str) -> str:
        app = self.store.document.apps.get(name)
        if app is None:
            return "was renamed" if name in self.store.document.former_names() else "was deleted"
        if not app.running:
            return "is stopped"
        return "" if app.maintenance is None else "is in maintenance"

    def _retry(self, app: str) -> None:
        """Start an app whose Node was missing, if it still exists."""
        with suppress(NotFoundError):
            self.apps.find(app).retry()

    def _pids(self, app: str) -> tuple[int, ...]:
        """Return the ids of an app's processes; none if it was deleted."""
        with suppress(NotFoundError):
            workers = self.apps.find(app).status().all_workers
            return tuple(worker.pid for worker in workers if worker.pid is not None)
        return ()

    def upgrade(self) -> Deferred[None]:
        """Replace the service with the installed version of ood."""
        return self.in_place.upgrade()
