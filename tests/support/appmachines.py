"""In-process cluster machines whose apps are fakes without processes.

Documents, releases and the messages between machines are real.
"""

from __future__ import annotations

from collections.abc import Mapping
from getpass import getuser
from pathlib import Path
from signal import Signals
from types import SimpleNamespace
from typing import Any, cast

from msgspec import structs
from twisted.internet import reactor
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from zope.interface import implementer

from ood.cluster.features.apps import connect
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.control.apps.registry import AppRegistry
from ood.databases.service import Databases
from ood.deploy.releases.files import ReleaseFiles
from ood.deploy.store import ReleaseStore
from ood.detect.analyzer.service import Analyzer
from ood.errors import WorkerError
from ood.events.bus import EventBus
from ood.interfaces import IApp
from ood.model.apps.types import PROGRAMS, PROXY
from ood.model.death import DeathList
from ood.model.deployment.release import DeployOrder
from ood.model.deployment.verification import Verification
from ood.model.document import App, Document
from ood.model.status import AppStatus
from ood.persistent_files.service import rescue_written_files
from ood.procmon.logs import Logs
from ood.store.config_file import FileStore
from ood.system.runner import Runner
from ood.testing.appdata import MemoryAppData
from ood.testing.nodes import MemoryNodeVersions
from tests.cluster.support import ChannelCase, Member, until
from tests.support.caches import MemoryCaches
from tests.support.cluster import SharedValues
from tests.support.control import IdleProxy, make_controller


@implementer(IApp)
class Program:
    """A fake app whose workers start instantly.

    :ivar broken: whether new workers fail to start.
    :ivar held: a Deferred that restarts wait for, if any.
    :ivar waiting: whether a restart is waiting for ``held``.
    :ivar runs: the configuration that the workers run; None if there are no workers.
    :ivar history: every release that the workers ran, with repetitions.
    :ivar signals: names of the signals received.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.wanted = App()
        self.runs: App | None = None
        self.history: list[str | None] = []
        self.broken = False
        self.held: Deferred[None] | None = None
        self.waiting = False
        self.signals: list[str] = []

    def converge(self, app: App) -> None:
        self.wanted = app
        if not app.running:
            self.runs = None
        elif self.runs is None:
            self._take(app)

    def _take(self, app: App) -> None:
        self.runs = app
        self.history.append(app.release)

    def settled(self) -> Deferred[None]:
        return succeed(None)

    def retry(self) -> None: ...

    def run_now(self) -> None: ...

    def connect(self) -> None: ...

    async def send_signal(self, number: Signals) -> None:
        self.signals.append(number.name)

    def restart(
        self, candidate: App | None = None, _: Verification = Verification.SKIP
    ) -> Deferred[None]:
        return Deferred.fromCoroutine(self._restart(candidate or self.wanted))

    async def _restart(self, app: App) -> None:
        if self.held is not None:
            self.waiting = True
            await self.held
            self.waiting = False
        if self.broken or not Path(app.cwd, str(app.script)).is_file():
            raise WorkerError(f"{self.name} exited with status 1", log=("boom",))
        self.wanted = app
        self._take(app)

    def status(self) -> AppStatus:
        running = self.runs is not None
        return AppStatus(
            name=self.name,
            state="online" if running else "stopped",
            running=self.wanted.running,
            wanted=1,
            port=self.wanted.port,
            user="",
            release=self.wanted.release or "",
            pending_restart=self.runs is not None and self.runs.release != self.wanted.release,
        )

    def deaths(self) -> DeathList:
        return DeathList()


class Programs:
    """The apps of a machine."""

    def __init__(self) -> None:
        self.apps: Mapping[str, Any] = {}

    def converge(self, document: Document) -> None:
        self.apps = {name: self.apps.get(name) or Program(name) for name in document.apps}
        for name, app in document.apps.items():
            self.apps[name].converge(app)


class AppMachine:
    """One machine of the cluster.

    :ivar store: the document store, shared by all machines.
    """

    def __init__(self, member: Member, store: FileStore, shared: SharedValues) -> None:
        self.member = member
        self.name = member.machine.name
        self.store = store
        self.home = home = member.directory / "home"
        home.mkdir(parents=True, exist_ok=True)
        clock = member.clock
        self.programs = Programs()
        self.apps = AppRegistry(dict.fromkeys((*PROGRAMS, PROXY), self.programs))
        self.files = ReleaseFiles(home / "apps")
        self.releases = ReleaseStore(reactor, clock, home / "apps", rescue_written_files)
        self.data = MemoryAppData()
        self.logs = Logs(home / "logs", clock, maybeDeferred)
        self.nodes = MemoryNodeVersions()
        self.caches = MemoryCaches()
        self.releases.setServiceParent(member.service)
        self.controller = make_controller(
            home,
            store,
            apps=self.apps,
            logs=self.logs,
            releases=self.releases,
            analyzer=Analyzer(Runner(reactor, clock), home / "apps"),
            nodes=self.nodes,
            data=self.data,
            clock=clock,
            proxy=IdleProxy(caches=self.caches),
        )
        parts = SimpleNamespace(
            reactor=reactor,
            clock=clock,
            home=SimpleNamespace(path=home, apps=home / "apps"),
            service=member.service,
            store=store,
            apps=self.apps,
            controller=self.controller,
            releases=self.releases,
            data=self.data,
            databases=Databases(home / "databases.json", home / "servers", dict),
            nodes=self.nodes,
            logs=self.logs,
            api=member.api,
            events=EventBus(),
            proxies=SimpleNamespace(caches=self.caches),
        )
        channel = member.channel
        connect(
            ClusterContext(channel.members, shared, channel.routes),
            cast(FeatureDependencies, parts),
        )
        self._unsubscribe = store.subscribe(self._converge)
        self._converge(store.document)

    def _converge(self, document: Document) -> None:
        apps = {name: self.releases.placed(name, app) for name, app in document.apps.items()}
        self.apps.converge(structs.replace(document, apps=apps))

    def program(self, name: str = "shop") -> Program:
        return cast(Program, self.programs.apps[name])

    def stop(self) -> Deferred[None]:
        self._unsubscribe()
        return self.member.stop()


class AppsCase(ChannelCase):
    """Base class for tests of apps on several machines."""

    def setUp(self) -> None:
        super().setUp()
        self.site = self.directory / "site"
        self.site.mkdir(parents=True)
        self.write("// 1")
        self.store = FileStore(self.directory, maybeDeferred)

    async def begin(self, *names: str) -> list[AppMachine]:
        """Start machines and wait until they all answer each other."""
        members = [self.make(name) for name in names]
        machines = [AppMachine(member, self.store, self.shared) for member in members]
        for member in members:
            if member is not members[0]:
                await members[0].channel.roster.add(member.machine, member.identity.pin)
            member.start()
        await until(lambda: all(one.members.answering == {*names} for one in members))
        return machines

    def restarted(self, machine: AppMachine) -> AppMachine:
        """Start a machine that has been stopped."""
        member = self.make(machine.name, machine.member.machine, machine.member.identity.key)
        again = AppMachine(member, self.store, self.shared)
        member.start()
        return again

    async def shop(self, machine: AppMachine, **values: Any) -> str:
        """Create and start the app ``shop``; return its release."""
        order = DeployOrder(source=str(self.site))
        wanted = {"script": "server.js", "user": getuser(), **values}
        await machine.controller.init_from("shop", order, wanted, lambda _: None)
        await machine.controller.start("shop")
        return self.release()

    def release(self) -> str:
        """Return the release that the document names."""
        return str(self.store.document.apps["shop"].release)

    def deploy(self, machine: AppMachine, text: str = "// 2") -> Deferred[AppStatus]:
        self.write(text)
        return machine.controller.deploy("shop", DeployOrder(), lambda _: None)

    def write(self, text: str) -> None:
        (self.site / "server.js").write_text(text)
