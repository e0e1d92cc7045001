"""Reports what takes an app's disk space. It is measured only when somebody asks."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace
from twisted.internet import defer
from twisted.internet.task import deferLater
from zope.interface import implementer

from ood.common.background import BackgroundService, deferred, with_timeout
from ood.common.clock import Condition, to_rfc3339, wall_time
from ood.common.home import StateDirectory
from ood.common.paths import BUILDS_DIRECTORY, SNAPSHOTS_DIRECTORY
from ood.control.dependencies import Dependencies
from ood.deploy.releases import reuse
from ood.errors import OodError, UnavailableError
from ood.interfaces.data import IMeasuringEngine
from ood.interfaces.storage import IStorageReports
from ood.model.data.backups import BackupStatus
from ood.model.data.storage import AppStorage, LastBackup, SpaceUse
from ood.model.logins import Login
from ood.persistent_files.records import persistent_paths_in_release
from ood.snapshots.inventory import CWD, DATA, RELEASE, app_trees
from ood.system import accounts
from ood.system.diskusage import NOTABLE_BYTES, PROGRAM
from ood.system.programs.protocol import HelperProgramError
from ood.system.runner import Runner

KINDS = ("data", "directory", "databases", "releases", "snapshots", "caches", "logs")
"""See :class:`SpaceUse`; in the order in which they are shown."""
WAIT_SECONDS = 0.5
"""Time for which requests wait for a new measurement: enough for a small app."""
FRESH_SECONDS = 60.0
"""Shortest time for which figures are reused."""
WORK_SHARE = 0.01
"""Share of the time that may go into measuring an app that a script or an open page polls."""
FILES_SECONDS_MAX = 900.0
"""Enough for millions of files on a cold disk."""
DATABASE_SECONDS_MAX = 30.0
"""A server knows its sizes, so it takes longer only if it hangs."""


@dataclass
class _Cached:
    """An app's last disk usage measurement, and when it expires.

    :ivar basis: the app's release and snapshots; the figures expire when they change.
    """

    storage: AppStorage = field(default_factory=AppStorage)
    basis: object = None
    asked_at: float = -math.inf
    expires_at: float = -math.inf


@implementer(IStorageReports)
class StorageReports(BackgroundService):
    """Measures each app's disk usage on demand, and caches the results.

    :param is_locked: whether a command is working on an app's files and databases.
    :param backups: returns the status of backups, which the reports include.
    """

    def __init__(
        self,
        home: StateDirectory,
        deps: Dependencies,
        runner: Runner,
        *,
        is_locked: Callable[[str], bool],
        backups: Callable[[], BackupStatus],
    ) -> None:
        super().__init__()
        self._home, self._deps, self._runner, self._clock = home, deps, runner, deps.clock
        self._is_locked, self._backups = is_locked, backups
        self._cache: dict[str, _Cached] = {}
        self._changes = Condition(self._clock)
        self._turn = defer.DeferredLock()

    @deferred
    async def of(self, name: str) -> AppStorage:
        document, now = self._deps.store.document, self._clock.seconds()
        self._cache = {app: cached for app, cached in self._cache.items() if app in document.apps}
        app, snapshots = document.app(name), self._deps.snapshots
        basis = app.release, app.cwd, snapshots.list_snapshots(name)
        cached = self._cache.setdefault(name, _Cached())
        is_due = basis != cached.basis or now >= cached.expires_at
        if is_due and self.running and not (cached.storage.measuring or self._is_locked(name)):
            cached.storage = replace(cached.storage, measuring=True)
            cached.basis, cached.asked_at = basis, now
            self._background.run("measuring disk usage", self._refresh(name, cached))
        deadline = cached.asked_at + WAIT_SECONDS
        await self._changes.until(lambda: not cached.storage.measuring, deadline)
        return replace(cached.storage, backup=self._backups().apps.get(name))

    def last_backup(self, name: str) -> LastBackup:
        backup = self._backups().apps.get(name)
        # An error may name the repository, or the app's files.
        return LastBackup(backup=replace(backup, error="", hint="") if backup else None)

    async def measured(self, name: str) -> AppStorage:
        """Return an app's disk usage, waiting for any measurement in progress."""
        while (storage := await self.of(name)).measuring:
            await deferLater(self._clock, WAIT_SECONDS)
        return storage

    async def _refresh(self, name: str, cached: _Cached) -> None:
        try:
            # The databases come first: later, a restore may need them without connections.
            databases, error = await self._databases(name)
            async with self._turn:
                uses = _by_kind([*databases, *await self._files(name)])
            cached.storage = AppStorage(uses=uses, measured=to_rfc3339(wall_time()), error=error)
        except OodError as failure:
            cached.storage = replace(cached.storage, error=failure.message)
        finally:
            now = self._clock.seconds()
            cached.expires_at = now + max(FRESH_SECONDS, (now - cached.asked_at) / WORK_SHARE)
            cached.storage = replace(cached.storage, measuring=False)
            self._changes.notify()

    async def _databases(self, name: str) -> tuple[list[SpaceUse], str]:
        """Return the sizes of the databases that ood has created here, and what is missing."""
        databases = self._deps.databases
        uses, missing = [], []
        for login in (login for login in databases.of(name) if not login.external):
            engine = databases.engine_of(login)
            if not IMeasuringEngine.providedBy(engine):
                continue
            try:
                measuring = _size(IMeasuringEngine(engine), login)
                size = await with_timeout(measuring, DATABASE_SECONDS_MAX, self._clock)
            except (OodError, defer.TimeoutError):
                missing.append(f"{engine.title} didn't report its size")
            else:
                uses.append(SpaceUse(kind="databases", bytes=size, largest={engine.title: size}))
        return uses, "; ".join(missing)

    async def _files(self, name: str) -> list[SpaceUse]:
        app = self._deps.store.document.app(name)
        trees, places = app_trees(self._home.apps, name, app), []
        if app.release is not None:
            places = await self._deps.in_thread(
                persistent_paths_in_release, self._home.apps / name, app.release
            )
        persistent = {f"{trees[RELEASE]}/{place}": place for place in places}
        kinds = dict.fromkeys(persistent, "data") | self._directories(name, trees)
        paths, account = [*map(os.fsencode, kinds)], accounts.find_account(None, None)
        try:
            sizes = await self._runner.call(PROGRAM, paths, account, seconds=FILES_SECONDS_MAX)
        except HelperProgramError as error:
            raise UnavailableError(error.message) from None
        uses = []
        for path, (size, inner) in zip(kinds, sizes, strict=True):
            largest = inner if path in trees.values() else {}
            if path in persistent and size >= NOTABLE_BYTES:
                largest = {persistent[path]: size}
            uses.append(SpaceUse(kind=kinds[path], bytes=size, largest=largest))
        return uses

    def _directories(self, name: str, trees: Mapping[str, str]) -> dict[str, str]:
        """Return the kind of each directory. What several have in common counts for the first."""
        home, own = self._home, self._home.apps / name
        directories = (
            (trees[DATA], "data"),
            (trees.get(RELEASE), "releases"),
            (own / "releases", "releases"),
            *((cache, "caches") for cache in (own / reuse.DIRECTORY, *own.glob("cache-*"))),
            (own, "releases"),
            (home.path / SNAPSHOTS_DIRECTORY / name, "snapshots"),
            (home.logs / name, "logs"),
            (home.path / BUILDS_DIRECTORY / name, "logs"),
            (trees.get(CWD), "directory"),
        )
        return {str(path): kind for path, kind in directories if path}


async def _size(engine: IMeasuringEngine, login: Login) -> int:
    return await engine.size(login)


def _by_kind(uses: Sequence[SpaceUse]) -> tuple[SpaceUse, ...]:
    """Add up the uses of each kind that takes any space."""
    groups = {kind: [use for use in uses if use.kind == kind and use.bytes] for kind in KINDS}
    return tuple(
        SpaceUse(
            kind=kind,
            bytes=sum(use.bytes for use in group),
            largest={name: size for use in group for name, size in use.largest.items()},
        )
        for kind, group in groups.items()
        if group
    )
