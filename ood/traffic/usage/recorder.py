"""Records what each app uses."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import tzinfo
from functools import partial
from pathlib import Path
from sqlite3 import Connection

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import BackgroundService, InThread, collect_in_slices, run_shielded
from ood.common.clock import Condition, PeriodicCall, wall_time
from ood.common.sqlitefile import SqliteFile
from ood.errors import OodError, UnavailableError
from ood.model.apps.former_names import Rename
from ood.traffic.history import APPS_A_TURN
from ood.traffic.traffic import AppRequestStats, Traffic
from ood.traffic.usage import ledgerfile
from ood.traffic.usage.book import SAVE_SECONDS, Availability, UsageBook
from ood.traffic.usage.ledger import Account, Disk, Ending, Ledger, day_of, month_span

SAMPLE_SECONDS = 10
"""Interval between samples of memory and availability; each reads all processes."""
DISK_SECONDS_MIN, DISK_SECONDS_MAX = 60, 6 * 3600
"""Bounds of the interval between measurements of an app's disk usage."""
DISK_BACKOFF = 4
"""That interval, as a multiple of the app's age at its last measurement: new apps grow most."""
DISK_WAIT_SECONDS = 3.0
"""Time for which a reader waits for the first measurements."""
LAST_WRITES_MAX = 10
"""Writes before an upgrade. Another is needed if a worker reports during one."""

DiskSizes = tuple[int, int | None, int]
"""Bytes of an app's files, databases and snapshots. None: a database server didn't answer."""


@dataclass(frozen=True, kw_only=True)
class UsageSources:
    """The subsystems that measure apps.

    :ivar catch_up: waits until workers and proxy processes have reported their counts.
    :ivar read: collects counts and CPU time; returns each app's memory.
    :ivar take_cpu_seconds: returns an app's CPU time since the last call.
    :ivar availability: returns None while an app is starting or stopping as it should.
    :ivar measure_disk: returns None while a command works on the app.
    :ivar rename: returns the rename that is in progress, if any.
    """

    traffic: Traffic
    catch_up: Callable[[], Awaitable[object]]
    read: Callable[[], Mapping[str, int]]
    take_cpu_seconds: Callable[[str], float]
    availability: Callable[[str], Availability | None]
    measure_disk: Callable[[str], Awaitable[DiskSizes | None]]
    rename: Callable[[], Rename | None]


class UsageRecorder(BackgroundService):
    """Records each app's usage by day in an SQLite file. While the disk is full, memory has it.

    :ivar zone: where days begin; None for the server's time zone.
    :ivar apps: the names of the apps that exist.
    :ivar now: returns the seconds since 1970.
    """

    def __init__(
        self,
        path: Path,
        clock: IReactorTime,
        sources: UsageSources,
        in_thread: InThread,
        *,
        now: Callable[[], float] = lambda: wall_time().timestamp(),
        zone: tzinfo | None = None,
    ) -> None:
        super().__init__()
        self.now, self.zone = now, zone
        self._clock, self._sources = clock, sources
        self._file = SqliteFile(path, "the record of usage", ledgerfile.TABLES, in_thread)
        self._book = UsageBook(zone)
        self._lock = DeferredLock()  # readers see usage either in memory or in the file
        self._changes = Condition(clock)
        self.apps: Collection[str] = ()
        self._counters: dict[str, tuple[Account, AppRequestStats]] = {}  # by account
        self._states: dict[str, Availability] = {}  # by account
        self._is_loaded = self._is_measuring = False
        self._sampled_at = self._saved_at = clock.seconds()
        self._saved_day = ""

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        timer = PeriodicCall(self._clock, SAMPLE_SECONDS, self._on_timer)
        timer.call_now()
        self.on_stop(timer.stop)

    def converge(self, apps: Collection[str]) -> None:
        """Open accounts for new apps, and close those of deleted ones."""
        self.apps = apps
        if self._is_loaded and self._follow_apps() and self.running:
            self._background.run("recording usage", self._save())

    def _follow_apps(self) -> bool:
        """Return whether an account has changed."""
        book, apps = self._book, self.apps
        gone, rename = book.names().difference(apps), self._sources.rename()
        if gone:
            self._add_time()
        now = self.now()
        for name in gone:
            if rename is not None and rename.old == name and rename.new in apps:
                book.rename(rename)
            else:
                book.delete(name, now)
        new = [name for name in apps if name not in book.current]
        for name in new:
            book.open(name, now)
        for name, account in book.current.items():
            self._counters[account.id] = account, self._sources.traffic.of(name)
        return bool(gone or new)

    # -- recording

    def _on_timer(self) -> None:
        if not self._lock.locked:  # the disk may take longer than the interval
            self._background.run("recording usage", self._record())

    async def _record(self) -> None:
        was_loaded = self._is_loaded
        with suppress(UnavailableError):  # the disk is full; counters keep their counts
            await self._sample()
            if not was_loaded or self._clock.seconds() - self._saved_at >= SAVE_SECONDS:
                await self._save()
            self._measure_disks(DISK_SECONDS_MIN)

    async def _load(self) -> None:
        async with self._lock:
            if not self._is_loaded:
                stored = await run_shielded(self._file.read(ledgerfile.open_accounts))
                self._book.resume(stored, self.now())
                await collect_in_slices(self._clock, map(self._open_early, [*self.apps]))
                self._is_loaded, self._sampled_at = True, self._clock.seconds()
                self._follow_apps()

    def _open_early(self, name: str) -> None:
        """Take the first start's work off :meth:`_follow_apps`, which has to be one step."""
        if name not in self._book.current and name in self.apps and not self._sources.rename():
            self._book.open(name, self.now())

    async def _sample(self) -> None:
        await self._load()
        looks = map(self._look_at, [*self._book.current.values()])
        await collect_in_slices(self._clock, looks, APPS_A_TURN)
        self._add_time()

    def _look_at(self, account: Account) -> None:
        if not account.deleted and (state := self._sources.availability(account.app)):
            self._states[account.id] = state

    def _add_time(self) -> None:
        memory, now = self._sources.read(), self.now()
        seconds = self._clock.seconds() - self._sampled_at
        self._sampled_at += seconds
        self._count()
        for name, account in self._book.current.items():
            unknown: Availability = "down" if account.in_service else "out of service"
            state = self._states.get(account.id, unknown)
            self._book.add_time(account, now, seconds, memory.get(name, 0), state)

    def _count(self) -> bool:
        """Move the apps' counts into their accounts; return whether there were requests."""
        now, found = self.now(), False
        for account, entry in [*self._counters.values()]:
            requests, sent = entry.take_usage()
            is_succeeded = account.deleted and account.app in self._book.current
            cpu = 0.0 if is_succeeded else self._sources.take_cpu_seconds(account.app)
            if requests or sent or cpu:
                day = self._book.day(account, account.deleted or now)
                day.requests += requests
                day.sent += sent
                day.cpu_seconds += cpu
                found = True
            if account.deleted and now - account.deleted > SAVE_SECONDS:  # its workers have ended
                del self._counters[account.id]
                self._states.pop(account.id, None)
        return found

    async def _save(self) -> None:
        async with self._lock:
            await run_shielded(self._write())

    async def _write(self) -> None:
        taken, today = self._book.take(), day_of(self.now(), self.zone)
        is_new_day = today != self._saved_day
        self._saved_at, self._saved_day = self._clock.seconds(), today

        def work(database: Connection) -> None:
            ledgerfile.add(database, taken.accounts, taken.days)
            if is_new_day:
                ledgerfile.forget_old(database)

        self._book.finish(taken, is_saved=await self._file.write(work))

    async def wait_for_reports(self) -> None:
        """Collect the counts up to now; those under an app's former name would be dropped."""
        await self._sources.catch_up()

    async def _catch_up(self) -> None:
        await self.wait_for_reports()
        await self._sample()

    async def close(self, ending: Ending) -> None:
        """Write the last counts. None is left when this returns, which an upgrade relies on."""
        if self._is_loaded:
            self._add_time()
            for account in self._book.current.values():
                account.ending = ending
            for _ in range(LAST_WRITES_MAX):
                await self._save()
                if not self._count():
                    break
        await self._file.close()

    # -- disk usage

    def _measure_disks(self, age: float) -> None:
        """Begin the measurements that are due; a first one is due at this ``age`` of the app."""
        now, due = self.now(), []
        for account in self._book.current.values():
            if (disk := account.disk) is None:
                last, interval = account.since, age
            else:
                last, interval = disk.measured, (disk.measured - account.since) * DISK_BACKOFF
                interval = min(max(interval, DISK_SECONDS_MIN), DISK_SECONDS_MAX)
            if abs(now - last) >= interval:
                due.append(account)
        if due and self.running and not self._is_measuring:
            self._is_measuring = True
            self._background.run("measuring disk usage", self._measure(due))

    async def _measure(self, accounts: Collection[Account]) -> None:
        try:
            for account in sorted(accounts, key=lambda one: one.disk is not None):
                await deferLater(self._clock, 0)
                with suppress(OodError):  # it was deleted or renamed
                    await self._measure_one(account)
        finally:
            self._is_measuring = False
            self._changes.notify()

    async def _measure_one(self, account: Account) -> None:
        if not account.deleted and (sizes := await self._sources.measure_disk(account.app)):
            files, databases, snapshots = sizes
            if databases is None:
                databases = account.disk.databases if account.disk else 0
            account.disk = Disk(files, databases, snapshots, self.now())

    # -- reading

    async def month(self, month: str) -> Ledger:
        """Return the records of a month, up to now.

        :raises UnavailableError: the file can't be read.
        """
        await self._load()
        begin, end = month_span(month, self.zone)
        accounts = self._book.current.values()
        if begin <= self.now() < end:
            self._measure_disks(0)
            await self._changes.until(
                lambda: not self._is_measuring or all(account.disk for account in accounts),
                self._clock.seconds() + DISK_WAIT_SECONDS,
            )
        await self._catch_up()
        async with self._lock:
            stored = await self._file.read(partial(ledgerfile.read_month, month=month, begin=begin))
            return _with_unsaved(stored, self._book.unsaved(), month)

    async def export(self, app: str) -> bytes:
        """Return an app's records for its backup; those of deleted apps if the name is empty.

        :raises UnavailableError: the file can't be read.
        """
        if app:
            await self._catch_up()
            await self._save()
        return msgspec.json.encode(await self._file.read(partial(ledgerfile.read_app, app=app)))

    async def restore(self, app: str, exported: bytes) -> None:
        """Add the result of :meth:`export`, as far as it is new here.

        :raises UnavailableError: it can't be read or stored.
        """
        try:
            saved = msgspec.json.decode(exported, type=Ledger)  # noqa: TID251 - ood's own record
        except msgspec.DecodeError as error:
            raise UnavailableError(f"the backup's record of usage is damaged: {error}") from None
        # They count as deleted until the app is known to be the same.
        accounts = tuple(
            one if one.deleted else replace(one, ending=_restored_ending(one), deleted=one.until)
            for one in saved.accounts
        )
        await self._load()
        await self._save()
        async with self._lock:
            merge = partial(ledgerfile.merge, saved=replace(saved, accounts=accounts))
            if not await self._file.write(merge):
                raise UnavailableError("the record of usage can't be written", "is the disk full?")
            ids = [account.id for account in accounts]
            for account in await self._file.read(partial(ledgerfile.find_accounts, ids=ids)):
                if app in self.apps and account.deleted:
                    self._counters.pop(account.id, None)
                    self._book.include(account, app)
        await self._save()


def _restored_ending(account: Account) -> Ending:
    return "deletion" if account.ending == "deletion" else "backup"


def _with_unsaved(stored: Ledger, unsaved: Ledger, month: str) -> Ledger:
    accounts = {account.id: account for account in (*stored.accounts, *unsaved.accounts)}
    days = {(day.account, day.day): day for day in stored.days}
    for day in unsaved.days:
        if day.day.startswith(month) and days.setdefault((day.account, day.day), day) is not day:
            days[day.account, day.day].add(day)
    starts = [stored.since, *(account.since for account in unsaved.accounts)]
    return Ledger(
        accounts=(*accounts.values(),),
        days=(*days.values(),),
        months=(*{*stored.months, *(day.day[:7] for day in unsaved.days)},),
        since=min(filter(None, starts), default=None),
    )
