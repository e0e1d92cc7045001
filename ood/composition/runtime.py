"""Creates the services that build and run apps: Node.js, databases, releases and workers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from twisted.internet.threads import deferToThread

from ood.common.paths import COMMANDS_SOCKET, DATABASES_DIRECTORY, DATABASES_FILE, NODES_DIRECTORY
from ood.common.registry import plugins
from ood.common.worker_starts import WorkerStarts
from ood.composition.effective_document import EffectiveDocument
from ood.composition.foundation import SharedResources
from ood.composition.records import RecordsSubsystem
from ood.control.apps.registry import AppRegistry
from ood.control.controller import Controller
from ood.control.deploying.handover import WorkerFileHandover
from ood.control.settings.ordinary_values import is_ordinary_change
from ood.databases.connection_room import connection_shortage
from ood.databases.service import Databases
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.store import ReleaseStore
from ood.detect.analyzer.service import Analyzer
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker
from ood.model.data.env_references import database_references
from ood.model.data.persistent_files import Storage, WorkerFiles
from ood.model.document import App
from ood.model.logins import Login
from ood.persistent_files.service import AppData, rescue_written_files
from ood.procmon.baseapp import BaseApp, state_file_path
from ood.procmon.commands import CommandService
from ood.procmon.context import MonitorContext
from ood.procmon.fdstore.store import FdStore
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.serving_settings import ServingSettings
from ood.procmon.upgrade import InheritedWorkers, UpgradeState
from ood.system.command import NodeRuntime
from ood.system.cputime import CpuMeter
from ood.system.oomkiller import OomKiller
from ood.system.runner import Runner
from ood.system.sandbox.sandboxer import Sandboxer


class RuntimeSubsystem:
    """The services that build and run apps: Node.js, databases, releases and workers."""

    def __init__(
        self,
        base: SharedResources,
        store: IStore,
        records: RecordsSubsystem,
        *,
        fdstore: FdStore,
        inheritance: UpgradeState,
        public_url: Callable[[str, App], str],
        apps: Callable[[], AppRegistry],
        controller: Callable[[], Controller],
    ) -> None:
        self._apps, self._controller = apps, controller
        home = base.home.path
        self.node = NodeRuntime(versions=home / NODES_DIRECTORY)
        self.nodes = NodeVersions(
            base.reactor,
            base.clock,
            deferToThread,
            self.node,
            restored=self._retry,
            settle=lambda app: controller().nodes.select_version(app),  # noqa: PLW0108 - created later
        )
        self.data = AppData(
            base.reactor,
            base.clock,
            base.home.apps,
            deferToThread,
            lambda app: self.commands.releases(app),  # noqa: PLW0108 - created later
            configured=lambda: store.document.apps,
            starts=lambda app: WorkerStarts(state_file_path(base.home.run, "starts", app)),
        )
        servers = home / DATABASES_DIRECTORY
        self.databases = Databases(
            home / DATABASES_FILE,
            servers,
            partial(_engines, base, servers),
            lambda: store.document.apps,
        )
        self.sandboxer = Sandboxer(base.home.apps, home)
        self.sandboxer.ports.databases_of = self.databases.ports
        self.sandboxer.ports.logins_of = self._logins
        self.sandboxer.ports.configured = lambda: store.document.apps
        self.databases.changed = self.sandboxer.ports.repair
        self.analyzer = Analyzer(Runner(base.reactor, base.clock), base.home.apps)
        store.subscribe(self.analyzer.converge)
        self.memory = OomKiller(base.clock)
        self.cpu = CpuMeter(inheritance.cpu_seconds)
        self.releases = ReleaseStore(
            base.reactor,
            base.clock,
            base.home.apps,
            rescue_written_files,
            runtime=self.node,
            nodes=self.nodes,
            sandboxer=self.sandboxer,
            analyzer=self.analyzer,
            in_thread=deferToThread,
            memory=self.memory,
            cpu=self.cpu,
            run=str(base.home.run),
            databases=self.databases,
            settings=lambda: store.document.settings,
            configured=lambda: store.document.apps,
            url=public_url,
        )
        self.effective = EffectiveDocument(base.overrides, self.releases.placed)
        self.public_url = public_url
        self.context = context = MonitorContext(
            base.reactor,
            base.clock,
            base.home.run,
            records.logs,
            runtime=self.node,
            events=base.events,
            traffic=records.traffic,
            sandboxer=self.sandboxer,
            memory=self.memory,
            cpu=self.cpu,
            logins=self.databases.placeholders,
            analyzer=self.analyzer,
            found_ports=lambda app, ports: controller().workers.record_ports(app, ports),  # noqa: PLW0108 - created later
            found_exclusive=lambda app: controller().workers.mark_single_instance(app),  # noqa: PLW0108 - created later
            has_other_owner=self.data.has_other_owner,
            between_workers=WorkerFileHandover(store, self.data).between_workers,
            inherited_workers=InheritedWorkers(inheritance.workers, inheritance.joining),
            store=fdstore,
            serving=ServingSettings(
                base.settings_records,
                lambda: store.document.apps,
                self.releases.placed,
                is_ordinary_change,
                records.home_pages.has_worked,
            ),
            connection_shortage=partial(connection_shortage, self.databases, base.clock),
            find_storage=self._find_storage,
        )
        self.monitor = ProcessMonitor(context, self.data.settle)
        base.settings_records.changed = self.monitor.refresh_fallback
        self.commands = CommandService(
            context, home / COMMANDS_SOCKET, self._commanded_app, self.monitor.busy_releases
        )

    async def _commanded_app(self, name: str) -> BaseApp:
        await self._controller().workers.prepare_command(name)
        app = self._apps().find(name)
        assert isinstance(app, BaseApp), "it has a program"
        return app

    async def _find_storage(self, name: str, app: App, workers: WorkerFiles) -> Storage:
        has_server = bool(self._logins(name)) or any(database_references(app.env))
        return await self.data.storage(name, app, workers, has_server=has_server)

    def _logins(self, app: str) -> list[Login]:
        remote = (login for one in self.databases.remote(app) for login in (one.login, one.here))
        return [*self.databases.stored(app), *remote]

    def _retry(self, app: str) -> None:
        """Start an app whose Node was missing, if it still exists."""
        with suppress(NotFoundError):
            self._apps().find(app).retry()


def _engines(base: SharedResources, servers: Path) -> Mapping[str, Callable[[], IDatabaseEngine]]:
    makers: Mapping[str, IDatabaseEngineMaker] = plugins(IDatabaseEngineMaker)
    return {
        name: partial(maker.make, base.reactor, base.clock, servers / name)
        for name, maker in makers.items()
    }
