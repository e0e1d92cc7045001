"""The service that creates, tests and restores backups."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from datetime import datetime
from functools import partial
from pathlib import Path
from threading import Event
from typing import TypeVar

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood.backups import backup, restore
from ood.backups.context import BackupContext, Configure, Progress, SiteLock
from ood.backups.core import plan
from ood.backups.repositories import Repositories
from ood.backups.restic import INSTALL, is_installed
from ood.backups.schedule import Schedule
from ood.common.background import Background, InThread, TaskService, deferred
from ood.common.clock import stamp, wall_time
from ood.common.recordfile import RecordFile
from ood.events import EventBus
from ood.interfaces import IStore
from ood.interfaces.backups import IBackups
from ood.interfaces.data import ISiteData
from ood.model.backups import OFF, BackupSet, BackupStatus, Restored, RestoreOrder, is_elsewhere
from ood.model.document import App, Document
from ood.model.release import OnStep

T = TypeVar("T")


@implementer(IBackups)
class Backups(TaskService):
    """:param home: ood's home.
    :param data: saves and loads sites.
    :param configure: changes settings.
    :param seed: determines the time of the nightly backups.
    :param runs_here: returns whether an app runs on this machine of a cluster.
    :param users_changed: called after the web page's users were restored.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        home: Path,
        store: IStore,
        data: ISiteData,
        *,
        configure: Configure,
        events: EventBus,
        seed: bytes,
        in_thread: InThread,
        users_changed: Callable[[], None] = lambda: None,
        runs_here: Callable[[App], bool] = lambda _: True,
        wall: Callable[[], datetime] = wall_time,
        locked: SiteLock = nullcontext,
    ) -> None:
        super().__init__()
        repositories = Repositories(reactor, clock, home)
        self._context = BackupContext(
            home=home,
            machine=os.uname().nodename,
            repositories=repositories,
            store=store,
            data=data,
            record=RecordFile(repositories.directory / "record.json", plan.BackupRecord),
            configure=configure,
            in_thread=in_thread,
            stopping=Event(),
            users_changed=users_changed,
            runs_here=runs_here,
            wall=wall,
            locked=locked,
        )
        self._clock = clock
        self._schedule = Schedule(
            clock,
            repositories.directory / "schedule.json",
            self._context.record,
            events,
            seed=seed,
            possible=is_installed,
            make=lambda: self._exclusively(backup.make, lambda _: None),
            check=lambda: self._exclusively(backup.check, lambda _: None),
            wall=wall,
        )
        self._lock = DeferredLock()
        self._background = Background()
        self._listing = DeferredLock()  # read-only users can request lists, too
        self._progress: Progress | None = None

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.converge(self._context.store.document)
        self._schedule.resume()
        if self._context.repositories.scratch.exists():
            self._background.run("removing temporary copies", self._tidy())

    async def _tidy(self) -> None:
        """Clean up after an interrupted operation."""
        async with self._lock:
            await self._context.remove(self._context.repositories.scratch)

    @deferred
    async def stopService(self) -> None:
        """Cancel work in progress and wait for it to end."""
        self._context.stopping.set()
        await self._background.stop()
        await self._schedule.stop()
        await super().stopService()

    def converge(self, document: Document) -> None:
        if self.running:
            self._schedule.converge(wanted=document.settings.backup_to != OFF)

    # -- for the API

    def status(self) -> BackupStatus:
        record, place, installed = self._context.record.record, self._context.place, is_installed()
        error, hint = record.error or record.fault, record.hint
        if not installed:
            error, hint = "restic, which keeps backups, is not installed", INSTALL
        following = self._schedule.next if installed else None
        return BackupStatus(
            state=plan.state_of(record, place, self._context.wall(), installed=installed),
            place=place,
            same_machine=place != OFF and not is_elsewhere(place),
            wanted=record.wanted,
            running=self._progress.step if self._progress else "",
            good=_stamp(record.good),
            tried=_stamp(record.tried),
            checked=_stamp(record.checked),
            next=_stamp(following),
            error=error,
            hint=hint,
        )

    def use(self, place: str, key: str) -> Deferred[BackupStatus]:
        return self.tracked(lambda: self._use(place or self._context.place, key))

    async def _use(self, place: str, key: str) -> BackupStatus:
        if place != OFF:
            await self._context.repositories.open_or_create(place, key, before=self._context.place)
            self._context.record.change(place=place)
        if place != self._context.place:
            await self._context.configure(None, {"backupTo": place})
        self._context.record.change(
            wanted=place != OFF, since=self._context.wall(), error="", hint=""
        )
        return self.status()

    def make(self, report: OnStep) -> Deferred[BackupStatus]:
        self._context.record.change(wanted=True)
        return self.tracked(lambda: self._done(backup.make, report))

    def check(self, report: OnStep) -> Deferred[BackupStatus]:
        return self.tracked(lambda: self._done(backup.check, report))

    async def _done(
        self, work: Callable[[BackupContext, Progress], Awaitable[None]], report: OnStep
    ) -> BackupStatus:
        await self._exclusively(work, report)
        return self.status()

    def saved(self, place: str, key: str) -> Deferred[list[BackupSet]]:
        return self.tracked(lambda: self._list(place, key))

    async def _list(self, place: str, key: str) -> list[BackupSet]:
        async with self._listing:
            restic = await self._context.repositories.open(place or self._context.place, key)
            return plan.sets_of(await restic.snapshots())

    def restore(self, order: RestoreOrder, report: OnStep) -> Deferred[Restored]:
        return self.tracked(lambda: self._exclusively(partial(restore.restore, order), report))

    async def _exclusively(
        self, work: Callable[[BackupContext, Progress], Awaitable[T]], report: OnStep
    ) -> T:
        """Run an operation once no other is in progress."""
        await self._lock.acquire()
        self._progress = Progress(self._clock, report)
        try:
            return await work(self._context, self._progress)
        finally:
            self._progress = None
            self._lock.release()
            self._schedule.report_recovery()


def _stamp(moment: datetime | None) -> str | None:
    return None if moment is None else stamp(moment)
