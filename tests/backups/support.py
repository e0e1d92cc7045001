"""Fake sites backed by directories, and a machine that backs them up."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet import reactor
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SkipTest, TestCase
from zope.interface import implementer

from ood.backups.repositories import Repositories
from ood.backups.restic import is_installed
from ood.backups.service import Backups
from ood.common.clock import MonotonicClock
from ood.errors import ConflictError, Fault, InvalidError, OodError
from ood.events import EventBus
from ood.interfaces.data import ISiteData
from ood.model.backups import RestoreOrder
from ood.model.document import App
from ood.model.release import Step
from ood.model.schema import changed_settings
from ood.store.file import FileStore
from tests.backups.quick import KEY, make_repository

NIGHT = datetime(2026, 3, 4, 0, 30, tzinfo=timezone.utc)


@implementer(ISiteData)
class Sites:
    """Fake site data with one directory per site.

    :ivar broken: names of sites that fail to save.
    :ivar needed: maps a site to another site that must exist before it can be loaded.
    """

    def __init__(self, directory: Path, store: FileStore) -> None:
        self.directory = directory
        self.broken: set[str] = set()
        self.needed: dict[str, str] = {}
        self._store = store

    async def add(self, name: str, files: Mapping[str, str]) -> None:
        """Write a site's files and add the site to the document."""
        for path, text in files.items():
            (self.directory / name / path).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name / path).write_text(text)
        await self._store.update(lambda document: document.with_app(name, App(port=3001)))

    def read(self, name: str) -> dict[str, str]:
        root = self.directory / name
        files = [one for one in root.rglob("*") if one.is_file()]
        return {str(one.relative_to(root)): one.read_text() for one in files}

    async def save(self, app: str, directory: Path) -> None:
        if app in self.broken:
            raise OodError("can't read notes.txt")
        await deferToThread(shutil.copytree, self.directory / app, directory, dirs_exist_ok=True)

    async def load(self, app: str, directory: Path, *, spent: bool = False) -> None:
        needed = self.needed.get(app, app)
        if needed != app and needed not in self._store.document.apps:
            raise InvalidError([Fault("routes./api", f"there is no app {needed}")])
        await deferToThread(shutil.rmtree, self.directory / app, True)
        await deferToThread(shutil.copytree, directory, self.directory / app)
        await self._store.update(lambda document: document.with_app(app, App(port=3001)))

    async def check(self, directory: Path) -> None:
        if not (directory / "index.html").exists():
            raise OodError("index.html is missing")


class Deployments:
    """:ivar busy: the sites that are locked."""

    def __init__(self) -> None:
        self.busy: set[str] = set()

    @asynccontextmanager
    async def locked(self, name: str) -> AsyncIterator[None]:
        if name in self.busy:
            raise ConflictError(f"{name} is already being deployed")
        self.busy.add(name)
        try:
            yield
        finally:
            self.busy.remove(name)


class Machine:
    """A machine with sites and their backups.

    :ivar now: the current wall-clock time.
    """

    def __init__(self, directory: Path) -> None:
        self.home = directory / "home"
        self.home.mkdir(parents=True, exist_ok=True)
        place = self.home / "backups" / "repository"
        make_repository(place)
        (place / "recovery.key").write_text(KEY)
        self.store = FileStore(self.home, deferToThread)
        self.sites = Sites(directory / "sites", self.store)
        self.now = NIGHT
        self.deployments = Deployments()
        self.events = EventBus()
        self.steps: list[Step] = []
        self.repositories = Repositories(reactor, MonotonicClock(reactor), self.home)
        self.backups = Backups(
            reactor,
            MonotonicClock(reactor),
            self.home,
            self.store,
            self.sites,
            configure=lambda _, changes: self.change(changes),
            events=self.events,
            seed=b"\0\0\0\0",
            in_thread=deferToThread,
            wall=lambda: self.now,
            locked=self.deployments.locked,
        )
        self.backups.startService()

    async def change(self, changes: Mapping[str, Any]) -> None:
        await self.store.update(
            lambda document: msgspec.structs.replace(
                document, settings=changed_settings(document.settings, changes)
            )
        )

    async def make(self, **later: float) -> None:
        """Advance the wall clock by ``later``, then make a backup."""
        self.now += timedelta(**later)
        await self.backups.make(self.steps.append)

    async def restore(self, *sites: str, **order: Any) -> Any:
        return await self.backups.restore(RestoreOrder(sites=sites, **order), self.steps.append)


class BackupCase(TestCase):
    """Skips without restic, and stops its machines on cleanup."""

    def setUp(self) -> None:
        if not is_installed():
            raise SkipTest("restic is not installed")

    def machine(self) -> Machine:
        machine = Machine(Path(self.mktemp()).absolute())
        self.addCleanup(machine.backups.stopService)
        return machine
