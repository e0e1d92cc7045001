"""Renames an app, completely or not at all.

The app is paused, its files, databases and user get the new name, and then the document does. That
is the commit: after a failure or a crash, everything follows the name that the document has.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from shlex import join

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood import actions
from ood.backups.service import Backups
from ood.common.atomic import write_error_remedy
from ood.common.background import RETRY_SECONDS, RetryService, TaskService, run_shielded
from ood.control.clones.rewriting import AddressRewriter
from ood.control.controller import Controller
from ood.control.dependencies import with_app_values
from ood.control.records.interruptions import InterruptedDeployments
from ood.control.renames.files import FileRenamer
from ood.control.renames.journal import RenameJournal, UnfinishedRename
from ood.control.renames.notes import notes_after_rename
from ood.databases.service import Databases
from ood.errors import (
    ConflictError,
    DeletedAppError,
    OodError,
    Remedy,
    UnavailableError,
    WorkerError,
)
from ood.events.action_log import ActionLog
from ood.interfaces import IApps, ILogs, IStore
from ood.interfaces.renames import IRenames
from ood.model.apps.former_names import Rename
from ood.model.apps.types import PROXY
from ood.model.deployment.renames import RenameResult, with_app_renamed
from ood.model.document import App, Document, to_plain
from ood.persistent_files.service import AppData
from ood.recipes.exposure import check_stays_protected
from ood.snapshots.service.app_snapshots import AppSnapshots
from ood.system.processtree import POLL_SECONDS
from ood.traffic.access import AccessLogs
from ood.traffic.history import TrafficHistory
from ood.traffic.usage.recorder import UsageRecorder


@implementer(IRenames)
@dataclass(kw_only=True, eq=False)
class RenameService(TaskService):
    """Renames an app with its files, databases and user, completely or not at all.

    :ivar journal: records the rename, so that it is finished or undone after a crash.
    :ivar is_member: whether this machine is in a cluster, where renames are refused.
    :ivar is_cloning: returns whether a clone is being created.
    """

    journal: RenameJournal
    files: FileRenamer
    store: IStore
    clock: IReactorTime
    retries: RetryService
    controller: Controller
    apps: IApps
    data: AppData
    snapshots: AppSnapshots
    databases: Databases
    backups: Backups
    interruptions: InterruptedDeployments
    logs: ILogs
    access: AccessLogs
    history: TrafficHistory
    usage: UsageRecorder
    actions: ActionLog
    is_member: bool
    is_cloning: Callable[[], bool]

    log = Logger()

    def __post_init__(self) -> None:
        """Put back the files of an interrupted rename, before other subsystems look for them."""
        super().__init__()
        if (work := self.journal.unfinished) and not self.journal.is_committed(work.rename):
            with suppress(OSError):  # the recovery tries again
                self._move_back(work.rename)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._recover_if_needed()

    def rename(self, old: str, new: str, *, redirect: bool) -> Deferred[RenameResult]:
        return self.tracked(partial(self._rename, Rename(old, new), redirect))

    async def _rename(self, rename: Rename, redirect: bool) -> RenameResult:
        old, new, before = rename.old, rename.new, self.store.document
        self._check(rename, redirect)
        async with (
            self.controller.locks.locked(old, new, *before.components(old)),
            self.backups.lock,
            self.snapshots.exclusive_access(old),
        ):
            self._check(rename, redirect)
            try:
                await run_shielded(self._carry_out(rename, redirect), final=True)
            except OSError as error:
                hint = write_error_remedy(error, "check that path")
                raise UnavailableError(f"can't rename {old}: {error}", hint, 0) from None
            finally:
                self._recover_if_needed()
        (status,) = self.controller.status(new)
        return RenameResult(
            app=status, notes=tuple(notes_after_rename(before, self.store.document, rename))
        )

    def _check(self, rename: Rename, redirect: bool) -> None:
        old, new, app = rename.old, rename.new, self.store.document.app(rename.old)
        if self.is_member:
            raise ConflictError(
                f"{old} can't be renamed in a cluster: the members can't all rename their files "
                "and databases in one step",
                Remedy("you can change its domain without renaming it; see", "ood help domains"),
            )
        if redirect and not (app.serves_http and "." in old and "." in new):
            reason = (
                f"{old} can't redirect to {new}: both names must be domains that the app serves"
            )
            raise ConflictError(reason, "rename it without a redirect (leave out --redirect)")
        if self.journal.unfinished or not self.backups.is_available or self.is_cloning():
            reason = f"{old} can't be renamed during a backup, restore, clone or other rename"
            raise ConflictError(reason, "try again when that is done")
        if self.interruptions.has_migrated(old):
            reason = f"an update of {old} has stopped after its migration"
            raise ConflictError(
                reason, Remedy("finish or undo it first; see", actions.show("status", old))
            )
        if app.type == PROXY and self.snapshots.former_settings(old):
            raise ConflictError(f"{old} has moved to another server", "rename it there")
        document = self.store.document
        check_stays_protected(document, self._renamed(document, rename, redirect))
        if self.files.has_data(new) or self.databases.of(new):
            raise DeletedAppError(new)

    def _renamed(self, document: Document, rename: Rename, redirect: bool) -> Document:
        if rename.new in document.apps:
            raise ConflictError(f"the app {rename.new} already exists", "choose another name")
        document, top = with_app_renamed(document, rename, redirect=redirect), self.files.apps
        rewriter = AddressRewriter(paths={str(top / rename.old): str(top / rename.new)})
        apps = {
            name: msgspec.convert(rewriter.rewrite_json(to_plain(app)), App)
            for name, app in document.apps.items()
        }
        return self.controller.settings.checked(msgspec.structs.replace(document, apps=apps))

    async def _carry_out(self, rename: Rename, redirect: bool) -> None:
        old, new = rename.old, rename.new
        await self._remove_records(new, self.store.document.app(old))
        app = self.store.document.app(old)
        self.journal.begin(work := UnfinishedRename(rename, app.running, app.maintenance))

        def commit(document: Document) -> Document:
            if document.app(old).running:
                raise ConflictError(f"{old} was started during its rename", "repeat the command")
            after = self._renamed(document, rename, redirect)
            self.databases.rename(old, new)
            self.files.move(old, new, document.app(old))
            return after

        try:
            await self.snapshots.suspend(old)
            await self.data.rename(old, new)
            await self.history.flush()
            await self.usage.wait_for_reports()
            await self.access.close()
            await self.store.update(commit)
        finally:
            failure = await self._finish(work)
        if failure is not None:
            reason = f"{old} is now called {new}, but doesn't start: {failure.message}"
            raise WorkerError(
                reason, Remedy("to undo it", join(("ood", "rename", new, old))), failure.log
            )

    async def _finish(self, work: UnfinishedRename) -> WorkerError | None:
        """Resume the app under the name that it has; return why it doesn't start, if so."""
        old, new = work.rename.old, work.rename.new
        name = new if self.journal.is_committed(work.rename) else old
        if name == new:
            await self.history.rename(work.rename)
            await self._remove_records(old, App())
        else:
            self._move_back(work.rename)
            await self.data.rename(new, old)
        failure = await self._resume(name, work) if name in self.store.document.apps else None
        self.journal.end()
        record = partial(self._record, Rename(old, name))
        if not await record():
            self.retries.add(f"recording the rename of {old}", record)
        return failure

    async def _record(self, outcome: Rename) -> bool:
        """Write what can wait while the disk is full; return whether that succeeded."""
        with suppress(OodError, OSError):
            if outcome.old not in self.store.document.apps:
                await self.actions.rename(outcome)
            await self.store.update(lambda document: document)
            self.journal.save()
            return True
        return False

    def _move_back(self, rename: Rename) -> None:
        self.files.move(rename.new, rename.old, self.store.document.app(rename.old))
        self.files.converge(self.store.document)
        self.databases.rename(rename.new, rename.old)

    async def _remove_records(self, name: str, app: App) -> None:
        await self.access.purge(name)
        await self.logs.purge(name)
        self.files.remove_records(name, app)

    async def _resume(self, name: str, work: UnfinishedRename) -> WorkerError | None:
        """Start the app if it ran, and then admit its visitors, even if the disk is full."""
        update = partial(self.store.update, must_last=False)
        await update(partial(with_app_values, name=name, running=work.running))
        try:
            await self.apps.find(name).settled()
        except WorkerError as error:
            return error
        finally:
            await update(partial(with_app_values, name=name, maintenance=work.maintenance))
        if self.data.ungathered(name):
            await self.data.catch_up(name, self.store.document.app(name))
        return None

    def _recover_if_needed(self) -> None:
        if self.running and (work := self.journal.unfinished):
            self._tasks.run(f"finishing the rename of {work.rename.old}", self._recover(work))

    async def _recover(self, work: UnfinishedRename) -> None:
        old, new = work.rename.old, work.rename.new
        while self.controller.locks.is_locked(old) or self.controller.locks.is_locked(new):
            await deferLater(self.clock, POLL_SECONDS)
        async with self.controller.locks.locked(old, new):
            while self.journal.unfinished is work:
                try:
                    await run_shielded(self._finish(work))
                except (OodError, OSError) as error:
                    self.log.warn("can't finish renaming {old}: {why}", old=old, why=str(error))
                    await deferLater(self.clock, RETRY_SECONDS)
