"""Creates all subsystems of the service in dependency order."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.api.publiclistener import PublicListener
from ood.api.site import Api
from ood.backups.moves.service import Moves
from ood.common.home import StateDirectory
from ood.common.paths import MEMBER_FILE, NOTIFY_DIRECTORY, PASSIVE_FILE
from ood.composition.app_state import AppStateSubsystem
from ood.composition.backups import make_backups, make_moves
from ood.composition.clones import CloneSubsystem
from ood.composition.control import ControlSubsystem
from ood.composition.foundation import SharedResources
from ood.composition.network import NetworkSubsystem
from ood.composition.notify import collect_evidence
from ood.composition.records import RecordsSubsystem
from ood.composition.runtime import RuntimeSubsystem
from ood.composition.upgrade import InPlaceUpgrade
from ood.composition.usage import make_usage_recorder
from ood.control.apps.guarded_store import GuardedStore
from ood.control.controller import Controller
from ood.control.housekeeping.storage import StorageReports
from ood.control.renames.files import FileRenamer
from ood.control.renames.service import RenameService
from ood.control.settings.recording import RecordingStore
from ood.model.deployment.public_url import USUAL_PORTS, public_url
from ood.model.document import App
from ood.net.systemd import SystemdNotifier
from ood.notify.senders import NotificationSender
from ood.notify.service import Notifier, NotifierDependencies
from ood.procmon.fdstore.store import FdStore
from ood.procmon.upgrade import UpgradeState
from ood.proxysupervisor.helper import ForkServer
from ood.store.config_file import LastGoodDocument
from ood.system.runner import Runner

if TYPE_CHECKING:
    from ood.cluster.features.lifecycle.detached import DetachedMember
    from ood.cluster.features.subsystem import ClusterSubsystem


class Subsystems:
    """Creates and holds all subsystems of the service, grouped by subject.

    A group that depends on a later one gets a function that returns it, and must not call that
    function in its constructor.

    :param home: the state directory, opened.
    :param overrides: command line options that replace settings, by their key.
    :param open_files: this process's limit of descriptors.
    :param systemd: the service manager's notification interface.
    :param launch: starts proxy processes.
    :param fdstore: keeps workers' descriptors open if this process is killed.
    :param inheritance: what the previous version of ood left behind.
    :ivar in_place: replaces the service; set when all subsystems are composed, as are ``api`` and
        ``public``.
    :raises OodError: the document can't be read, or a port can't be bound.
    """

    controller: Controller
    state: AppStateSubsystem
    cloning: CloneSubsystem
    moves: Moves
    storage: StorageReports
    in_place: InPlaceUpgrade
    api: Api
    public: PublicListener

    def __init__(
        self,
        reactor: Any,
        home: StateDirectory,
        overrides: Mapping[str, int],
        open_files: int,
        systemd: SystemdNotifier,
        *,
        launch: ForkServer,
        fdstore: FdStore,
        inheritance: UpgradeState,
    ) -> None:
        self.base = base = SharedResources(reactor, home, overrides, systemd)
        self.reactor, self.clock, self.events = reactor, base.clock, base.events
        self.fdstore = fdstore
        self.inheritance = inheritance
        visitors = (*base.listening.http, *base.listening.https)
        fdstore.keep_listening([sock.fileno() for sock in visitors])
        self.cluster = self._find_cluster()
        self.machine_name = self.cluster.machine_name if self.cluster else ""
        recording = RecordingStore(
            self.cluster.store if self.cluster else base.file,
            base.settings_records,
            self.machine_name,
            LastGoodDocument(home.path).read(),
        )
        self.store = GuardedStore(recording, lambda: self.controller.deps)
        self.records = RecordsSubsystem(
            base,
            self.store,
            controller=lambda: self.controller,
            secrets=lambda app: self.state.masker.secrets(app),  # noqa: PLW0108 - created later
        )
        self._make_notifier()
        self._make_serving(launch, open_files)
        self._make_commands()

    def _make_serving(self, launch: ForkServer, open_files: int) -> None:
        base, store, records = self.base, self.store, self.records
        self.runtime = RuntimeSubsystem(
            base,
            store,
            records,
            fdstore=self.fdstore,
            inheritance=self.inheritance,
            public_url=self.public_url,
            apps=lambda: self.state.apps,
            controller=lambda: self.controller,
        )
        self.network = NetworkSubsystem(
            base,
            store,
            records,
            self.runtime.monitor,
            launch=launch,
            open_files=open_files,
            inheritance=self.inheritance,
            controller=lambda: self.controller,
            preview_queue=lambda: self.cloning.preview_queue,
        )
        self.state = AppStateSubsystem(
            base,
            store,
            records=records,
            runtime=self.runtime,
            network=self.network,
            controller=lambda: self.controller,
        )

    def _make_commands(self) -> None:
        base, store, archives = self.base, self.store, self.state.archives
        self.control = ControlSubsystem(
            base,
            store,
            records=self.records,
            runtime=self.runtime,
            network=self.network,
            state=self.state,
            notifier=self.notifier,
            upgrade=self.upgrade,
            moves=lambda: self.moves,
        )
        self.controller = controller = self.control.controller
        self.usage = make_usage_recorder(
            base,
            store,
            self.state.apps,
            records=self.records,
            runtime=self.runtime,
            proxies=self.network.proxies,
            storage=lambda: self.storage,
        )
        self.backups = make_backups(
            base,
            store,
            archives,
            controller,
            records=self.records,
            runtime=self.runtime,
            member=self.machine_name,
            usage=self.usage,
            api=lambda: self.api,
        )
        self.storage = controller.make_storage_reports(
            base.home, Runner(self.reactor, self.clock), self.backups.status
        )
        self.moves = make_moves(
            base,
            store,
            archives,
            controller,
            apps=self.state.apps,
            network=self.network,
            is_member=self.cluster is not None,
        )
        store.checks.append(self.moves.check_change)
        self._make_renames()
        self.cloning = CloneSubsystem(
            base,
            store,
            controller,
            records=self.records,
            archives=archives,
            databases=self.runtime.databases,
            storage=self.storage,
            sender=self._sender,
            public_url=self.public_url,
        )

    def _make_notifier(self) -> None:
        around = NotifierDependencies(
            evidence=lambda app: collect_evidence(
                self.store, self.state.apps, self.records.logs, self.state.masker, app
            ),
            problems=self.records.problems.unresolved,
            is_temporary=lambda app: app in self.records.unfinished_clones,
            announced=self.records.problems.announced,
            is_explained=self.records.problems.explains,
            is_busy=lambda app: self.controller.locks.is_locked(app),  # noqa: PLW0108 - created later
            obstacle=lambda: self.network.proxies.obstacle(),  # noqa: PLW0108 - created later
        )
        run = Runner(self.reactor, self.clock).run_as_service
        self._sender = NotificationSender(self.reactor, self.clock, run, socket.gethostname())
        self.notifier = Notifier(
            self.base.home.path / NOTIFY_DIRECTORY,
            self.clock,
            self.events,
            self._sender,
            pace=self.records.problems.clock,
            deps=around,
        )

    def _make_renames(self) -> None:
        self.renames = RenameService(
            journal=self.records.rename_journal,
            retries=self.base.retries,
            files=FileRenamer(self.base.home),
            store=self.store,
            clock=self.clock,
            controller=self.controller,
            apps=self.state.apps,
            data=self.runtime.data,
            snapshots=self.state.archives,
            databases=self.runtime.databases,
            backups=self.backups,
            interruptions=self.control.interruptions,
            logs=self.records.logs,
            access=self.records.access,
            history=self.state.history,
            usage=self.usage,
            actions=self.records.actions,
            is_member=self.cluster is not None,
            is_cloning=lambda: bool(self.records.unfinished_clones.names),
        )

    def _find_cluster(self) -> ClusterSubsystem | DetachedMember | None:
        base = self.base
        if not any((base.home.path / name).exists() for name in (MEMBER_FILE, PASSIVE_FILE)):
            return None
        from ood.cluster.features.subsystem import make_cluster_subsystem  # noqa: PLC0415 - only members load it

        return make_cluster_subsystem(
            base.reactor, base.clock, base.home, base.file, restart_service=self.upgrade
        )

    def is_working(self) -> bool:
        """Whether ood is deploying or backing up, which loads the server for a while."""
        return self.controller.locks.busy or self.backups.is_busy

    def public_url(self, name: str, app: App) -> str:
        """Return ``{url}``; a component without a domain is reached through its parent."""
        if app.part_of and app.serves_http and not (app.domains or "." in name):
            name, parent = app.part_of, self.store.document.apps.get(app.part_of, App())
            app = replace(parent, https="only") if app.https == "only" else parent
        settings, certificates = self.store.document.settings, self.network.certificates
        own_ports = self.base.settings.ports(root=os.geteuid() == 0)
        return public_url(
            name,
            app,
            USUAL_PORTS if settings.trusted_proxies else own_ports,
            lambda host: settings.is_tunnelled(host) or certificates.has_certificate(host),
        )

    def upgrade(self) -> Deferred[None]:
        """Replace the service with the installed version of ood."""
        return self.in_place.upgrade()
