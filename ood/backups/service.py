"""The service that creates, tests and restores backups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from threading import Event
from typing import TypeVar

from msgspec.structs import replace
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood.actions import back_up
from ood.backups import backup, check, readiness, restore, saved_files
from ood.backups.context import AppLock, BackupContext, Configure, StepReporter
from ood.backups.core import plan
from ood.backups.core.restic_snapshots import group_into_backups
from ood.backups.diagnosis import INSTALL
from ood.backups.extras import ExtraBackups
from ood.backups.peers import BackupPeers
from ood.backups.repositories import Repositories
from ood.backups.restic import is_installed
from ood.backups.schedule import BackupSchedule
from ood.backups.sharing import RepositorySharing
from ood.common.background import Background, InThread, TaskService, deferred
from ood.common.clock import to_rfc3339, wall_time
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.errors import NotFoundError, Remedy, remedies_of
from ood.events.action_log import ActionLog, describe_gaps
from ood.events.bus import EventBus
from ood.events.progress import reporting_tasks
from ood.interfaces import IStore
from ood.interfaces.backups import IBackups
from ood.interfaces.data import IAppArchives
from ood.model.apps.former_names import Rename
from ood.model.data.backups import (
    OFF,
    TROUBLES,
    AppBackup,
    BackupSet,
    BackupStatus,
    RestoreOrder,
    RestorePlan,
    RestoreResult,
    is_remote_repository,
)
from ood.model.data.erasure import Erasure
from ood.model.data.snapshots import UNREGISTERED, DataGap
from ood.model.deployment.release import OnStep
from ood.model.document import App, Document
from ood.model.status import AppStatus
from ood.system.runner import Runner
from ood.traffic.usage.recorder import UsageRecorder

T = TypeVar("T")


@implementer(IBackups)
class Backups(TaskService):
    """The service that creates, tests, lists and restores backups.

    :param home: the state directory.
    :param data: saves and loads apps.
    :param configure: changes settings.
    :param status_of: returns an app's state.
    :param seed: determines the time of the nightly backups.
    :param users_changed: called after the web interface's users were restored.
    :param runs_here: returns whether an app runs on this machine of a cluster.
    :param ready: waits until this machine's data is known to be current, for the nightly work.
    :param check_here: raises an error if an app has to be restored on another machine.
    :param elsewhere: returns the other machines that have an app's databases, by engine.
    :param files_elsewhere: returns an app's files on other machines.
    :param check_files: raises an error if a member's backup lacks an app's files on this machine.
    :param hosted: returns the engines of an app's databases on this machine.
    :param is_out: returns whether this machine was removed from its cluster.
    :param member: this machine's name in its cluster; empty if it is standalone.
    :param locked: returns a context manager that excludes deployments of an app.
    :param is_locked: returns whether an app is being deployed, restored or moved.
    :param latencies: returns the histogram of all of an app's response times so far.
    :param actions: the history of actions, in which scheduled backups and tests are recorded.
    :param renames: returns this machine's renames of apps, oldest first.
    :ivar lock: held during a backup, a test or a restore.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        home: Path,
        store: IStore,
        data: IAppArchives,
        *,
        configure: Configure,
        status_of: Callable[[str], AppStatus],
        events: EventBus,
        seed: bytes,
        in_thread: InThread,
        users_changed: Callable[[], None],
        runs_here: Callable[[App], bool],
        ready: Callable[[], Awaitable[None]],
        check_here: Callable[[str], None],
        elsewhere: Callable[[str], Mapping[str, str]],
        files_elsewhere: Callable[[str], Awaitable[Sequence[DataGap]]],
        check_files: Callable[[str, str], Awaitable[None]],
        hosted: Callable[[str], Sequence[str]],
        is_out: Callable[[], bool],
        member: str,
        wall: Callable[[], datetime] = wall_time,
        locked: AppLock,
        is_locked: Callable[[str], bool],
        latencies: Callable[[str], Sequence[int]],
        actions: ActionLog | None = None,
        usage: UsageRecorder | None = None,
        renames: Callable[[], Sequence[Rename]],
    ) -> None:
        super().__init__()
        self.peers: BackupPeers | None = None
        repositories = Repositories(reactor, clock, home, in_thread, renames)
        self._context = BackupContext(
            home=home,
            repositories=repositories,
            store=store,
            data=data,
            record=RecordFile(
                repositories.directory / "record.json", plan.BackupRecord, LIST_BYTES_MAX
            ),
            configure=configure,
            in_thread=in_thread,
            stopping=Event(),
            users_changed=users_changed,
            runs_here=runs_here,
            check_here=check_here,
            elsewhere=elsewhere,
            files_elsewhere=files_elsewhere,
            check_files=check_files,
            hosted=hosted,
            is_out=is_out,
            member=member,
            usage=usage,
            is_interchangeable=lambda saved: bool(
                self.peers and self.peers.is_interchangeable(saved)
            ),
            wall=wall,
            clock=clock,
            locked=locked,
            is_locked=is_locked,
            latencies=latencies,
            find_unresponsive=partial(readiness.find_unresponsive_apps, clock, status_of),
        )
        self._clock = clock
        self._actions = actions
        self._apps = {*store.document.apps}
        self._renames_seen = len(renames())
        self._schedule = BackupSchedule(
            clock,
            repositories.directory / "schedule.json",
            self._context.record,
            events,
            seed=seed,
            ready=ready,
            possible=is_installed,
            make=lambda: self._scheduled("make_backup", "Create a backup", backup.create_backup),
            check=lambda: self._scheduled(
                "check_backup", "Test the last backup", check.check_unattended
            ),
            wall=wall,
        )
        self.lock = DeferredLock()
        self.sharing = RepositorySharing(self._context, Runner(reactor, clock), self.lock)
        self._ready = ready
        self._extras = ExtraBackups(self._context, self.save_due, lambda: bool(self.lock.waiting))
        self._background = Background()
        self._listing = DeferredLock()  # read-only users can request lists, too
        self._searching = DeferredLock()
        self._progress: StepReporter | None = None

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.converge(self._context.store.document)
        self._schedule.resume()
        if self._context.repositories.scratch.exists():
            self._background.run("removing temporary copies", self._tidy())

    async def _tidy(self) -> None:
        """Clean up after an interrupted operation."""
        async with self.lock:
            await self._context.remove(self._context.repositories.scratch)

    @deferred
    async def stopService(self) -> None:
        """Cancel work in progress and wait for it to end."""
        self._context.stopping.set()
        await self._background.stop()
        await self._schedule.stop()
        await self._extras.stop()
        await super().stopService()

    def converge(self, document: Document) -> None:
        record = self._context.record
        for rename in self._context.repositories.renames()[self._renames_seen :]:
            self._renames_seen += 1
            self._apps.discard(rename.old)
            record.change(**record.record.changes_for_rename(rename))
        deleted, self._apps = self._apps - {*document.apps}, {*document.apps}
        if deleted & (inherited := record.record.inherited).keys():
            record.change(inherited={name: inherited[name] for name in inherited.keys() - deleted})
        if deleted and record.record.place:
            saved = record.record.saved
            remaining = saved and {name: saved[name] for name in saved.keys() - deleted}
            costs = {
                name: cost for name, cost in record.record.costs.items() if name not in deleted
            }
            deletions = dict(Counter(record.record.deletions) + Counter(deleted))
            record.change(
                deleted=record.record.deleted | deleted,
                deletions=deletions,
                saved=remaining,
                costs=costs,
            )
        if self.running:
            self._schedule.converge(wanted=document.settings.backup_to != OFF)
            self._extras.converge(document.apps)

    async def save_due(self) -> None:
        """Create an extra backup of the apps whose interval has passed."""
        await self._ready()
        await self._exclusively(lambda _, progress: self._extras.save_due(progress), lambda _: None)

    def off_site(self, name: str) -> datetime | None:
        """Return the time up to which an app's data is in an off-site backup."""
        record, repository = self._context.record.record, self._context.repository
        is_off_site = repository == record.place and is_remote_repository(repository)
        own = self._extras.saved_until(name) if is_off_site else None
        return max(filter(None, (own, record.inherited.get(name))), default=None)

    def inherit(self, name: str, time: datetime) -> None:
        """Record another member's :meth:`off_site` for data that this one has a copy of."""
        self._context.inherit(name, time)

    def save_soon(self, name: str) -> None:
        """Bring forward the next extra backup of an app whose data has come from another member."""
        self._extras.make_due(name)

    # -- for the API

    @property
    def is_busy(self) -> bool:
        return self._progress is not None

    @property
    def is_available(self) -> bool:
        """Whether :attr:`lock` can be had at once; an extra backup gives it up."""
        return not self.is_busy or (self.is_saving_extras and not self.lock.waiting)

    @property
    def is_saving_extras(self) -> bool:
        return self._extras.is_saving

    def status(self, *, brief: bool = False) -> BackupStatus:
        """Return the state of the backups; if ``brief``, the apps' only in case of trouble."""
        record, repository, installed = (
            self._record_with_extras(),
            self._context.repository,
            is_installed(),
        )
        error, hint, remedies = record.error, record.hint, record.remedies
        if not error:
            error, hint, remedies = record.fault, record.fault_hint, record.fault_remedies
        if not installed:
            error = "backups need restic, which is not installed"
            hint, remedies = str(INSTALL), (INSTALL,)
        following = self._schedule.next if installed else None
        is_new = record.place and repository not in {
            OFF,
            record.place,
        }  # nothing is saved there yet
        if is_new and not error:
            record = replace(record, good=None, checked=None, since=record.good or record.since)
            record = replace(record, saved={})
        state = plan.backup_state(record, repository, self._context.wall(), installed=installed)
        has_apps = not brief or state in TROUBLES
        return BackupStatus(
            state=state,
            place=repository,
            same_machine=repository != OFF and not is_remote_repository(repository),
            append_only=record.append_only and repository == record.place,
            wanted=record.wanted,
            running=self._progress.step if self._progress else "",
            good=_stamp(record.good),
            tried=_stamp(record.tried),
            checked=_stamp(record.checked),
            next=_stamp(following),
            error=error,
            hint=hint,
            remedies=remedies or remedies_of(hint),
            gaps=self._recorded_gaps(),
            apps=self._app_states(record, installed=installed) if has_apps else {},
            only_read=record.only_read,
            excluded=tuple(
                name
                for name, app in self._context.apps.items()
                if not (app.backups or app.clone_of) and self._context.runs_here(app)
            ),
        )

    def _record_with_extras(self) -> plan.BackupRecord:
        """Return the record, with lasting failures of extra backups as its errors."""
        record, failed = self._context.record.record, self._extras.errors()
        if record.error or not failed:
            return record
        return replace(
            record,
            tried=self._extras.last_attempt,
            error="; ".join(f"{name}: {error.message}" for name, error in failed.items()),
            hint=next(iter(failed.values())).hint,
            remedies=next(iter(failed.values())).remedies,
            errors={name: (error.message, error.hint) for name, error in failed.items()},
        )

    def _app_states(self, record: plan.BackupRecord, *, installed: bool) -> dict[str, AppBackup]:
        context, states = self._context, {}
        repository, now = context.repository, context.wall()
        is_unknown = record.saved is None and record.place
        for name in () if is_unknown else context.local_apps:
            own, interval, cost = (
                record.for_app(name),
                context.interval(name),
                record.costs.get(name),
            )
            state = plan.backup_state(own, repository, now, installed=installed)
            states[name] = AppBackup(
                state=state,
                good=_stamp(own.good),
                error=own.error,
                hint=own.hint,
                off_site=_stamp(self.off_site(name)),
                interval_ms=round(interval.length.total_seconds() * 1000),
                interval_reason=interval.reason,
                duration_ms=round(cost.seconds * 1000) if cost else 0,
                directories=tuple(context.data.directories(name)),
                exclusions=context.apps[name].backup_exclude,
            )
        return states

    def _recorded_gaps(self) -> tuple[DataGap, ...]:
        context = self._context
        apps = () if context.repository == OFF else ("", *context.apps)
        return tuple(gap for app in apps for gap in context.record.record.gaps.get(app, ()))

    async def review_gaps(self, name: str) -> None:
        """Stop asking for the registration of a database that now only lacks its first backup."""
        file, remedies = self._context.record, (Remedy("to save it now", back_up()),)
        if not file.record.gaps.get(name):
            return
        lasting = {gap.text for gap in await self._context.data.gaps(name)}
        pending = DataGap(app=name, text="a database that was added since", remedies=remedies)
        gaps = dict.fromkeys(
            pending if gap.text.endswith(UNREGISTERED) and gap.text not in lasting else gap
            for gap in file.record.gaps.get(name, ())
        )
        file.change(gaps={**file.record.gaps, name: tuple(gaps)})

    def gaps(self) -> Deferred[list[DataGap]]:
        return self.tracked(self._gaps)

    async def _gaps(self) -> list[DataGap]:
        context, found = self._context, list(self._recorded_gaps())
        for name in context.local_apps:
            if context.repository != OFF:
                with suppress(NotFoundError):  # it was deleted meanwhile
                    found += await context.data.gaps(name)
        return list(dict.fromkeys(found))

    def use(self, repository: str, key: str) -> Deferred[BackupStatus]:
        return self.tracked(lambda: self._use(repository or self._context.repository, key))

    async def _use(self, repository: str, key: str) -> BackupStatus:
        if repository != OFF:
            await self.sharing.prefer_own_credentials(repository)
            await self._context.repositories.open_or_create(
                repository, key, before=self._context.repository
            )
            self._context.adopt(repository)
        if repository != self._context.repository:
            await self._context.configure(None, {"backupTo": repository})
        self._context.record.change(wanted=repository != OFF, since=self._context.wall())
        if repository == OFF:  # otherwise a failure lasts until a backup succeeds
            self._context.record.change(error="", hint="", errors={})
        missed = await self.peers.share(repository) if self.peers else {}
        return replace(self.status(), not_shared=dict(missed))

    def make(self, report: OnStep) -> Deferred[BackupStatus]:
        async def work(context: BackupContext, progress: StepReporter) -> None:
            await backup.create_backup(context, progress)
            await check.recheck_after_failure(context, progress)

        self._context.record.change(wanted=True)
        return self.tracked(lambda: self._done(work, report))

    def check(self, report: OnStep) -> Deferred[BackupStatus]:
        return self.tracked(lambda: self._done(check.check_backups, report))

    async def _done(
        self, work: Callable[[BackupContext, StepReporter], Awaitable[None]], report: OnStep
    ) -> BackupStatus:
        await self._exclusively(work, report)
        return self.status()

    def saved(self, repository: str, key: str) -> Deferred[list[BackupSet]]:
        return self.tracked(lambda: self._list(repository, key))

    async def _list(self, repository: str, key: str) -> list[BackupSet]:
        async with self._listing:
            restic = await self._context.repositories.open(
                repository or self._context.repository, key
            )
            return group_into_backups(await restic.snapshots())

    async def newest_intact_copy(
        self, name: str, path: str, changed: datetime, is_intact: saved_files.IsIntact
    ) -> saved_files.SavedCopy | None:
        """Return the newest snapshot or backup in which one of an app's files is intact."""
        async with self._searching:
            return await saved_files.newest_intact_copy(
                self._context, name, path, changed, is_intact
            )

    def plan(self, order: RestoreOrder) -> Deferred[RestorePlan]:
        return self.tracked(lambda: self._plan(order))

    async def _plan(self, order: RestoreOrder) -> RestorePlan:
        async with self._listing:
            return await restore.plan_restore(order, self._context)

    def restore(
        self, order: RestoreOrder, report: OnStep, is_followed: Callable[[], bool]
    ) -> Deferred[RestoreResult]:
        work = partial(restore.restore, order, is_followed)
        return self.tracked(lambda: self._exclusively(work, report))

    def has_deleted(self, app: str) -> bool:
        return app in self._context.record.record.deletions

    def erase(self, apps: Sequence[str], report: OnStep) -> Deferred[Erasure]:
        from ood.backups.erasure import BackupEraser  # noqa: PLC0415 - few services ever need it

        def work(context: BackupContext, progress: StepReporter) -> Awaitable[Erasure]:
            return BackupEraser(context, progress, apps).run()

        return self.tracked(lambda: self._exclusively(work, report))

    async def _scheduled(
        self, kind: str, text: str, work: Callable[[BackupContext, StepReporter], Awaitable[None]]
    ) -> None:
        async def run() -> str:
            await self._exclusively(work, lambda _: None)
            return describe_gaps(self._recorded_gaps()) if work is backup.create_backup else ""

        await (run() if self._actions is None else self._actions.record(kind, text, run))

    async def _exclusively(
        self, work: Callable[[BackupContext, StepReporter], Awaitable[T]], report: OnStep
    ) -> T:
        """Run an operation once no other is in progress."""
        await self.lock.acquire()
        try:
            with reporting_tasks(self._clock, report) as on_step:
                self._progress = StepReporter(self._clock, on_step)
                return await work(self._context, self._progress)
        finally:
            self._progress = None
            self.lock.release()
            self._schedule.report_recovery()
            self._extras.schedule()


def _stamp(moment: datetime | None) -> str | None:
    return None if moment is None else to_rfc3339(moment)
