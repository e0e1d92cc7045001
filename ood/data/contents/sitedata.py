"""Saves and restores complete sites."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator
from contextlib import suppress
from functools import partial, wraps
from pathlib import Path
from threading import Event
from typing import Any, Concatenate, ParamSpec, TypeVar

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.atomic import remedy
from ood.common.background import Background, InThread, TaskService, to_the_end
from ood.common.clock import name_after, wall_time
from ood.common.userfiles import remove_tree
from ood.data.contents.copying import NoRoomError
from ood.data.contents.directories import opened
from ood.data.contents.interruption import Interruption
from ood.data.contents.plan import Merged, Planner
from ood.data.contents.replacing import PREPARING, Journals, Replacement, Replacer
from ood.data.contents.saved import (
    TEMPORARY,
    SavedDatabase,
    SavedDirectory,
    SiteCopy,
    check_files,
    check_rows,
    write_dump,
)
from ood.errors import NotFoundError, OodError, UnavailableError
from ood.interfaces import IAppData, IApps, ICertificateCopies, INodeVersions, IReleases, IStore
from ood.interfaces.data import IDatabases, ISiteCopies, ISiteData
from ood.model.document import App
from ood.model.release import KeptCopy, data_directory

T = TypeVar("T")

P = ParamSpec("P")

JOURNALS = ".replacing"
"""Directory for journals, beside the copies of sites; site names never begin with a dot."""
RETRY_SECONDS = 5.0
"""Retry interval for finishing an interrupted replacement: a database may start after ood."""
COPIES_KEPT = 5
"""Copies of a site to keep: as many as releases. Unchanged files take no additional space."""
COPIES_KEPT_FULL = 1
"""Copies to keep when a new copy needs the disk space."""


class Copies:
    """Copies of sites on this machine, from before an update or a replacement changed their data.

    :ivar directory: contains the copies by site and time.
    :param interrupt: set to interrupt removals, which :meth:`prune` continues later.
    """

    def __init__(self, directory: Path, interrupt: Event) -> None:
        self.directory = directory
        self._interrupt = interrupt

    def listed(self, app: str) -> list[KeptCopy]:
        """Return the complete copies of a site, newest first."""
        return list(self._listed(app))

    def _listed(self, app: str) -> Iterator[KeptCopy]:
        for path in self._paths(app):
            with suppress(OodError):
                site = SavedDirectory(path).site()
                yield KeptCopy(
                    name=path.name,
                    time=site.time,
                    release=site.release,
                    size=site.size,
                    outside=site.outside,
                )

    def find(self, app: str, name: str) -> Path:
        """Return the path of a copy.

        :raises NotFoundError: there is none with that name.
        """
        if name not in {copy.name for copy in self._listed(app)}:
            raise NotFoundError(f"{app} has no copy {name}", "see: ood rollback --help")
        return self.directory / app / name

    def _paths(self, app: str) -> list[Path]:
        return sorted((self.directory / app).glob("[!.]*"), reverse=True)

    def new(self, app: str) -> Path:
        """Create the directory for another copy."""
        names = (path.name for path in self._paths(app))
        path = self.directory / app / name_after(names, wall_time(), "%Y%m%d-%H%M%S-%f")
        self.directory.mkdir(exist_ok=True, mode=0o700)
        path.parent.mkdir(exist_ok=True, mode=0o700)
        path.mkdir(mode=0o700)
        return path

    def prune(self, app: str, kept: int = COPIES_KEPT) -> None:
        """Remove incomplete copies, and all but the newest ones; blocks on the disk."""
        newest = {copy.name for copy in self.listed(app)[:kept]}
        for path in self._paths(app):
            if path.name not in newest:
                self.remove(path)

    def remove(self, path: Path) -> None:
        """Remove a copy, starting with the file that marks it as complete."""
        (path / "site.json").unlink(missing_ok=True)
        remove_tree(path, self._interrupt)


def has_files(app: App) -> bool:
    """Whether the app's own directory contains files, which remain when the app is deleted."""
    if app.release is not None or not app.cwd:
        return False
    with suppress(OSError), opened(app.cwd) as fd:
        return bool(os.listdir(fd))
    return False


def _operation(
    method: Callable[Concatenate[SiteData, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SiteData, P], Coroutine[Any, Any, T]]:
    """Shield a method from cancellation and service shutdown, and translate its disk errors."""

    @wraps(method)
    async def run(self: SiteData, /, *args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return await self.tracked(lambda: to_the_end(method(self, *args, **kwargs)))
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            hint = remedy(error, "check its owner")
            raise UnavailableError(f"can't copy a site: {where}{error.strerror}", hint, 0) from None

    return run


@implementer(ISiteData, ISiteCopies)
class SiteData(TaskService):
    """Saves and restores sites.

    :param directory: directory for copies of sites on this machine.
    :param files: directory with all apps' files.
    :param nodes: None if there is only the machine's own Node.
    :param merged: returns an existing app with another release.
    :param workers: returns the processes of a site, which may be suspended.
    """

    log = Logger()

    def __init__(
        self,
        directory: Path,
        files: Path,
        store: IStore,
        apps: IApps,
        *,
        data: IAppData,
        releases: IReleases,
        nodes: INodeVersions | None = None,
        databases: IDatabases,
        certificates: ICertificateCopies,
        merged: Merged,
        workers: Callable[[str], tuple[int, ...]],
        clock: IReactorTime,
        in_thread: InThread,
    ) -> None:
        super().__init__()
        self._interrupt = Interruption()
        self._copies = Copies(directory, self._interrupt)
        self._files = files
        self._store = store
        self._databases = databases
        self._certificates = certificates
        self._releases = releases
        self._workers = workers
        self._clock = clock
        self._in_thread = in_thread
        self._journals = Journals(directory / JOURNALS)
        self._planner = Planner(
            files,
            data=data,
            releases=releases,
            nodes=nodes,
            merged=merged,
            in_thread=in_thread,
            interrupt=self._interrupt,
        )
        self._replacer = Replacer(
            store, apps, databases, self._journals, in_thread, self._interrupt
        )
        self._locks: defaultdict[str, DeferredLock] = defaultdict(DeferredLock)
        self._saving: dict[str, Interruption] = {}
        self._background = Background()

    def startService(self) -> None:
        """Finish or undo interrupted replacements."""
        super().startService()  # type: ignore[no-untyped-call]
        for name, work in self._journals.read().items():
            self._background.run(f"restoring {name}", self._resume(name, work))
        remains = list(self._copies.directory.glob(f"{TEMPORARY}*"))
        if remains:
            self._background.run("removing temporary copies", self._remove(remains))

    async def _remove(self, remains: Iterable[Path]) -> None:
        for path in remains:
            await self._in_thread(remove_tree, path, self._interrupt)

    async def _resume(self, name: str, work: Replacement) -> None:
        async with self._locks[name]:
            while True:
                try:
                    await self._replacer.resume(name, work)
                    return
                except (OodError, OSError) as error:
                    self.log.error("{name} waits: {error}", name=name, error=str(error))
                await deferLater(self._clock, RETRY_SECONDS)

    def stopService(self) -> Deferred[None]:
        """Stop copying; return a Deferred that fires when it has stopped."""
        for event in (self._interrupt, *self._saving.values()):
            event.set()
        stopped = super().stopService()
        return self._background.stop().addCallback(lambda _: stopped)

    # -- ISiteData

    @_operation
    async def save(self, name: str, directory: Path) -> None:
        async with self._locks[name]:
            app, interrupt = self._store.document.app(name), Interruption()
            self._saving[name] = interrupt
            try:
                await self._write(name, app, directory, interrupted=interrupt)
            finally:
                del self._saving[name]

    @_operation
    async def load(self, name: str, directory: Path, *, spent: bool = False) -> None:
        saved = SavedDirectory(directory)
        self._interrupt_backup(name)
        async with self._locks[name]:
            known_here = name in self._store.document.apps
            is_new = not (known_here or self.has_traces(name))
            known = {copy.name for copy in self.copies(name)}
            try:
                plan = await self._planner.plan(name, saved, self._store.document)
                await self._certificates.restore(saved.certificates())
                fresh = is_new and not has_files(plan.app)
                keep = None if fresh else partial(self._keep, name, plan.app)
                await self._replacer.replace(name, saved, plan, keep, spent=spent)
            except BaseException:
                unfinished = self._journals.read().get(name)
                if unfinished is not None:
                    self._background.run(f"restoring {name}", self._resume(name, unfinished))
                    raise
                if is_new and name not in self._store.document.apps:
                    with suppress(OodError):  # the first error is the relevant one
                        await self._remove_new(name)
                await self._forget_new(name, known, kept=0)
                raise
            # Certificates that came as files are only stored for existing sites.
            await self._certificates.restore(saved.certificates())
            await self._forget_new(name, known, kept=1)

    async def _forget_new(self, name: str, known: Collection[str], *, kept: int) -> None:
        """Remove the copies that a replacement has created, except the newest ones."""
        new = [copy.name for copy in self.copies(name) if copy.name not in known]
        for copy in new[kept:]:
            await self.forget(name, copy)
        await self._in_thread(self._copies.prune, name)

    @_operation
    async def check(self, directory: Path) -> None:
        await self._check(SavedDirectory(directory))

    async def _check(self, saved: SavedDirectory) -> None:
        site = saved.site()
        await self._in_thread(check_files, saved, self._copies.directory, self._interrupt)
        for number, database in enumerate(site.databases):
            login = await self._databases.scratch(database.engine)
            engine = self._databases.engine(database.engine)
            try:
                await self._interrupt.run(engine.load, login, saved.dump(number))
                check_rows(
                    f"the database {database.name}", database.rows, await engine.counts(login)
                )
            finally:
                await self._databases.discard(login)

    @_operation
    async def rehearse(self, name: str, directory: Path) -> None:
        saved = SavedDirectory(directory)
        await self._planner.check(name, saved, self._store.document)
        await self._check(saved)
        if self._planner.builds(saved.site()):
            await self._planner.plan(name, saved, self._store.document)

    async def settled(self, app: str) -> None:
        async with self._locks[app]:
            pass

    def has_traces(self, app: str) -> bool:
        return bool(self._databases.of(app)) or (self._files / app).exists()

    @_operation
    async def discard(self, name: str) -> None:
        async with self._locks[name]:
            await self._in_thread(self._copies.prune, name, 0)
            await self._remove_new(name)

    async def _remove_new(self, name: str) -> None:
        await self._releases.purge(name)
        await self._databases.remove(name)
        await self._planner.remove_user(name)

    # -- ISiteCopies

    def copies(self, app: str) -> list[KeptCopy]:
        return self._copies.listed(app)

    @_operation
    async def keep(self, name: str) -> KeptCopy:
        async with self._locks[name]:
            app = self._store.document.app(name)
            try:
                await self._keep(name, app, app)
            except NoRoomError:
                await self._in_thread(self._copies.prune, name, COPIES_KEPT_FULL)
                await self._keep(name, app, app)
            finally:  # also removes incomplete ones
                await self._in_thread(self._copies.prune, name)
            return self._copies.listed(name)[0]

    async def forget(self, app: str, copy: str) -> None:
        await self._in_thread(self._copies.remove, self._copies.find(app, copy))

    async def take_back(self, app: str, copy: str) -> None:
        await self.load(app, self._copies.find(app, copy))

    @_operation
    async def hold(self, name: str) -> KeptCopy:
        self._interrupt_backup(name)
        await self._locks[name].acquire()
        try:
            app = self._store.document.app(name)
            await self._replacer.hold(name)
            await self._keep(name, app, app)
            return self._copies.listed(name)[0]
        except BaseException:
            await to_the_end(self._release(name, None))
            raise

    @_operation
    async def release(self, name: str, after: App | None) -> None:
        await self._release(name, after)

    async def _release(self, name: str, after: App | None) -> None:
        try:
            if name in self._journals.read():
                await self._replacer.release(name, after)
        except (OodError, OSError):
            unfinished = self._journals.read()[name]
            self._background.run(f"restoring {name}", self._resume(name, unfinished))
            if unfinished.state == PREPARING:
                raise
        finally:
            self._locks[name].release()

    def _interrupt_backup(self, name: str) -> None:
        """Abort a site's running backup while visitors wait; the backup can be redone."""
        if name in self._saving:
            self._saving[name].set()

    async def purge(self, app: str) -> None:
        async with self._locks[app]:
            await self._in_thread(self._copies.prune, app, 0)
            # After a move, its settings don't contain the user.
            await self._planner.remove_user(app)

    # -- copying

    async def _keep(self, name: str, planned: App, app: App | None) -> Path | None:
        """Save the site's current data, if there is any.

        :param planned: its new settings.
        :param app: its settings; None if it was deleted.
        """
        if app is None and has_files(planned):
            app = planned
        if app is None and not os.path.isdir(data_directory(str(self._files), name)):
            return None
        path = self._copies.new(name)
        await self._write(name, app or App(), path)
        return path

    async def _write(
        self, name: str, app: App, directory: Path, *, interrupted: Interruption | None = None
    ) -> None:
        """Save a site; unchanged files are shared with its newest copy.

        :param interrupted: only for a backup, which is also checked later; set to abort it.
        """
        copies = self.copies(name)
        earlier = SavedDirectory(self._copies.find(name, copies[0].name)) if copies else None
        interrupt = interrupted or self._interrupt
        copy = SiteCopy(
            self._files,
            name,
            app,
            interrupt=interrupt,
            earlier=earlier,
            workers=self._workers(name),
        )
        target = SavedDirectory(directory)
        await self._in_thread(copy.write, target)
        target.write_certificates(self._certificates.copies(app.hosts(name)))
        databases = await self._dump(name, target, interrupt, counted=interrupted is not None)
        await self._in_thread(copy.complete, target, databases)

    async def _dump(
        self, name: str, target: SavedDirectory, interrupt: Interruption, *, counted: bool
    ) -> tuple[SavedDatabase, ...]:
        """Write dumps of a site's databases.

        :param counted: whether to count rows for :meth:`check`, which takes time.
        """
        found: list[SavedDatabase] = []
        for number, login in enumerate(self._databases.of(name)):
            engine = self._databases.engine(login.engine)
            directory = target.dump(number)
            directory.mkdir(parents=True, mode=0o700)
            before = await interrupt.run(engine.counts, login) if counted else {}
            await interrupt.run(write_dump, engine, login, directory, self._clock)
            after = await interrupt.run(engine.counts, login) if counted else {}
            rows = {table: (count, after.get(table, 0)) for table, count in before.items()}
            external = login if login.external else None
            found.append(
                SavedDatabase(
                    engine=login.engine, name=login.database, rows=rows, external=external
                )
            )
        return tuple(found)
