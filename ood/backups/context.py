"""Resources shared by all operations on backups."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from pathlib import Path
from threading import Event
from typing import Any, TypeVar

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.backups.core.intervals import BackupCost, Interval, choose_interval
from ood.backups.core.plan import BackupRecord
from ood.backups.core.restic_snapshots import BackupOrigin, ResticSnapshot, newest_complete_backup
from ood.backups.core.selection import RestoreSelection, select_snapshots
from ood.backups.errors import BackupSpaceError
from ood.backups.repositories import Repositories
from ood.common.background import InThread, run_shielded
from ood.common.paths import default_backup_location
from ood.common.recordfile import RecordFile
from ood.common.reporting import log_on_error
from ood.common.userfiles import remove_tree
from ood.errors import Remedy
from ood.interfaces import IStore
from ood.interfaces.data import IAppArchives
from ood.model.cluster.advice import move_command, restore_databases_command
from ood.model.data.backups import RestoreOrder
from ood.model.data.engines import TITLES
from ood.model.data.snapshots import DataGap
from ood.model.deployment.release import OnStep, Step
from ood.model.document import App
from ood.procmon.jobs.timetable import find_time_zone
from ood.traffic.usage.recorder import UsageRecorder

T = TypeVar("T")

Configure = Callable[[str | None, Mapping[str, Any]], Awaitable[object]]
"""Applies changes to the settings or to an app's configuration."""

AppLock = Callable[[str], AbstractAsyncContextManager[object]]
"""Excludes deployments of an app; raises ConflictError if one is in progress."""

SETTINGS_FILE = "config.json"
"""The document without its apps, in the snapshot of the settings."""
APP_FILE = "site.json"
"""The description of an app, in its snapshot."""
GAPS_FILE = "backup-gaps.json"
"""What a snapshot lacks; earlier versions of ood didn't write it."""
ELSEWHERE_FILE = "databases-elsewhere.json"
"""The other machines of a cluster that had an app's databases, by engine; absent if none had."""


class _Links(msgspec.Struct):
    """The link targets that an app's description lists as left out."""

    outside: tuple[str, ...] = ()


class _Dump(msgspec.Struct):
    engine: str
    external: object = None


class _Dumps(msgspec.Struct):
    """The databases that an app's description lists."""

    databases: tuple[_Dump, ...] = ()


def _dumps_in(directory: Path) -> tuple[_Dump, ...]:
    return msgspec.json.decode((directory / APP_FILE).read_bytes(), type=_Dumps).databases  # noqa: TID251 - ood's own record


def has_external_database(directory: Path) -> bool:
    """Whether an app's description lists a database that was given by its URL."""
    return any(dump.external for dump in _dumps_in(directory))


def write_gaps(directory: Path, gaps: Sequence[DataGap]) -> None:
    """Write the list of data that a backup doesn't cover into the backup's directory."""
    (directory / GAPS_FILE).write_bytes(msgspec.json.encode(gaps))


class StepReporter:
    """A callable that reports each step of a backup or restore, with the elapsed time.

    :ivar step: the current step.
    """

    def __init__(self, clock: IReactorTime, report: OnStep) -> None:
        self._clock = clock
        self._report = report
        self._began = clock.seconds()
        self.step = ""

    def __call__(self, step: str) -> None:
        self.step = step
        elapsed = round((self._clock.seconds() - self._began) * 1000)
        self._report(Step(step=step, elapsed_ms=elapsed))


@dataclass(frozen=True)
class BackupContext:
    """The dependencies and state shared by backups, restore tests and restores.

    :ivar home: the state directory.
    :ivar store: holds ood's configuration.
    :ivar data: saves and loads apps' files and databases.
    :ivar configure: changes the service's settings, or an app's.
    :ivar stopping: set when ood stops.
    :ivar users_changed: called after the web interface's users were restored.
    :ivar runs_here: returns whether an app runs on this machine of a cluster.
    :ivar check_here: raises an error if an app has to be restored on another machine.
    :ivar elsewhere: returns the other machines that have an app's databases, by engine.
    :ivar files_elsewhere: returns an app's files on other machines.
    :ivar check_files: raises an error if a member's backup lacks an app's files on this machine.
    :ivar hosted: returns the engines of an app's databases on this machine.
    :ivar is_out: returns whether this machine was removed from its cluster.
    :ivar wall: returns the current date and time.
    :ivar locked: returns a context manager that excludes deployments of an app.
    :ivar is_locked: returns whether an app is being deployed, restored or moved.
    :ivar find_unresponsive: waits for apps to answer; returns a reason for each one that doesn't.
    :ivar latencies: returns the histogram of all of an app's response times so far.
    :ivar is_interchangeable: see :class:`~ood.backups.peers.BackupPeers`.
    :ivar member: this machine's name in its cluster; empty if it is standalone.
    """

    home: Path
    repositories: Repositories
    store: IStore
    data: IAppArchives
    record: RecordFile[BackupRecord]
    configure: Configure
    in_thread: InThread
    stopping: Event
    users_changed: Callable[[], None]
    runs_here: Callable[[App], bool]
    check_here: Callable[[str], None]
    elsewhere: Callable[[str], Mapping[str, str]]
    files_elsewhere: Callable[[str], Awaitable[Sequence[DataGap]]]
    check_files: Callable[[str, str], Awaitable[None]]
    hosted: Callable[[str], Sequence[str]]
    is_out: Callable[[], bool]
    wall: Callable[[], datetime]
    clock: IReactorTime
    locked: AppLock
    is_locked: Callable[[str], bool]
    find_unresponsive: Callable[[Sequence[str]], Awaitable[Mapping[str, str]]]
    latencies: Callable[[str], Sequence[int]]
    is_interchangeable: Callable[[ResticSnapshot], bool]
    member: str = ""
    usage: UsageRecorder | None = None

    @property
    def origin(self) -> BackupOrigin:
        return self.repositories.machine.origin

    @property
    def apps(self) -> Mapping[str, App]:
        return self.store.document.apps

    @property
    def local_apps(self) -> list[str]:
        """The names of the apps that this machine saves."""
        return [name for name, app in self.apps.items() if app.backups and self.runs_here(app)]

    @property
    def repository(self) -> str:
        """The location of this machine's backups."""
        return self.store.document.settings.backup_to or self._default_repository

    @cached_property
    def _default_repository(self) -> str:
        return str(default_backup_location(self.home))

    def interval(self, name: str) -> Interval:
        """Return the time between an app's backups; those of a new app count as cheap."""
        record = self.record.record
        is_new = not record.place if record.saved is None else name not in record.saved
        cost = record.costs.get(name, BackupCost() if is_new else None)
        return choose_interval(self.apps[name].backup_interval, cost, self.wall())

    def adopt(self, repository: str) -> None:
        """Record an initialized repository as this machine's; its backups are yet to be tested."""
        if repository != self.record.record.place:
            if self.record.record.good:  # that one is at the previous repository
                self.record.change(good=None, since=self.wall())
            self.record.change(
                place=repository, checked=None, fault="", fault_hint="", fault_remedies=()
            )
            self.record.change(saved={}, faults={}, only_read=(), append_only=False)

    def note_saved(self, snapshots: Sequence[ResticSnapshot], apps: Iterable[str]) -> None:
        """Record the last good backups of some apps, as the repository has them."""
        record = self.record
        usable = [found for found in snapshots if found.has_all_pieces]
        last = {app: newest_complete_backup(usable, app) for app in apps}
        others = {app: time for app, time in (record.record.saved or {}).items() if app not in last}
        record.change(saved=others | {app: found.time for app, found in last.items() if found})

    def inherit(self, app: str, time: datetime) -> None:
        """Record that an app's data here is in an off-site backup, perhaps another server's."""
        self.record.change(inherited={**self.record.record.inherited, app: time})

    def recover_saved_times(self, snapshots: Sequence[ResticSnapshot]) -> None:
        """Record each app's last good backup, if an earlier version of ood has made them."""
        if self.record.record.saved is None:
            self.note_saved(snapshots, {*self.local_apps} - self.record.record.deleted)

    async def may_delete(self) -> bool:
        """Whether this machine's repository allows deletions; if in doubt, old backups stay."""
        append_only = None
        with log_on_error("can't tell whether the backup repository is append-only"):
            try:
                append_only = await self.repositories.is_append_only(self.repository)
            finally:  # an earlier answer doesn't prove that the backups are still protected
                if bool(append_only) != self.record.record.append_only:
                    self.record.change(append_only=bool(append_only))
        return append_only is False

    def select(self, snapshots: Sequence[ResticSnapshot], order: RestoreOrder) -> RestoreSelection:
        now = self.wall().astimezone(find_time_zone(None))
        return select_snapshots(
            snapshots,
            order,
            self.origin,
            now,
            self.apps,
            is_interchangeable=self.is_interchangeable,
        )

    async def gaps_in(self, snapshot: ResticSnapshot, directory: Path) -> tuple[DataGap, ...]:
        """Return the data that a fetched snapshot lacks, as recorded or else as inferred now."""
        with suppress(FileNotFoundError):
            recorded = (directory / GAPS_FILE).read_bytes()
            return msgspec.json.decode(recorded, type=tuple[DataGap, ...])  # noqa: TID251 - ood's own record
        if snapshot.app not in self.apps:
            return ()
        description = msgspec.json.decode((directory / APP_FILE).read_bytes(), type=_Links)  # noqa: TID251 - ood's own record
        links = (
            DataGap(app=snapshot.app, text=f"the target of a symlink, {path}")
            for path in description.outside
        )
        return (*await self.data.gaps(snapshot.app), *links)

    def stranded_databases(self) -> list[DataGap]:
        """Return this machine's databases whose apps don't run here, which no backup has."""
        return [
            DataGap(
                app=name,
                text=f"its {TITLES.get(engine, engine)} database, which is on {self.member}, "
                "where the app doesn't run",
                remedies=(Remedy("", move_command(name, min(app.machines, default=self.member))),),
            )
            for name, app in self.apps.items()
            if app.backups and not self.runs_here(app)
            for engine in self.hosted(name)
        ]

    def note_databases_elsewhere(self, app: str, directory: Path) -> None:
        if machines := self.elsewhere(app):
            (directory / ELSEWHERE_FILE).write_bytes(msgspec.json.encode(machines))

    def missing_databases(self, app: str, directory: Path) -> tuple[DataGap, ...]:
        """Return the databases that a fetched snapshot lacks because other machines had them."""
        machines = {**self.elsewhere(app)}  # earlier versions of ood recorded none
        with suppress(FileNotFoundError):
            recorded = (directory / ELSEWHERE_FILE).read_bytes()
            machines |= msgspec.json.decode(recorded, type=dict[str, str])  # noqa: TID251 - ood's own record
        if not machines:
            return ()
        dumps = _dumps_in(directory)
        return tuple(
            DataGap(
                app=app,
                text=f"its {TITLES.get(engine, engine)} database, which is only in the backups of "
                f"{machine}",
                remedies=(
                    Remedy("", restore_databases_command(app, machine)),
                    Remedy("add --from REPOSITORY if they are kept elsewhere"),
                ),
            )
            for engine, machine in sorted(machines.items())
            if all(dump.engine != engine for dump in dumps)
        )

    @asynccontextmanager
    async def temporary_directory(self, name: str) -> AsyncIterator[Path]:
        """Create a private directory, which is removed at the end of the block."""
        directory = self.repositories.scratch / name
        await self.remove(directory)
        directory.mkdir(mode=0o700, parents=True)
        try:
            yield directory
        finally:
            await run_shielded(self.remove(directory))

    async def remove(self, directory: Path) -> None:
        """Remove a temporary directory if it exists; give up when ood stops."""
        with suppress(OSError):
            await self.in_thread(remove_tree, directory, self.stopping)

    def is_on_home_disk(self, path: Path) -> bool:
        existing = next(parent for parent in (path, *path.parents) if parent.exists())
        return existing.stat().st_dev == self.home.stat().st_dev

    async def with_room(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run ``work``; while it lacks disk space, delete old snapshots of apps and retry."""
        while True:
            try:
                return await work()
            except BackupSpaceError as error:
                could_help = error.directory is not None and self.is_on_home_disk(error.directory)
                if not could_help or not await self.data.make_room():
                    raise
