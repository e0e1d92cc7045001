"""Creates the parts that build and run apps: Node.js, databases, releases and workers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from twisted.internet.threads import deferToThread

from ood.analyzer.service import Analyzer
from ood.common.paths import COMMANDS_SOCKET, DATABASES_DIRECTORY, DATABASES_FILE, NODES_DIRECTORY
from ood.common.registry import plugins
from ood.composition.effective_document import EffectiveDocument
from ood.composition.foundation import Foundation
from ood.composition.records import Records
from ood.control.apps.registry import Apps
from ood.control.controller import Controller
from ood.control.deploying.handover import Handover
from ood.data.appdata.store import AppData, rescue
from ood.data.databases import Databases
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.store import ReleaseStore
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.interfaces.data import IDatabaseEngine, IDatabaseEngineMaker
from ood.model.document import App
from ood.model.logins import Login
from ood.procmon.baseapp import BaseApp
from ood.procmon.commands import Commands
from ood.procmon.context import MonitorContext
from ood.procmon.fdstore.store import FdStore
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.upgrade import Inheritance, InheritedWorkers
from ood.system.command import NodeRuntime
from ood.system.confinement.confiner import Confiner
from ood.system.memoryguard import MemoryGuard
from ood.system.runner import Runner


class Runtime:
    def __init__(
        self,
        base: Foundation,
        store: IStore,
        records: Records,
        *,
        fdstore: FdStore,
        left: Inheritance,
        public_url: Callable[[str, App], str],
        apps: Callable[[], Apps],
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
            settle=lambda app: controller().nodes.settle(app),  # noqa: PLW0108 - created later
        )
        self.data = AppData(
            base.reactor,
            base.clock,
            base.home.apps,
            deferToThread,
            lambda app: self.commands.releases(app),  # noqa: PLW0108 - created later
            configured=lambda: store.document.apps,
        )
        servers = home / DATABASES_DIRECTORY
        self.databases = Databases(
            home / DATABASES_FILE,
            servers,
            partial(_engines, base, servers),
            lambda: store.document.apps,
        )
        self.confiner = Confiner(base.home.apps, home)
        self.confiner.ports.databases_of = self.databases.ports
        self.confiner.ports.logins_of = self._logins
        self.confiner.ports.configured = lambda: store.document.apps
        self.databases.changed = self.confiner.ports.repair
        self.analyzer = Analyzer(Runner(base.reactor, base.clock), base.home.apps)
        self.memory = MemoryGuard(base.clock)
        self.releases = ReleaseStore(
            base.reactor,
            base.clock,
            base.home.apps,
            rescue,
            runtime=self.node,
            nodes=self.nodes,
            confiner=self.confiner,
            analyzer=self.analyzer,
            in_thread=deferToThread,
            memory=self.memory,
            run=str(base.home.run),
            databases=self.databases,
            settings=lambda: store.document.settings,
            url=public_url,
        )
        self.effective = EffectiveDocument(base.overrides, self.releases.placed)
        context = MonitorContext(
            base.reactor,
            base.clock,
            base.home.run,
            records.logs,
            runtime=self.node,
            events=base.events,
            traffic=records.traffic,
            confiner=self.confiner,
            memory=self.memory,
            logins=self.databases.placeholders,
            analyzer=self.analyzer,
            found_exclusive=lambda app: controller().workers.found_exclusive(app),  # noqa: PLW0108 - created later
            has_other_owner=self.data.has_other_owner,
            between_workers=Handover(store, self.data).between_workers,
            inherited_workers=InheritedWorkers(left.workers, left.joining),
            store=fdstore,
        )
        self.monitor = ProcessMonitor(context, self.data.settle)
        self.commands = Commands(
            context, home / COMMANDS_SOCKET, self._commanded_app, self.monitor.busy_releases
        )

    async def _commanded_app(self, name: str) -> BaseApp:
        await self._controller().workers.prepare_command(name)
        app = self._apps().find(name)
        assert isinstance(app, BaseApp), "it has a program"
        return app

    def _logins(self, app: str) -> list[Login]:
        remote = (login for one in self.databases.remote(app) for login in (one.login, one.here))
        return [*self.databases.stored(app), *remote]

    def _retry(self, app: str) -> None:
        """Start an app whose Node was missing, if it still exists."""
        with suppress(NotFoundError):
            self._apps().find(app).retry()


def _engines(base: Foundation, servers: Path) -> Mapping[str, Callable[[], IDatabaseEngine]]:
    makers: Mapping[str, IDatabaseEngineMaker] = plugins(IDatabaseEngineMaker)
    return {
        name: partial(maker.make, base.reactor, base.clock, servers / name)
        for name, maker in makers.items()
    }
