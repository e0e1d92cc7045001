"""Takes snapshots so that an update waits as little as possible.

Files are copied into a draft while the release builds, and the snapshot only adds the difference.
If they are many, that draft begins as a *spare*, which got hard links to the last snapshot's files
when the last update was over.

A dump may finish in the background. Until it has, the snapshot on disk has a gap in its place, so
it never passes for whole, however ood ends.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from contextvars import Context
from dataclasses import replace as changed
from functools import partial
from pathlib import Path
from shlex import quote

from msgspec.structs import replace
from twisted.logger import Logger

from ood.common.atomic import unreserved_bytes
from ood.common.userfiles import is_directory
from ood.errors import ConflictError, OodError
from ood.model.data.dumps import DumpOptions
from ood.model.data.engines import POSTGRES
from ood.model.data.snapshots import MANUAL, REPLACED, DataGap, Snapshot, SnapshotOccasion
from ood.model.document import App, Document
from ood.model.logins import Login
from ood.snapshots.background_job import SnapshotJob
from ood.snapshots.copying import tree_jobs
from ood.snapshots.inventory import TREES, Inventory, borrowed_database_gaps
from ood.snapshots.restoring.undo_snapshots import describe_pending
from ood.snapshots.saved_app import SavedAppDirectory, SavedAppInfo
from ood.snapshots.service.base import SnapshotServiceBase, shielded
from ood.snapshots.store import is_disk_full

BACKGROUND_DUMPS_MAX = 2
"""Dumps of one app that may run at once: a quick fix needn't wait, but they can't pile up."""
DUMP_GROWTH_MAX = 2
"""Free space that a background dump needs, relative to the previous dump. It can't be repeated."""
SPARE_FILES_MIN = 2000
"""Files from which a spare is worth it: fewer are linked within a few hundredths of a second."""


class SnapshotTaker(SnapshotServiceBase):
    """The layer of the snapshot service that takes, lists and removes snapshots."""

    log = Logger()

    def list_snapshots(self, app: str) -> list[Snapshot]:
        work = self._undos.pending.read(app) or self._replacer.journals.read(app)
        return [
            describe_pending(snapshot, work) for snapshot in self._snapshots.list_snapshots(app)
        ]

    async def make_room(self, size: int = 0) -> bool:
        return await self._snapshots.make_room(size)

    async def wait_for_dumps(self, app: str) -> None:
        await self._snapshots.wait_for_dumps(app)

    @asynccontextmanager
    async def copying_ahead(self, name: str) -> AsyncIterator[None]:
        drafts = self._snapshots.drafts
        if name in drafts or not self.running:
            yield
            return
        spare = self._snapshots.take_spare(name)
        job = drafts[name] = SnapshotJob(spare.saved if spare else self._snapshots.draft(name))
        if spare is not None:
            job.interrupt = spare.interrupt
        try:
            with self._snapshots.using(job.saved.path):
                work = self._copy_ahead(name, job, spare)
                self._background.run(f"copying {name}", job.run(work))
                yield
        finally:
            try:
                await job.stop()
            finally:
                del drafts[name]
                is_unused = any(job.saved.tree(tree).exists() for tree in TREES)
                if is_unused and (snapshot := self._needing_spare(name)):
                    self._begin_spare(snapshot, job.saved)
                else:
                    self._snapshots.discard(job.saved.path)

    def _needing_spare(self, name: str) -> SavedAppDirectory | None:
        """Return an app's newest snapshot, if the app should get a spare of it."""
        if not self.running or self._snapshots.has_spare(name):
            return None
        newest = self._snapshots.newest_files(name)
        return newest if newest and newest.read_info().files >= SPARE_FILES_MIN else None

    def _begin_spare(self, snapshot: SavedAppDirectory, draft: SavedAppDirectory) -> None:
        job = self._snapshots.spares[snapshot.path] = SnapshotJob(draft)
        # It outlives the command, as a dump does.
        Context().run(
            self._background.run, f"linking {snapshot.path}", job.run(self._link(snapshot, job))
        )

    async def _link(self, snapshot: SavedAppDirectory, job: SnapshotJob) -> None:
        try:
            with self._snapshots.using(job.saved.path):
                await self._in_thread(
                    tree_jobs.mirror, snapshot.path, job.saved.path, TREES, job.interrupt
                )
            snapshot.read_info()  # it is whole unless its removal has begun
            job.set_ready()
        except (OodError, OSError):  # the next update links the files itself
            self._snapshots.discard_spare(snapshot.path)

    async def _copy_ahead(self, name: str, job: SnapshotJob, spare: SnapshotJob | None) -> None:
        if spare is not None:
            await spare.ended()
            if not spare.is_ready:
                return
        try:
            app = self._store.document.app(name)
            await self._saver.write_trees(
                name,
                app,
                await self._saver.files(name, app, excluding=app.backup_exclude),
                job.saved,
                earlier=self._snapshots.newest_files(name),
                interrupt=job.interrupt,
                ahead=True,
                skipped=partial(_gap, name, False),
            )
            job.set_ready()
        except (OodError, OSError):  # if the cause lasts, the snapshot reports it
            await self._in_thread(self._snapshots.remove, job.saved.path)

    @shielded
    async def take(
        self,
        name: str,
        occasion: SnapshotOccasion,
        deleted: App | None = None,
        *,
        whole: bool = True,
        wait: bool = True,
    ) -> Snapshot:
        if (job := self._snapshots.drafts.get(name)) is not None:
            self._snapshots.cut_short(job.saved)
            await job.ended()
        wait = wait or bool((deleted or self._store.document.app(name)).wait_for_dump)
        self._interrupt_backup(name)
        async with self._locked(name, dumps_max=0 if wait else BACKGROUND_DUMPS_MAX - 1):
            app = deleted or self._store.document.app(name)
            excluding = () if whole else app.backup_exclude
            inventory = await self._saver.inventory(name, app, excluding=excluding)
            snapshot = await self._take(name, app, inventory, occasion, whole=whole, wait=wait)
            lacking = borrowed_database_gaps(name, inventory.borrowed, occasion.apps)
            return replace(snapshot, gaps=(*snapshot.gaps, *lacking))

    async def _take(
        self,
        name: str,
        app: App,
        inventory: Inventory,
        occasion: SnapshotOccasion,
        *,
        whole: bool = True,
        wait: bool = True,
    ) -> Snapshot:
        """Take a snapshot. Older ones expire only once it is known what kind it is."""
        late = None if wait or whole else self._late_database(name, inventory)
        early = changed(inventory, databases=[db for db in inventory.databases if db is not late])

        async def attempt() -> Snapshot:
            earlier, snapshot = (
                self._snapshots.newest_files(name),
                self._snapshots.new(name, occasion),
            )
            try:
                self._use_draft(name, inventory, snapshot)
                saved_app = await self._saver.write(
                    name,
                    app,
                    early,
                    snapshot,
                    earlier=earlier,
                    interrupt=self._interrupt,
                    undumped=partial(_dump_gap, name, whole),
                    skipped=partial(_gap, name, whole),
                    options=DumpOptions(compressed=not whole),  # a move may go to an older ood
                )
                self._snapshots.label(snapshot.path, occasion)
                if late is None:
                    await self._saver.complete(snapshot, saved_app, app)
                else:
                    await self._begin_dump(snapshot, saved_app, app, late)
            except BaseException:
                await self._in_thread(self._snapshots.remove, snapshot.path)
                raise
            return self._snapshots.describe(snapshot.path)

        return await self._snapshots.with_room(attempt, name)

    def _use_draft(self, name: str, inventory: Inventory, snapshot: SavedAppDirectory) -> None:
        job = self._snapshots.drafts.get(name)
        if job is not None and job.is_ready:
            trees = [tree for tree, path in inventory.trees.items() if is_directory(path)]
            self._snapshots.adopt(job.saved, snapshot, trees)

    def _late_database(self, name: str, inventory: Inventory) -> Login | None:
        """Return the database to dump in the background; only PostgreSQL allows that."""
        login = next((db for db in inventory.databases if db.engine == POSTGRES), None)
        for snapshot in self._snapshots.list_snapshots(name) if login else ():
            saved = SavedAppDirectory(self._snapshots.directory / name / snapshot.name)
            if saved.dump_bytes() * DUMP_GROWTH_MAX > unreserved_bytes(os.statvfs(saved.path)):
                return None
        return login

    async def _begin_dump(
        self, snapshot: SavedAppDirectory, saved_app: SavedAppInfo, app: App, login: Login
    ) -> None:
        """Complete a snapshot but for one dump, and wait until its point in time is fixed."""
        name = saved_app.name
        gap = DataGap(app=name, text=f"the dump of the database {login.database} didn't finish")
        job = self._snapshots.dumps[snapshot.path] = SnapshotJob(snapshot, gap)
        try:
            await self._saver.complete(snapshot, saved_app.with_failure(gap), app)
        except BaseException:
            del self._snapshots.dumps[snapshot.path]
            job.end()
            raise
        # It outlives the command, and so must not inherit its progress display or cluster lock.
        Context().run(
            self._background.run, f"dumping {name}", self._finish(job, saved_app, app, login)
        )
        await job.ready()

    async def _finish(
        self, job: SnapshotJob, saved_app: SavedAppInfo, app: App, login: Login
    ) -> None:
        try:
            await job.run(self._dump(job, saved_app, app, login))
        except (OodError, OSError) as error:
            if not job.interrupt.is_set():
                self._report_gap(job, saved_app.name, str(error))
            if job.is_ready and is_disk_full(error):  # for the next snapshot
                await self._snapshots.make_room()

    async def _dump(
        self, job: SnapshotJob, saved_app: SavedAppInfo, app: App, login: Login
    ) -> None:
        name, saved = saved_app.name, job.saved
        options = DumpOptions(
            compressed=True, fixed=job.set_ready, blocking=partial(self._blocked, name)
        )

        def undumped(login: Login, error: OodError) -> DataGap:
            self._report_gap(job, name, error.message)
            return _dump_gap(name, False, login, error)

        try:
            saved_app = await self._saver.with_dump(
                saved_app, login, saved, interrupt=job.interrupt, undumped=undumped, options=options
            )
            await self._saver.complete(saved, saved_app, app)
        finally:
            del self._snapshots.dumps[saved.path]

    def _report_gap(self, job: SnapshotJob, name: str, reason: str) -> None:
        if job.is_ready:  # otherwise the command still waits, and reports it
            self._alert(
                name,
                f"{name}: the snapshot {job.saved.path.name} lacks its database, because the dump "
                f"failed: {reason}; to list the others: ood snapshots {quote(name)}",
            )

    def _blocked(self, name: str) -> None:
        """Have an app's later updates wait for their dumps, unless its setting says otherwise."""

        def waiting(document: Document) -> Document:
            app = document.apps.get(name)
            if app is None or app.wait_for_dump is not None:
                return document
            return document.with_app(name, replace(app, wait_for_dump=True))

        async def remember() -> None:
            await self._store.update(waiting)

        self.log.warn("{name}: a dump has blocked a query; see the setting waitForDump", name=name)
        self._background.run(f"setting waitForDump of {name}", remember())

    @shielded
    async def conclude(self, name: str, occasion: SnapshotOccasion) -> None:
        async with self._locks[name]:
            self._snapshots.label(self._snapshots.find(name, occasion.name), occasion)
            is_update = occasion.kind not in {MANUAL, REPLACED}
            if is_update and (snapshot := self._needing_spare(name)):
                self._begin_spare(snapshot, self._snapshots.recycle(name))
            self._snapshots.prune(name)

    def mark_next_doubtful(self, app: str) -> None:
        with suppress(OSError):
            self._snapshots.mark_next_doubtful(app)

    async def forget(self, app: str, snapshot: str) -> None:
        path = self._snapshots.find(app, snapshot)
        self._require_unused(app, path)
        if path in self._snapshots.dumps:
            await self._snapshots.dumps[path].stop()
            self._require_unused(app, path)
        self._snapshots.discard_spare(path)
        self._snapshots.discard_drafts(app)
        self._snapshots.invalidate(path)
        await self._in_thread(self._snapshots.remove, path)
        if (work := self._undos.pending.read(app)) and work.copy == str(path):
            async with self._locks[app]:
                await self._recovery.complete(app)  # removes what is set aside

    def _require_unused(self, app: str, path: Path) -> None:
        work = self._replacer.journals.read(app)
        if self._snapshots.is_used(path) or (work is not None and work.copy == str(path)):
            raise ConflictError(
                f"the snapshot {path.name} of {app} is in use by a rollback or restore",
                "try again when that has finished",
            )


def _gap(name: str, is_fatal: bool, error: OodError) -> DataGap:
    if is_fatal:
        raise error
    return DataGap(app=name, text=error.message, hint=error.hint, remedies=error.remedies)


def _dump_gap(name: str, is_fatal: bool, login: Login, error: OodError) -> DataGap:
    text = f"the database {login.database} couldn't be dumped: {error.message}"
    return replace(_gap(name, is_fatal, error), text=text)
