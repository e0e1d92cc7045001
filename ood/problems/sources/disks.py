"""Watches the space and the inodes of all disks that are written to."""

from __future__ import annotations

import math
import os
from collections.abc import Awaitable, Callable, Container, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from shlex import join, quote
from typing import NamedTuple

from msgspec.structs import replace
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime

from ood.common.atomic import RESERVED_BYTES_MAX, RESERVED_SHARE
from ood.common.background import Background, InThread, deferred
from ood.common.clock import wall_time
from ood.common.home import StateDirectory
from ood.common.speed import monitoring_speed
from ood.control.housekeeping.disk_cleanup import DiskCleanup
from ood.errors import Remedy, UnavailableError
from ood.interfaces import IStore
from ood.model.monitoring.problems import GROWN, Trouble, TroubleRelation
from ood.model.monitoring.resources import DiskUsage
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import (
    SHARED_MACHINE,
    ConcurrentChecks,
    previous_troubles,
    shared_machine_paths,
)
from ood.problems.sources.core.filling import SCALES, Room
from ood.problems.sources.core.growth import GrowthForecast
from ood.problems.sources.core.words import join_names, needed_by_clause
from ood.problems.sources.disk_reserve import ReserveContext, ReserveEnforcer
from ood.problems.sources.disk_stops import DiskStops
from ood.problems.sources.volumes import (
    APPS,
    MOUNTS,
    OOD,
    Volume,
    WriteLocation,
    volumes_of,
    write_locations,
)
from ood.problems.wording import display_name
from ood.system.accounts import find_account
from ood.system.oomkiller import OomKiller
from ood.system.programs.protocol import HelperProgramError
from ood.system.runner import Runner
from ood.text.durations import rough_duration
from ood.text.sizes import format_size

KIND = "disk"
LOOK_SECONDS = 10.0
LASTING_SECONDS = 25.0
"""Time for ood to free what it can, and for a temporary file to go."""
LOCATIONS_SECONDS = 600.0
"""Interval at which links are followed again, if neither settings nor mounts change."""
FREEING_SECONDS = 120.0
"""Pause between attempts to free a disk."""
FRUITLESS_SECONDS = 60.0
"""Pause after an attempt that has freed nothing, while the disk is about to be full."""
FREED_SECONDS = 3600.0
"""Time for which a problem mentions what ood has removed."""
RECENT_SECONDS = 86_400.0
"""Age up to which a file counts as grown, and after which a disk is searched again."""
SEARCH_PAUSE_SECONDS = 5.0
"""Time in which a search sees files grow."""
SEARCH_SECONDS_MAX = 900.0
"""Enough for millions of files on a cold disk."""
SEARCH_WAIT_SECONDS = 60.0
"""Time for which a warning waits to name what has grown; failing writes don't wait."""
FAILING_SHARE = 0.1
"""Upper bound on :attr:`_Resource.failing`, for small disks."""
FULL_SHARE = 0.002
MARGIN, FREEING_MARGIN = 1.5, 2.0
"""Multiples of the reserve at which a problem is over, and below which ood frees what it can."""


class _Resource(NamedTuple):
    """The thresholds and wording for one resource of a disk: bytes or inodes.

    :ivar reserve: a disk with this much left is not nearly full, however large it is.
    :ivar failing: with less, writes fail: PostgreSQL takes 16 MB at once.
    """

    full: str
    reserve: int
    failing: int
    show: Callable[[float], str]
    du: tuple[str, ...]


BYTES = _Resource("full", RESERVED_BYTES_MAX, 32 << 20, format_size, ("-xah",))
INODES = _Resource(
    "out of inodes", 50_000, 100, lambda count: f"{count:,.0f} inodes", ("-xh", "--inodes")
)


class _Level(NamedTuple):
    resource: _Resource
    free: int
    total: int

    @property
    def is_failing(self) -> bool:
        return self.free < min(self.resource.failing, self.total * FAILING_SHARE)

    def is_low(self, margin: float = 1.0) -> bool:
        reserve = min(self.resource.reserve, self.total * RESERVED_SHARE)
        return self.is_failing or self.free < reserve * margin

    def __str__(self) -> str:
        return f"{self.resource.show(self.free)} of {self.resource.show(self.total)} free"


def _levels(disk: os.statvfs_result) -> tuple[_Level, _Level]:
    """Return the levels for the apps' users. Without a limit, the total is 0."""
    space = _Level(BYTES, disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize)
    return space, _Level(INODES, disk.f_favail, disk.f_files)


@dataclass
class _Disk:
    """A monitored disk, with its last measurements.

    :ivar at: the time of ``levels``.
    :ivar was_calm: whether ood did no work of its own then.
    :ivar fruitless_at: the last time that ood found nothing to remove.
    :ivar enforcer: runs its :class:`ReserveEnforcer`.
    :ivar freed: what ood has removed, by time.
    :ivar grown: the paths that fill it, with their sizes; None during the search for them.
    """

    volume: Volume
    growths: tuple[GrowthForecast, ...]
    levels: tuple[_Level, ...] = ()
    at: float = 0.0
    was_calm: bool = False
    freeing_at: float = -math.inf
    fruitless_at: float = -math.inf
    enforcer: Background = field(default_factory=Background)
    freed: dict[float, list[str]] = field(default_factory=dict)
    searched_at: float = -math.inf
    grown: tuple[str, ...] | None = ()


class DiskProbe(PeriodicProbe):
    """Reports disks that are full, filling up, read-only or hanging, and keeps their reserves.

    :param more_locations: returns the data directories of database servers.
    :param database_size: measures an app's databases on the named servers.
    :param working: whether ood is deploying or backing up, which fills disks for a while.
    """

    def __init__(
        self,
        clock: IReactorTime,
        home: StateDirectory,
        store: IStore,
        *,
        more_locations: Callable[[], Iterable[WriteLocation]],
        database_size: Callable[[str, Container[str]], Awaitable[int | None]],
        cleanup: DiskCleanup,
        runner: Runner,
        working: Callable[[], bool],
        problems: ProblemService,
        in_thread: InThread,
        processes: OomKiller,
        stops: DiskStops,
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._home, self._store, self._more_locations = home, store, more_locations
        self._cleanup, self._working, self._runner = cleanup, working, runner
        self._problems, self._in_thread = problems, in_thread
        self._now = problems.clock.seconds
        self._finding: ConcurrentChecks[None, list[Volume]] = ConcurrentChecks(
            clock, self._background
        )
        self._measuring: ConcurrentChecks[str, tuple[_Level, ...]] = ConcurrentChecks(
            clock, self._background
        )
        self._disks: dict[str, _Disk] = {}
        self._basis: object = None
        self._freeing = DeferredLock()
        self._stops = stops
        self._reserve_context = ReserveContext(
            clock,
            in_thread,
            runner,
            processes,
            stops,
            directories=self._directories_of,
            is_shared=lambda path, app: bool(self._disks[path].volume.apps - {app}),
            free=self._free_now,
            database_size=lambda path, app: database_size(app, self._disks[path].volume.users),
        )
        self._predicted = set(previous_troubles(problems.unresolved(), KIND, TroubleRelation.NONE))

    def startService(self) -> None:
        super().startService()
        self._begin()  # the page shows the figures

    @deferred
    async def stopService(self) -> None:
        await super().stopService()
        for disk in self._disks.values():
            await disk.enforcer.stop()

    def usage(self) -> tuple[DiskUsage, ...]:
        return tuple(
            DiskUsage(
                path=path,
                users=tuple(user for user in disk.volume.users if user != SHARED_MACHINE),
                total_bytes=disk.levels[0].total,
                free_bytes=disk.levels[0].free,
                total_inodes=disk.levels[1].total,
                free_inodes=disk.levels[1].free,
            )
            for path, disk in self._disks.items()
            if disk.levels and disk.levels[0].total
        )

    def is_full(self, user: str) -> bool:
        """Whether writes of a :attr:`WriteLocation.user` fail."""
        disks = (disk for disk in self._watched() if user in disk.volume.users)
        return any(level.is_failing for disk in disks for level in disk.levels)

    def _watched(self) -> list[_Disk]:
        return [disk for disk in self._disks.values() if SHARED_MACHINE not in disk.volume.users]

    async def _survey(self) -> list[Trouble]:
        await self._find_disks()
        measured = await self._measuring.run(
            {path: partial(self._measure, path) for path in self._disks}
        )
        for path, levels in measured.items():
            if path in self._disks:
                self._record(self._disks[path], levels)
        known, troubles = (
            previous_troubles(self._problems.unresolved(), KIND, TroubleRelation.NONE),
            [],
        )
        for disk in self._watched():
            path = disk.volume.path
            if path not in measured:
                remedy = Remedy("check the device or server behind it", f"findmnt {quote(path)}")
                troubles.append(_trouble(disk, "doesn't respond", remedy))
                continue
            if disk.volume.is_read_only:
                remedy = Remedy("see the kernel's errors", "sudo dmesg --level=err,crit")
                troubles.append(_trouble(disk, "has become read-only", remedy))
                continue
            self._free_if_due(disk)
            if disk.levels and not disk.enforcer:
                disk.enforcer.run(
                    "keeping the reserve of a disk",
                    ReserveEnforcer(path, self._reserve_context).run(),
                )
            if trouble := self._judge(disk, known.get(path)):
                troubles.append(trouble)
            else:
                disk.searched_at = -math.inf
        rooms = {path: _rooms(disk.levels) for path, disk in self._disks.items()}
        self._stops.review(rooms, self._background)
        return [*troubles, *self._stops.troubles(rooms)]

    def _directories_of(self, app: str) -> list[str]:
        locations = write_locations(self._home, self._store.document)
        own = (location.path for location in locations if app in location.apps)
        return [str(self._home.apps / app), *own]  # a new app is built before it is configured

    async def _find_disks(self) -> None:
        document, more, mounts = (
            self._store.document,
            [*self._more_locations()],
            MOUNTS.read_bytes(),
        )
        basis = (document, more, hash(mounts), self._now() // LOCATIONS_SECONDS)
        if basis == self._basis:
            return

        async def check() -> list[Volume]:
            own = (WriteLocation(path, OOD) for path in self._cleanup.directories)
            shared = (
                WriteLocation(path, SHARED_MACHINE, whole=False) for path in shared_machine_paths()
            )
            locations = chain(write_locations(self._home, document), own, more, shared)
            volumes: list[Volume] = await self._in_thread(volumes_of, locations, mounts)
            return [volume for volume in volumes if volume.users.keys() - {SHARED_MACHINE}]

        volumes = (await self._finding.run({None: check})).get(None)
        if volumes is None and not self._disks:
            raise UnavailableError("a mount doesn't respond")
        if volumes is not None:
            self._basis = basis
            before, self._disks = self._disks, {one.path: self._disk(one) for one in volumes}
            for path in before.keys() - self._disks.keys():
                _ = before[path].enforcer.stop()

    def _disk(self, volume: Volume) -> _Disk:
        disk = self._disks.get(volume.path)
        if disk is None:
            predicted = volume.path in self._predicted
            disk = _Disk(
                volume, (GrowthForecast(predicted=predicted), GrowthForecast(predicted=predicted))
            )
        disk.volume = volume
        return disk

    async def _measure(self, path: str) -> tuple[_Level, ...]:
        try:
            return _levels(await self._in_thread(os.statvfs, path))
        except OSError:  # as for another user's FUSE mount
            return ()

    def _record(self, disk: _Disk, levels: tuple[_Level, ...]) -> None:
        now, is_calm = self._now(), not self._working() and not self._freeing.locked
        if is_calm and disk.was_calm:
            for growth, before, level in zip(disk.growths, disk.levels, levels, strict=False):
                growth.add(now - disk.at, before.free - level.free)
        disk.levels, disk.at, disk.was_calm = levels, now, is_calm
        disk.freed = {at: freed for at, freed in disk.freed.items() if now - at < FREED_SECONDS}

    def _judge(self, disk: _Disk, known: Trouble | None) -> Trouble | None:
        margin = MARGIN if known else 0.0 if self._working() else 1.0
        for level in sorted(disk.levels, key=lambda level: not level.is_failing):
            if level.is_low(margin):
                is_full = level.is_failing and level.free <= level.total * FULL_SHARE
                state = f"is {'' if is_full else 'almost '}{level.resource.full} ({level})"
                return self._filling(disk, level, state, LASTING_SECONDS)
        for level, growth in zip(disk.levels, disk.growths, strict=False):
            if level.total and (left := growth.predict(level.free)) is not None:
                state = f"will be {level.resource.full} in about {rough_duration(left)} ({level})"
                return self._filling(disk, level, state, 0)
        return known if disk.levels and disk.growths[0].is_undecided else None

    def _filling(self, disk: _Disk, level: _Level, state: str, seconds: float) -> Trouble:
        if disk.grown is not None and self._now() - disk.searched_at >= RECENT_SECONDS:
            disk.searched_at, disk.grown = self._now(), None
            self._background.run("finding what fills a disk", self._search(disk, level.resource))
        if disk.grown is None and not level.is_failing:
            seconds = SEARCH_WAIT_SECONDS
        trouble = _trouble(disk, state, _du(disk, level), fails=level.is_failing, seconds=seconds)
        grown = f"{GROWN}{join_names(disk.grown)}." if disk.grown else ""
        return replace(trouble, cause=trouble.cause + grown)

    async def _search(self, disk: _Disk, resource: _Resource) -> None:
        from ood.system.diskgrowth import PROGRAM, GrowthQuery  # noqa: PLC0415 - rarely needed

        query = GrowthQuery(
            mount=os.fsencode(disk.volume.path),
            counts_inodes=resource is INODES,
            since=wall_time().timestamp() - RECENT_SECONDS,
            pause_seconds=SEARCH_PAUSE_SECONDS / monitoring_speed(),
        )
        account = find_account(None, None)
        try:
            sizes = await self._runner.call(PROGRAM, query, account, seconds=SEARCH_SECONDS_MAX)
        except (HelperProgramError, OSError) as error:
            self.log.warn("can't search {path}: {error}", path=disk.volume.path, error=error)
            sizes = {}
        disk.grown = tuple(f"{path} ({resource.show(size)})" for path, size in sizes.items())

    def _free_if_due(self, disk: _Disk) -> None:
        is_due = self._now() - disk.freeing_at >= FREEING_SECONDS and not self._freeing.locked
        if is_due and _is_tight(disk.levels):
            self._background.run("freeing disk space", self._free(disk))

    async def _free_now(self, path: str) -> bool:
        disk = self._disks[path]
        return self._now() - disk.fruitless_at >= FRUITLESS_SECONDS and await self._free(disk)

    async def _free(self, disk: _Disk) -> bool:
        """Free space if a disk is tight; return whether there was anything to remove."""

        async def is_needed() -> bool:
            return _is_tight(await self._measure(disk.volume.path))

        async with self._freeing:
            if not await is_needed():
                return False
            disk.freeing_at, disk.was_calm = self._now(), False
            freed = await self._cleanup.free(disk.volume.path, disk.volume.locations, is_needed)
        if freed:
            disk.freed[self._now()] = freed
        else:
            disk.fruitless_at = self._now()
        return bool(freed)


def _rooms(levels: Iterable[_Level]) -> tuple[Room, ...]:
    return tuple(
        Room(one.free, one.total, scale) for one, scale in zip(levels, SCALES, strict=False)
    )


def _is_tight(levels: Iterable[_Level]) -> bool:
    return any(level.is_low(FREEING_MARGIN) for level in levels)


def _du(disk: _Disk, level: _Level) -> Remedy:
    command = join(("sudo", "du", *level.resource.du, disk.volume.path))
    text = "enlarge the disk, or delete files that you don't need; to see what fills it"
    return Remedy(text, f"{command} | sort -h | tail -n 20")


def _trouble(
    disk: _Disk, state: str, remedy: Remedy, *, fails: bool = True, seconds: float = LASTING_SECONDS
) -> Trouble:
    volume, apps = disk.volume, tuple(sorted(disk.volume.apps))
    users = [display_name(user) if user == APPS else user for user in volume.users]
    cause = f"The disk {volume.path}, used by {join_names(users)}, {state}"
    cause += needed_by_clause(apps)
    if freed := [*dict.fromkeys(item for items in disk.freed.values() for item in items)]:
        cause += f" ood has removed {join_names(freed)}."
    return Trouble(
        kind=KIND,
        subject=volume.path,
        cause=cause,
        remedies=(remedy,),
        apps=apps,
        after_seconds=seconds,
        relation=TroubleRelation.CAUSE if fails else TroubleRelation.NONE,
    )
