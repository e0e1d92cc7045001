"""An app's user, and the data that outlives its releases.

``apps/APP/data/`` is the app's home, and belongs to its user. Written files get from one release to
the next in three steps, so that it doesn't matter when a worker writes:

1. :meth:`AppData.share` passes on what is there before the new workers start; if the old
   ones have to end first, once more after that.
2. :meth:`AppData.gather` passes on the rest, until the workers of the other release have ended.
   Then the paths that were parked (see :mod:`.parking`) move into the current release.
3. :func:`rescue_written_files` sets aside what only a release has, before it is removed.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredLock, succeed
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood.common.background import InThread, PendingWork, deferred, wait_shielded
from ood.common.userfiles import is_read_only_release
from ood.common.worker_starts import WorkerStarts
from ood.deploy.releases.files import ReleaseFiles
from ood.errors import ConflictError, ReleaseError, WorkerError
from ood.interfaces import IAppData
from ood.model.data.persistent_files import (
    ASIDE,
    DroppedFiles,
    Storage,
    WorkerFiles,
    WrittenPaths,
)
from ood.model.deployment.release import Release, data_directory
from ood.model.document import App
from ood.persistent_files import owners, parking, records, switch_steps
from ood.persistent_files.finish_switch import LateWriteCollector
from ood.persistent_files.handover import written_files
from ood.persistent_files.inventory import Inventory
from ood.persistent_files.release_tree import AppFiles, create_data_directory, directories_in_use
from ood.persistent_files.storage import find_storage
from ood.system.accounts import find_account, owner_of
from ood.system.programs import offloading
from ood.system.readonly import (
    can_make_read_only,
    has_read_only_files,
    make_writable,
    record_programs,
    recorded_programs,
)
from ood.system.runner import Runner
from ood.system.users.app_users import SystemUsers, home_of
from ood.system.users.usernames import PREFIX
from ood.system.usertree import UserTree, change_owner


@implementer(IAppData)
class AppData(Service):
    """Manages apps' data directories and system users, and keeps their persistent files.

    :param apps: the directory with all apps' files.
    :param in_thread: runs blocking functions.
    :param commanded: returns the releases of an app in which commands such as ``ood run`` are
        running.
    :param configured: returns the settings of all apps.
    :param starts: returns when an app's workers have started. This blocks.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        apps: Path,
        in_thread: InThread,
        commanded: Callable[[str], Sequence[str]],
        *,
        configured: Callable[[], Mapping[str, App]],
        starts: Callable[[str], WorkerStarts] | None = None,
    ) -> None:
        self._apps = apps
        self._in_thread = in_thread
        self._users = SystemUsers(Runner(reactor, clock), clock, in_thread)
        self._pending = PendingWork()
        self._read_only_locks: dict[str, DeferredLock] = defaultdict(DeferredLock)
        self._configured = configured
        self._starts = starts
        self._inventories: dict[str, Inventory] = {}
        self._collector = LateWriteCollector(
            self._inventory, clock, self._do, commanded, self._named
        )

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        for name, app in self._configured().items():
            self._collector.recover(name, app)
            if app.confine and app.is_program and (self._data(name) / ASIDE).is_dir():
                _ = self._do(partial(switch_steps.note_unasked_files, self._apps / name, app))

    def stopService(self) -> Deferred[None]:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        stopped = Deferred.fromCoroutine(self._collector.stop())
        return stopped.addCallback(lambda _: self._pending.ended())

    async def rename(self, old: str, new: str) -> None:
        """Leave a stopped app's files alone, and give its user the home of its new name."""
        await self._collector.pause(old)
        await self._users.change_home(str(self._data(old)), str(self._data(new)))

    async def storage(
        self, name: str, app: App, workers: WorkerFiles, *, has_server: bool
    ) -> Storage:
        """Find out where an app keeps its data; if that fails, go by its workers' reports."""
        work = partial(find_storage, self._apps / name, app, workers, has_server=has_server)
        try:
            found: Storage = await self._do(work)
        except (ReleaseError, WorkerError):
            return Storage(file=min(workers.written, default=""))
        return found

    # -- IAppData

    @contextmanager
    def sharing_inventory(self, name: str) -> Iterator[None]:
        if name in self._inventories:
            yield
            return
        self._inventories[name] = Inventory(self._apps / name, is_shared=True)
        try:
            yield
        finally:
            _ = self._do(self._inventories.pop(name).close)

    def make_user(self, name: str, user: str | None = None) -> Deferred[str]:
        home = data_directory(str(self._apps), name)
        return self._pending.track(Deferred.fromCoroutine(self._users.make(name, home, user)))

    def remove_user(self, name: str, user: str) -> Deferred[None]:
        home = data_directory(str(self._apps), name)
        return self._pending.track(Deferred.fromCoroutine(self._users.remove(user, home)))

    def settle(self, name: str, app: App) -> Deferred[None]:
        return self._pending.track(Deferred.fromCoroutine(self._settle(name, app)))

    async def _settle(self, name: str, app: App) -> None:
        if os.geteuid() != 0:
            return
        if app.user and app.user.startswith(PREFIX) and home_of(app.user) is None:
            _ = await self.make_user(name, app.user)
        with suppress(WorkerError):  # the app's start reports a missing user
            account = find_account(app.user, app.group)
            _ = await self._do(lambda: self._change_owner(name, account.uid, account.gid))
            with suppress(ConflictError):  # it stays writable, as its status shows
                _ = await self.seal(name, app)

    async def seal(self, name: str, app: App) -> bool:
        if os.geteuid() != 0 or app.release is None:
            return False
        await self._do(partial(switch_steps.adopt_edited_env_files, self._apps / name, app))
        changed: bool = await self._read_only_locks[name].run(
            self._do, lambda: self._make_read_only(name, app)
        )
        return changed

    def has_other_owner(self, name: str, app: App) -> bool:
        with suppress(OSError, WorkerError):  # a start reports a missing user
            return (
                os.geteuid() == 0
                and self._data(name).lstat().st_uid != find_account(app.user, None).uid
            )
        return False

    async def take_ownership(self, name: str, app: App) -> int:
        """Give an app's data to its user; return the number of changed files and directories."""
        if os.geteuid() != 0:
            raise ConflictError("ood doesn't run as root, so it can't change owners")
        if not app.is_program:
            raise ConflictError(f"{name} runs no program, so it writes no files")
        changed: int = await self._do(partial(owners.take_ownership, self._apps / name, app))
        return changed

    async def lend(self, name: str, app: App) -> int | None:
        if os.geteuid() != 0:
            return None
        try:
            account = find_account(app.user, app.group)
        except WorkerError:  # the restart reports a missing user
            return None
        found: int | None = await self._do(lambda: self._change_owner(name, account.uid))
        return found

    async def take_back(self, name: str, user: int) -> None:
        _ = await self._do(lambda: self._change_owner(name, user))

    @deferred
    async def prepare(self, name: str, app: App) -> None:
        await self._collector.pause(name)  # a restore is about to replace the files
        await self._do(
            lambda: create_data_directory(self._apps / name, find_account(app.user, app.group))
        )

    async def link_shared(self, name: str, app: App) -> None:
        if app.release is not None and app.is_program and app.shared:
            await self._do(partial(switch_steps.link_shared_paths, self._apps / name, app))

    def written(self, name: str, app: App) -> Deferred[WrittenPaths]:
        if app.release is None:
            return succeed(WrittenPaths())
        return self._run(switch_steps.find_written_paths, name, app, moving=app)

    async def prepare_build(self, name: str, app: App, following: App, release: Release) -> None:
        await wait_shielded(
            self._run(switch_steps.prepare_build, name, app, following, release, moving=app)
        )

    def dropped(
        self, name: str, app: App, following: App, release: Release | None, *, is_built: bool
    ) -> Deferred[Sequence[DroppedFiles]]:
        moving = app if following.release else None
        return self._run(
            switch_steps.find_dropped_files, name, app, following, release, is_built, moving=moving
        )

    def dropped_after_start(
        self, name: str, app: App, following: App
    ) -> Deferred[Sequence[DroppedFiles]]:
        return self._run(switch_steps.find_dropped_after_start, name, app, following, moving=app)

    async def carry_once(self, name: str, app: App, following: App, keys: Sequence[str]) -> None:
        home = self._apps / name
        await self._do(partial(switch_steps.record_late_files, home, app, following, keys))

    async def forget_found(self, name: str, app: App, keys: Sequence[str]) -> None:
        await self._do(partial(switch_steps.forget_found_paths, self._apps / name, app, keys))

    async def give_up(self, name: str, app: App, keys: Sequence[str]) -> None:
        await self._collector.pause(name)  # it writes the same record
        try:
            home = self._apps / name
            await self._do(partial(switch_steps.record_unwanted_paths, home, app, keys))
        finally:
            await self._collector.catch_up(name, app)

    def adopt(
        self, name: str, app: App, following: App, release: Release | None
    ) -> Deferred[Sequence[str]]:
        return self._run(switch_steps.adopt_data, name, app, following, release, moving=app)

    async def copy_to_own_directory(self, name: str, app: App) -> None:
        await self._collector.pause(name)
        await self._run(switch_steps.copy_to_own_directory, name, app)

    @deferred
    async def share(self, name: str, app: App, before: App | None) -> None:
        await self._share(name, app, before, overlaps=app.overlaps or app.worker_count() > 1)

    async def _share(self, name: str, app: App, before: App | None, *, overlaps: bool) -> None:
        await self._collector.pause(name)
        await self._run(
            switch_steps.hand_over_files,
            name,
            app,
            before,
            self._named(name, app),
            overlaps,
            moving=before,
        )

    async def share_again(self, name: str, app: App, before: App) -> None:
        await self._share(name, app, before, overlaps=False)
        if before.release is None and before.cwd:
            await self._run(switch_steps.copy_late_files, name, app, before)

    async def catch_up(self, name: str, app: App) -> None:
        await self._collector.catch_up(name, app)

    @asynccontextmanager
    async def attached(
        self, name: str, app: App, before: App, release: str, directory: str
    ) -> AsyncIterator[None]:
        await self._collector.pause(name)
        await wait_shielded(
            self._run(switch_steps.attach_app_files, name, app, before, release, directory)
        )
        try:
            yield
        except Exception:
            # A migration tool has recorded the steps that succeeded, and won't repeat them.
            with suppress(ReleaseError):  # the first error is the relevant one
                await wait_shielded(
                    self._run(switch_steps.apply_replacements, name, app, release, directory)
                )
            raise
        await wait_shielded(self._run(switch_steps.detach_app_files, name, app, release, directory))

    @deferred
    async def gather(self, name: str, app: App, before: App | None = None) -> Sequence[str]:
        return await self._collector.gather(name, app, before)

    def ungathered(self, name: str) -> Sequence[str]:
        return tuple(records.read_pending_switch(self._apps / name).releases)

    def _named(self, name: str, app: App) -> frozenset[str]:
        own, others = (msgspec.json.encode(each).decode() for each in (app, self._configured()))
        return parking.paths_named_in_settings(self._apps / name, own, others)

    def _inventory(self, name: str) -> Inventory:
        return self._inventories.get(name) or Inventory(self._apps / name)

    def _run(
        self, job: Callable[..., Any], name: str, *arguments: object, moving: App | None = None
    ) -> Deferred[Any]:
        """Run a step that lists the files of the apps among its ``arguments``.

        :param moving: the app whose large persistent directories the step doesn't list.
        """
        home, inventory = self._apps / name, self._inventory(name)
        trees = directories_in_use(home, [app for app in arguments if isinstance(app, App)])

        def work() -> Any:
            if self._starts is not None and home.is_dir():
                self._starts(name).copy_to(home / records.STARTS)
            return inventory.run(job, arguments, trees, moving)

        return self._do(work)

    def _do(self, work: Any) -> Deferred[Any]:
        return self._pending.track(self._in_thread(_explained, work))

    # -- in a thread

    def _data(self, name: str) -> Path:
        return Path(data_directory(str(self._apps), name))

    def _change_owner(self, name: str, uid: int, gid: int | None = None) -> int | None:
        """Change the owner of the app's data and releases; return the previous one if different.

        :param gid: the new group; None keeps the old one.
        """
        kept = (self._data(name), *(self._apps / name / "releases").glob("*/"))
        for directory in kept[1:]:
            owner = owner_of(self._status_with_owner(name, directory))
            if has_read_only_files(directory.stat()) and (
                owner.uid != uid or gid not in {None, owner.gid}
            ):
                with UserTree(directory, owner) as release:
                    make_writable(release, public=False)
        before = [change_owner(directory, uid, gid) for directory in kept if directory.is_dir()]
        return next((owner for owner in before if owner != uid), None)

    def _status_with_owner(self, name: str, release: Path) -> os.stat_result:
        """Return the status of a release, or of the data directory if only that names its user.

        A read-only release has just the user's group, which is unknown on another server.
        """
        status, data = release.stat(), self._data(name)
        if is_read_only_release(status) and data.is_dir() and data.lstat().st_gid == status.st_gid:
            return data.lstat()
        return status

    def _make_read_only(self, name: str, app: App) -> bool:
        try:
            account = find_account(app.user, app.group)
        except WorkerError:  # the app's start reports a missing user
            return False
        with AppFiles.opened(self._apps / name, account) as app_files:
            if app.release is None or not app_files.has_release(app.release):
                return False
            release = app_files.release(app.release, app.directory)
            top = release.tree.top_status()
            if not (app.confine and can_make_read_only(account)):
                make_writable(release.tree)
                return has_read_only_files(top)
            if is_read_only_release(top):
                if recorded_programs(release.tree.path) is None:  # it was restored
                    record_programs(release.tree)
                return False
            files, static = set(release.files), not app.is_program
            shipped = files if static else (files & release.shipped.keys()) - release.changes.data
            changed = () if static else shipped & release.changes.aside
            statuses = {path: release.tree.status(path) for path in changed}
            if foreign := [path for path, status in statuses.items() if status and status.st_uid]:
                release.handover.sealed |= {path: release.files[path] for path in foreign}
                release.save()
            ReleaseFiles(self._apps).make_read_only(
                name, release.name, account, static=static, shipped=shipped
            )
            return True


def rescue_written_files(apps: Path, name: str, release: str, saved: Path | None = None) -> None:
    """Save app-written files that exist only in a release to ``.set-aside``. This blocks.

    :param apps: the directory with all apps' releases and data.
    :param saved: a saved version that is about to replace the release; its files needn't be kept.
    :raises ReleaseError: that failed, so the release must stay.
    """
    work = partial(written_files.set_aside_unique_files, apps / name, release, saved)
    _explained(lambda: offloading.run_in_child_if_large(work, [apps / name / "releases" / release]))


def _explained(work: Any) -> Any:
    """Run ``work``, translating disk errors into messages for the user."""
    try:
        return work()
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        reason = f"can't keep the app's data: {where}{error.strerror or error}"
        raise ReleaseError(
            reason, "check whether the disk is full, or a directory was replaced with a link"
        ) from None
