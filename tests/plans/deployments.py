"""Real drafts of releases, without a service, database servers or the project's commands."""

from __future__ import annotations

import subprocess
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from twisted.internet.task import Clock

from ood.control.deploying.pipeline import dry_run
from ood.databases.clients import DatabaseError
from ood.databases.service import Databases
from ood.deploy.releases.api_url_rewrite import FIND
from ood.deploy.store import ReleaseStore
from ood.detect.analysis import analyse_project
from ood.detect.analyzer.service import Analyzer
from ood.detect.core.project import BrokenPackageError
from ood.detect.directory import DiskFiles
from ood.detect.facts import Facts
from ood.detect.request import AnalysisRequest
from ood.errors import ReleaseError
from ood.interfaces import IReleaseDraft
from ood.model.deployment.release import DeployOrder, Release
from ood.model.document import App
from ood.model.logins import Login
from ood.model.plan import Plan
from ood.system.accounts import SystemUser
from ood.system.command import ResolvedCommand
from ood.system.command_result import CommandResult
from tests.support.sources import write_sources

T = TypeVar("T")

NAME = "shop.example"
FILE_COMMANDS = {"cp", "ln", "mkdir", "mv", "rm"}


def result_of(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("the deployment waits for the reactor")


class InProcessAnalyzer(Analyzer):
    """Unlike the real one, it lets a detector's exception through."""

    def prestart(self, root: str, account: SystemUser, *, at_once: bool) -> Any:
        return nullcontext()

    async def analyse(self, request: AnalysisRequest, account: SystemUser) -> Facts:
        files = DiskFiles(Path(request.root), inside_only=True, hidden=request.hidden)
        try:
            return msgspec.json.decode(
                msgspec.json.encode(analyse_project(files, request)), type=Facts
            )
        except BrokenPackageError as error:
            raise ReleaseError(str(error)) from None


class FileRunner:
    """Runs ood's own commands on files; all others succeed without running."""

    clock = Clock()

    async def run(self, command: ResolvedCommand, env: Any, **options: Any) -> CommandResult:
        program, *arguments = command.argv
        if Path(program).name in FILE_COMMANDS:
            subprocess.run(command.argv, cwd=command.cwd, check=True)
        elif FIND in arguments:
            for line in subprocess.check_output(command.argv, cwd=command.cwd, text=True).split():
                options["on_line"](line)
        elif "--prefix" in arguments and "/managers/" in arguments[-2]:
            prefix = Path(arguments[-2])
            manager = f"node_modules/.bin/{prefix.name.partition('@')[0]}"
            write_sources(prefix, {manager: ""})
            (prefix / manager).chmod(0o755)
        return CommandResult(status=0)


@dataclass
class MemoryEngine:
    """A server with at most the app's own database."""

    name: str
    title: str
    schemes: tuple[str, ...]
    port: int
    rows: Mapping[str, int] = field(default_factory=dict)

    async def login(self, name: str) -> Login:
        credentials = {"database": "shop", "user": "shop", "password": "generated"}
        return Login(engine=self.name, host="127.0.0.1", port=self.port, **credentials)

    async def create(self, login: Login) -> None:
        pass

    async def check(self, login: Login) -> None:
        if login.password != "generated":
            raise DatabaseError("password authentication failed")

    async def counts(self, login: Login) -> Mapping[str, int]:
        return self.rows


class Deployments:
    """Plans and deploys one app.

    :ivar sources: the project's directory.
    :ivar built: the files that its build makes.
    """

    def __init__(self, home: Path) -> None:
        self.sources, self._apps = home / "sources", home / "apps"
        self.sources.mkdir()
        self.built: dict[str, Any] = {}
        self.settings: dict[str, Any] = {}
        self.answers: dict[str, str] = {}
        self.prebuilt = False
        self._release: str | None = None
        engines = (
            MemoryEngine("postgres", "PostgreSQL", ("postgres", "postgresql"), 5432),
            MemoryEngine("mariadb", "MariaDB", ("mysql", "mariadb"), 3306),
            MemoryEngine("mongodb", "MongoDB", ("mongodb",), 27017),
            MemoryEngine("redis", "Redis", ("redis",), 6379),
        )
        makers = {engine.name: lambda engine=engine: engine for engine in engines}
        self._databases = Databases(home / "databases.json", home / "servers", lambda: makers)
        self._store = ReleaseStore(
            None,
            Clock(),
            self._apps,
            lambda *_: None,
            analyzer=InProcessAnalyzer(FileRunner(), self._apps),
            databases=self._databases,
        )
        self._store._runner = self._store._unfinished._runner = FileRunner()
        self._store.startService()

    def set_database(self, engine: str, rows: Mapping[str, int]) -> None:
        result_of(self._databases.provide(NAME, engine))
        self._databases.engine(engine).rows = rows

    def plan(self) -> Plan:
        return result_of(self._with_draft(dry_run))

    def deploy(self) -> Release:
        release = result_of(self._with_draft(self._all_stages))
        self._release, self.answers = release.name, {}
        return release

    async def _all_stages(self, draft: IReleaseDraft) -> Release:
        await dry_run(draft)
        await draft.provision()
        write_sources(draft._target, self.built)
        await draft.build()
        await draft.validate()
        if draft.migrates:
            await draft.migrate()
        return await draft.finish()

    async def _with_draft(self, stages: Callable[[IReleaseDraft], Awaitable[T]]) -> T:
        source = str(self.sources)
        own = {"source": source, "release": self._release, "port": 3001, "confine": False}
        app = msgspec.convert(own | self.settings, App)
        order = DeployOrder(source=source, answers=self.answers, fresh=True, prebuilt=self.prebuilt)
        return await self._store.with_draft(NAME, app, order, lambda *_: None, stages)
