"""Keeps one app from taking the last of a disk.

Each time a nearly full disk loses a step, ood frees what it can and measures the files of the apps
that have been writing. Only their growth convicts a writer. One that is too fast for this is
paused, and let run a step at a time; it stays paused only while the disk shrinks when it runs.
"""

from __future__ import annotations

import math
import os
import signal
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import Background, InThread, wait_shielded
from ood.errors import Remedy
from ood.model.death import KillReason
from ood.problems.sources.core import filling
from ood.problems.sources.core.filling import (
    BYTES,
    INODES,
    Blame,
    Gauge,
    Loss,
    Measurement,
    Room,
    Writer,
)
from ood.problems.sources.disk_stops import DATABASE, DiskStops
from ood.problems.sources.disk_writers import SENT, Census, OpenFile, Pauses, end, writer_of
from ood.system import suspend
from ood.system.accounts import find_account
from ood.system.oomkiller import MemoryConsumer, OomKiller
from ood.system.runner import Runner

T = TypeVar("T")

ALERT_SECONDS, ALERT_CHECK_SECONDS = 1.0, 0.005
"""For this long after a step or a pause, the disk is read at this interval."""
TURN_SECONDS, TURN_CHECK_SECONDS = 0.5, 0.001
"""Time in which a paused writer that is let run must take a step, and the interval of readings."""
TRIAL_SECONDS = 0.04
"""Time for which a first pause lasts, to see whether the loss ends."""
CLEARED_SECONDS = 5.0
"""Time for which workers aren't paused again after a loss has turned out not to be theirs."""
PAUSE_SECONDS_MAX = 20.0
"""Longest wait of paused writers for a measurement."""
MEASURE_SECONDS_MAX = 900.0
"""Enough for millions of files on a cold disk."""
END_SECONDS = 2.0
"""Time for a one-off process to remove its temporary files, before it is killed."""


def read_rooms(path: str) -> tuple[Room, Room]:
    """Return the bytes and inodes that are left for the apps' users. This may block."""
    disk, (size, files) = os.statvfs(path), filling.SCALES
    return (
        Room(disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize, size),
        Room(disk.f_favail, disk.f_files, files),
    )


@dataclass(frozen=True)
class ReserveContext:
    """What the enforcers of all disks share.

    :ivar processes: lists the workers, commands, builds and jobs.
    :ivar directories: returns those to which an app may write.
    :ivar is_shared: called with a disk and an app; whether other apps write to that disk.
    :ivar free: frees ood's own files on a disk if that is due; returns whether there were any.
    :ivar database_size: called with a disk and an app; None if it has no database there.
    """

    clock: IReactorTime
    in_thread: InThread
    runner: Runner
    processes: OomKiller
    stops: DiskStops
    directories: Callable[[str], Iterable[str]]
    is_shared: Callable[[str, str], bool]
    free: Callable[[str], Awaitable[bool]]
    database_size: Callable[[str, str], Awaitable[int | None]]


@dataclass
class _Inquiry:
    """What is known about one resource since it has become scarce.

    :ivar users: those whose files are measured, by suspected app.
    :ivar first: the largest paths of each app at its first measurement.
    :ivar census: taken at the last measurement, like the count of ``finished`` processes.
    :ivar is_due: whether a step has been lost since.
    :ivar senders: the apps whose databases are measured; ``database_blame`` has their growth.
    """

    blame: Blame = field(default_factory=Blame)
    users: dict[str, frozenset[int]] = field(default_factory=dict)
    first: dict[str, dict[str, int]] = field(default_factory=dict)
    census: Census | None = None
    finished: Counter[str] = field(default_factory=Counter)
    is_due: bool = False
    senders: set[str] = field(default_factory=set)
    database_blame: Blame = field(default_factory=Blame)


@dataclass
class _Trial:
    """A new pause, which has yet to show whether it ends a loss.

    :ivar others: the suspects to try next.
    :ivar start: the time and the free amount at the first reading after the pause.
    """

    resource: int
    loss: Loss
    others: list[Writer]
    start: tuple[float, int] | None = None


class ReserveEnforcer:
    """Watches one disk, and ends the command or stops the app that fills it."""

    def __init__(self, path: str, context: ReserveContext) -> None:
        self._path, self._context, self._now = path, context, context.clock.seconds
        self._gauges = Gauge(), Gauge()
        self._inquiries: dict[int, _Inquiry] = {}
        self._background = Background()
        self._pauses = Pauses()
        self._census: Census | None = None
        self._trial: _Trial | None = None
        self._device = 0
        self._open: dict[OpenFile, tuple[int, list[int]]] = {}  # size, and growth in each step
        self._proven: set[Writer] = set()
        self._cleared: dict[Writer, float] = {}
        self._condemned: set[MemoryConsumer] = set()
        self._measuring_since: float | None = None
        self._alert_until = 0.0
        advice = Remedy("delete files or enlarge the disk; see what is left", "df -h")
        self._reason = KillReason("it was filling the disk", advice, is_for_memory=False)

    async def run(self) -> None:
        """Watch the disk until cancelled."""
        try:
            self._device = (await self._in_thread(os.stat)).st_dev
            while True:
                seconds = await self._check()
                await deferLater(self._context.clock, seconds)
        finally:
            self._pauses.resume(*self._pauses.groups)
            await wait_shielded(self._background.stop())

    def _in_thread(self, function: Callable[[str], T]) -> Deferred[T]:
        return self._context.in_thread(function, self._path)

    async def _check(self) -> float:
        """Read the disk and act; return the time until the next reading."""
        rooms = await self._in_thread(read_rooms)
        losses = self._losses(rooms)
        if losses:
            self._react(losses, brakes=True)
        elif self._trial is not None:
            self._follow_trial(self._trial, rooms[self._trial.resource])
        elif writer := self._next_to_run():
            await self._give_turn(writer)
        if self._pauses.groups or self._now() < self._alert_until:
            return ALERT_CHECK_SECONDS
        return min(room.check_seconds for room in rooms)

    def _losses(self, rooms: tuple[Room, ...]) -> dict[int, Loss]:
        """Return the steps that matter, by resource: a writer may be about to reach the reserve."""
        losses = {}
        for resource, (gauge, room) in enumerate(zip(self._gauges, rooms, strict=True)):
            loss = gauge.read(self._now(), room)
            if loss and room.spare < loss.per_second * filling.MEASURING_SECONDS:
                losses[resource] = loss
            if room.spare > room.reserve:
                self._inquiries.pop(resource, None)
        return losses

    def _take_census(self) -> Census:
        consumers = self._context.processes.consumers
        self._condemned &= consumers
        return Census(consumers, self._now(), self._device)

    def _react(self, losses: dict[int, Loss], *, brakes: bool) -> None:
        earlier, census = self._census, self._take_census()
        self._census, self._alert_until = census, self._now() + ALERT_SECONDS
        urgent = [resource for resource, loss in losses.items() if loss.is_urgent]
        for resource, loss in losses.items():
            written = census.by_writer(earlier, resource)
            written = {one: written[one] for one in written if self._may_end(one)}
            if brakes and resource in urgent[:1]:
                seconds = census.at - earlier.at if earlier else math.inf
                self._brake(
                    _Trial(resource, loss, filling.suspects(loss, written, seconds)), census
                )
            least = loss.amount * filling.CAUSE_SHARE
            busy = (one for one, size in census.since(earlier, resource).items() if size >= least)
            end(self._condemned.intersection(busy), self._reason, signal.SIGKILL)
            if loss.room.spare < 0:
                apps = {writer.app for writer, amount in written.items() if amount >= least}
                sent = census.by_writer(earlier, SENT) if resource == BYTES else {}
                senders = {one.app for one in sent if sent[one] >= least and self._may_end(one)}
                self._inquire(resource, {app: census.users[app] for app in apps}, senders)
        if BYTES in urgent:
            self._follow_open_files(losses[BYTES], census)

    def _follow_open_files(self, loss: Loss, census: Census) -> None:
        """Kill a process whose one write, which goes on despite a pause, is filling the disk."""
        before, self._open = self._open, {}
        for file, size in census.open_files().items():
            last, growths = before.get(file, (size, []))
            self._open[file] = size, [*growths, size - last] if size > last else []
            writer = writer_of(file.consumer)
            is_new = self._may_end(writer) and not file.consumer.killed
            if is_new and filling.is_runaway(loss, self._open[file][1]):
                end([file.consumer], self._reason, signal.SIGKILL)
                if writer.is_one_off:
                    self._end_one_offs({file.consumer})
                else:
                    grown = [os.path.dirname(file.path.encode(errors="replace").decode())]
                    stop = self._context.stops.stop(writer.app, self._path, grown)
                    self._background.run("stopping an app", stop)

    def _may_end(self, writer: Writer) -> bool:
        return writer.is_one_off or self._context.is_shared(self._path, writer.app)

    # -- pauses

    def _brake(self, trial: _Trial, census: Census) -> None:
        """Pause the likeliest suspects. If none is left, the loss isn't that of paused workers."""
        suspects, paused, now = trial.others, self._pauses.groups, self._now()
        self._cleared = {writer: until for writer, until in self._cleared.items() if until > now}
        for writer in [writer for writer in paused if writer in suspects]:
            self._pauses.pause(writer, census.groups(writer))  # it may have new processes
        new = [writer for writer in suspects if writer not in {*paused, *self._cleared}]
        for writer in [writer for writer in new if writer.is_one_off] or new[:1]:
            self._proven.discard(writer)
            self._pauses.pause(writer, census.groups(writer))
        self._trial = (
            replace(trial, others=[one for one in new if one not in paused]) if new else None
        )
        if not new:
            workers = (one for one in paused if not one.is_one_off and one not in suspects)
            idle = [writer for writer in workers if not census.is_busy(writer)]
            self._cleared |= dict.fromkeys(idle, now + CLEARED_SECONDS)
            self._pauses.resume(*idle)

    def _follow_trial(self, trial: _Trial, room: Room) -> None:
        """If the loss goes on, pause the next suspect, or else resume the workers on trial."""
        then, free = trial.start = trial.start or (self._now(), room.free)
        if self._now() - then < TRIAL_SECONDS:
            return
        self._trial = None
        if trial.loss.goes_on(free - room.free, self._now() - then):
            census = self._take_census()
            if trial.others:
                self._brake(replace(trial, start=None), census)
                return
            workers = (
                one for one in self._pauses.groups.keys() - self._proven if not one.is_one_off
            )
            self._pauses.resume(*(one for one in workers if not census.is_busy(one)))

    def _next_to_run(self) -> Writer | None:
        """Return the paused writer whose turn it is. Workers wait for nothing without proof."""
        since = self._measuring_since
        must_wait = since is not None and self._now() - since < PAUSE_SECONDS_MAX
        paused = self._pauses.groups
        unproven = [one for one in paused if not one.is_one_off and one not in self._proven]
        return next(iter(unproven if unproven or must_wait else paused), None)

    async def _give_turn(self, writer: Writer) -> None:
        """Let a paused writer take one step, and keep it paused only if it does so fast."""
        turn = partial(self._run_for_a_step, self._pauses.groups[writer])
        losses = self._losses(await wait_shielded(self._in_thread(turn)))
        if any(loss.is_urgent for loss in losses.values()):
            self._proven.add(writer)
            self._pauses.pause(writer, [])
        else:
            self._pauses.resume(writer)
        if losses:
            self._react(losses, brakes=False)

    def _run_for_a_step(self, groups: list[int], path: str) -> tuple[Room, ...]:
        """Block until a step is lost. This is in a thread, so a busy reactor can't prolong it."""
        suspend.resume(groups)
        try:
            for _ in range(round(TURN_SECONDS / TURN_CHECK_SECONDS)):
                pairs = zip(read_rooms(path), self._gauges, strict=True)
                if any(room.free < gauge.next_step for room, gauge in pairs):
                    break
                time.sleep(TURN_CHECK_SECONDS)  # noqa: TID251 - in a thread
        finally:
            suspend.suspend(groups)
        return read_rooms(path)

    # -- measurements

    def _inquire(self, resource: int, suspected: dict[str, set[int]], senders: set[str]) -> None:
        """Have some apps' files and databases measured, and those of earlier suspects."""
        inquiry = self._inquiries.setdefault(resource, _Inquiry())
        inquiry.is_due = True
        inquiry.senders |= senders
        for app, users in suspected.items():
            if not users <= (known := inquiry.users.get(app, frozenset())):
                inquiry.users[app] = known | users
                inquiry.blame.forget_size(app)
        if self._measuring_since is None:
            self._measuring_since = self._now()
            self._background.run("finding what fills a disk", self._measure_all())

    async def _measure_all(self) -> None:
        try:
            while due := [pair for pair in self._inquiries.items() if pair[1].is_due]:
                has_freed = await self._context.free(self._path)
                for resource, inquiry in due:
                    inquiry.is_due = False
                    for app in inquiry.users if has_freed else ():
                        inquiry.blame.forget_size(app)
                    if inquiry.users or inquiry.senders:
                        await self._measure(resource, inquiry)
        finally:
            self._measuring_since = None

    async def _measure(self, resource: int, inquiry: _Inquiry) -> None:
        from ood.system import app_sizes, diskgrowth  # noqa: PLC0415 - rarely needed

        context, earlier, census = self._context, inquiry.census, self._take_census()
        finished = context.processes.finished.copy()
        apps = {
            app: app_sizes.AppFiles(
                [*map(os.fsencode, context.directories(app))], users, census.pids(app)
            )
            for app, users in inquiry.users.items()
        }
        query = app_sizes.SizeQuery(os.fsencode(self._path), resource == INODES, apps)
        sizes: dict[str, app_sizes.AppSize] = {}
        if apps:
            sizes = await context.runner.call(
                app_sizes.PROGRAM, query, find_account(None, None), seconds=MEASURE_SECONDS_MAX
            )
        databases = await self._database_sizes(inquiry)
        room, latest = (await self._in_thread(read_rooms))[resource], self._take_census()
        totals = {app: sizes[app].total for app in apps if apps[app].users == inquiry.users[app]}
        measured = Measurement(
            room,
            totals,
            latest.by_writer(earlier, resource),
            finished=context.processes.finished - inquiry.finished,
            proven=self._proven.intersection(self._pauses.groups),
        )
        inquiry.census, inquiry.finished = census, finished
        inquiry.first = {app: size.paths for app, size in sizes.items()} | inquiry.first
        stored = Measurement(room, databases, latest.by_writer(earlier, SENT), measured.finished)
        for blame, found, amount in (
            (inquiry.blame, measured, resource),
            (inquiry.database_blame, stored, SENT),
        ):
            for writer in filter(self._may_end, blame.culprits(found)):
                if writer.is_one_off:
                    self._end_one_offs(latest.busiest(writer, earlier, amount, room.least_step))
                    continue
                grown: Sequence[str] = [DATABASE]
                if found is measured:
                    first, last = inquiry.first.pop(writer.app), sizes[writer.app].paths
                    grown = [*diskgrowth.grown_between(first, last, notable=1)]
                del blame.taken[writer]
                await context.stops.stop(writer.app, self._path, grown)
                self._condemned.update(one for one in latest.members if writer_of(one) == writer)

    async def _database_sizes(self, inquiry: _Inquiry) -> dict[str, int]:
        """Measure the senders' databases, unless a writer of files is waiting for its verdict."""
        sizes = {}
        for app in () if self._proven.intersection(self._pauses.groups) else [*inquiry.senders]:
            if (size := await self._context.database_size(self._path, app)) is not None:
                sizes[app] = size
        return sizes

    def _end_one_offs(self, consumers: set[MemoryConsumer]) -> None:
        async def kill_later() -> None:
            await deferLater(self._context.clock, END_SECONDS)
            end(consumers & self._context.processes.consumers, self._reason, signal.SIGKILL)

        for consumer in consumers - self._condemned:
            text = f"ended a command, transfer, build or job that was filling the disk {self._path}"
            self._context.stops.report(consumer.app, text)
        self._condemned |= consumers
        end(consumers, self._reason, signal.SIGTERM)
        self._background.run("ending what fills a disk", kill_later())
