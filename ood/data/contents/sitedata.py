"""Saves and restores complete sites."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import wraps
from pathlib import Path
from shlex import quote
from typing import Any, Concatenate, ParamSpec, TypeVar

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.common.atomic import remedy
from ood.common.background import Background, InThread, TaskService, to_the_end
from ood.common.userfiles import remove_tree
from ood.data import namedfiles
from ood.data.contents.checking import TEMPORARY, check_database, check_files
from ood.data.contents.claims import Claims
from ood.data.contents.copies import Copies
from ood.data.contents.copying import NoRoomError
from ood.data.contents.directories import ReplaceableDirectory
from ood.data.contents.interruption import Interruption
from ood.data.contents.journal import COMMITTED, PREPARING, Journals, Replacement
from ood.data.contents.loads import Load, Loads
from ood.data.contents.plan import Merged, Planner
from ood.data.contents.recovery import Recovery
from ood.data.contents.replacing import Replacer, remove_empty, settings_of
from ood.data.contents.restoring import ASIDE, Restoration, Target, Tools
from ood.data.contents.saved import SavedDirectory
from ood.data.contents.saving import Saver
from ood.data.inventory import CWD, Inventory, service_files
from ood.data.secrets import SiteSecrets
from ood.errors import ConflictError, NotFoundError, OodError, UnavailableError, UnsafeError
from ood.interfaces import IAppData, IApps, ICertificateCopies, INodeVersions, IReleases, IStore
from ood.interfaces.data import IDatabases, ISiteCopies, ISiteData
from ood.model.apptypes import PROXY
from ood.model.copies import REPLACED, Gap, KeptCopy, Occasion, Replaced, rollback_command
from ood.model.document import App, to_plain

T = TypeVar("T")

P = ParamSpec("P")

JOURNALS, LOADED = ".replacing", ".loaded"
"""Directories for journals, beside the copies of sites; site names never begin with a dot."""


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

    :param directory: directory for copies of sites on this machine, in ood's home.
    :param files: directory with all apps' files.
    :param nodes: None if there is only the machine's own Node.
    :param merged: returns an existing app with another release.
    :param workers: returns the processes of a site, which may be suspended.
    :param alert: tells the administrator of a site that needs help.
    """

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
        secrets: SiteSecrets,
        merged: Merged,
        workers: Callable[[str], tuple[int, ...]],
        alert: Callable[[str, str], object],
        clock: IReactorTime,
        in_thread: InThread,
    ) -> None:
        super().__init__()
        self._files, self._store, self._in_thread = files, store, in_thread
        self._databases, self._releases = databases, releases
        interrupt = self._interrupt = Interruption()
        copies = self._copies = Copies(directory, interrupt)
        self._saver = Saver(
            files, store, databases, certificates, secrets, workers, clock, in_thread
        )
        self._planner = Planner(files, store, data, releases, nodes, merged, in_thread, interrupt)
        journals, loaded = Journals(directory / JOURNALS), Journals(directory / LOADED)
        self._replacer = Replacer(store, apps, databases, journals, in_thread, interrupt)
        self._recovery = Recovery(self._replacer, clock, alert)
        self._tools = Tools(
            planner=self._planner,
            claims=Claims(directory.parent, files, store, copies, loaded),
            saver=self._saver,
            copies=copies,
            replacer=self._replacer,
            recovery=self._recovery,
            loaded=loaded,
            interrupt=interrupt,
        )
        self._locks = self._recovery.locks
        self._saving: dict[str, Interruption] = {}
        self._background = Background()

    def startService(self) -> None:
        """Finish or undo interrupted replacements."""
        super().startService()  # type: ignore[no-untyped-call]
        self._recovery.start()
        for name, app in self._store.document.apps.items():
            if app.release is not None:
                self._background.run(f"gathering the files of {name}", self._gather(name))
        remains = list(self._copies.directory.glob(f"{TEMPORARY}*"))
        if remains:
            self._background.run("removing temporary copies", self._remove(remains))

    async def _gather(self, name: str) -> None:
        """Pass on what workers wrote during an update that was interrupted."""
        with suppress(OodError):  # it doesn't start, or was deleted
            await self._replacer.apps.find(name).settled()
        async with self._locks[name]:
            app = self._store.document.apps.get(name)
            if app is not None and not self._recovery.is_pending(name):
                _ = await self._planner.data.gather(name, app)

    async def _remove(self, remains: Iterable[Path]) -> None:
        for path in remains:
            await self._in_thread(remove_tree, path, self._interrupt)

    def stopService(self) -> Deferred[None]:
        """Stop copying; return a Deferred that fires when it has stopped."""
        for event in (self._interrupt, *self._saving.values()):
            event.set()
        stopped, recovered = super().stopService(), self._recovery.stop()
        removed = self._background.stop()
        return removed.addCallback(lambda _: recovered).addCallback(lambda _: stopped)

    @asynccontextmanager
    async def _locked(self, *names: str) -> AsyncIterator[None]:
        """Exclude other work on the data of sites, none of which is half replaced."""
        with ExitStack() as stack:
            for name in sorted(set(names)):
                await self._locks[name].acquire()
                stack.callback(self._locks[name].release)
                await self._recovery.settle(name)
            yield

    def occasion(self, reason: str, *, apps: Sequence[str] = (), kind: str = REPLACED) -> Occasion:
        return Occasion(name=self._copies.next_name(), reason=reason, kind=kind, apps=tuple(apps))

    def trouble(self, app: str) -> tuple[str, ...]:
        return self._recovery.trouble(app)

    # -- saving

    @_operation
    async def save(self, name: str, directory: Path) -> Sequence[Gap]:
        async with self._locked(name):
            for fault in self.trouble(name):
                raise ConflictError(fault)
            app, interrupt = self._store.document.app(name), Interruption()
            self._saving[name] = interrupt
            try:
                inventory, target = (
                    await self._saver.inventory(name, app),
                    SavedDirectory(directory),
                )
                earlier = self._copies.newest_files(name)
                site = await self._saver.write(
                    name, app, inventory, target, earlier=earlier, interrupt=interrupt
                )
                if CWD in inventory.trees and not site.directory:
                    # It would be restored instead of the last whole one, and push that out.
                    raise NotFoundError(
                        f"its directory {app.cwd} is missing or can't be read",
                        f"put it back, or run: ood restore {quote(name)}",
                    )
                target.write(site, app)
            finally:
                del self._saving[name]
            return site.gaps

    async def gaps(self, app: str) -> Sequence[Gap]:
        return (await self._saver.inventory(app, self._store.document.app(app))).gaps

    @_operation
    async def save_service_files(self, directory: Path) -> Sequence[Gap]:
        settings = self._store.document.settings
        gaps: list[Gap] = await self._in_thread(
            lambda: list(namedfiles.save("", service_files(settings), directory))
        )
        return gaps

    @_operation
    async def restore_service_files(self, directory: Path) -> Sequence[str]:
        aside = self._copies.directory.with_name(ASIDE)
        notes: list[str] = await self._in_thread(
            lambda: list(namedfiles.restore(directory, aside, lambda *_: (0, 0)))
        )
        return notes

    @_operation
    async def check(self, directory: Path) -> None:
        await self._check(SavedDirectory(directory))

    async def _check(self, saved: SavedDirectory) -> None:
        await self._in_thread(check_files, saved, self._copies.directory, self._interrupt)
        for number, database in enumerate(saved.site().databases):
            await self._interrupt.run(check_database, self._databases, database, saved.dump(number))

    # -- restoring

    def _target(self, name: str, directory: Path, *, spent: bool = False) -> Target:
        return Target(name, Loads(self._databases, name), SavedDirectory(directory), spent)

    async def require_servers(self, name: str, directory: Path) -> None:
        loads, saved = Loads(self._databases, name), SavedDirectory(directory)
        for number, database in enumerate(saved.site().databases):
            await loads.add(database, saved.dump(number))

    @_operation
    async def rehearse(self, name: str, directory: Path) -> None:
        saved, target = SavedDirectory(directory), self._target(name, directory)
        await self._planner.check(name, saved)
        try:
            await Restoration(self._tools, [target], self.occasion(""), overwrite=False).survey()
        except UnsafeError as error:
            raise ConflictError(error.message, "a move never does that") from None
        target.loads.refuse_namesakes()
        await self._check(saved)
        if self._planner.builds(saved):
            await self._planner.plan(name, saved, target.directory, [])

    @_operation
    async def load(
        self,
        name: str,
        directory: Path,
        *,
        spent: bool = False,
        occasion: Occasion | None = None,
        overwrite: bool = False,
    ) -> Replaced:
        is_new = name not in self._store.document.apps and not self.has_traces(name)
        try:
            return await self._replace(
                lambda: [self._target(name, directory, spent=spent)],
                occasion or self.occasion("the restore"),
                overwrite=overwrite,
            )
        except BaseException:
            is_gone = name not in self._store.document.apps and not self._recovery.is_pending(name)
            if is_new and is_gone:
                with suppress(OodError):  # the first error is the relevant one
                    await self._remove_new(name)
            raise

    async def _replace(
        self, targets: Callable[[], list[Target]], occasion: Occasion, *, overwrite: bool
    ) -> Replaced:
        """:param targets: called again once nothing else works on them."""
        planned = Restoration(self._tools, first := targets(), occasion, overwrite=overwrite)
        names = {*(target.name for target in first), *planned.neighbours}
        for name in names:
            self._interrupt_backup(name)
        async with self._locked(*names):
            restoration = Restoration(self._tools, targets(), occasion, overwrite=overwrite)
            try:
                return await restoration.run()
            finally:
                for target in first:
                    with suppress(OSError):  # the next one removes the rest
                        await self._in_thread(self._copies.prune, target.name)

    def _interrupt_backup(self, name: str) -> None:
        """Abort a site's running backup while visitors wait; the backup can be redone."""
        if name in self._saving:
            self._saving[name].set()

    @_operation
    async def unload(self, name: str, occasion: str) -> None:
        await self.settled(name)
        work = self._tools.loaded.read(name)
        if work is None or work.occasion != occasion:
            return
        if name in self._store.document.apps:
            await self._replacer.pause(name)
            if work.copy and Path(work.copy).exists():
                undoing = self.occasion("the failed move")
                copy = Path(work.copy)
                await self._replace(lambda: [self._target(name, copy)], undoing, overwrite=True)
                self._tools.loaded.write(name, replace(work, copy=""))
                for path in (copy, copy.with_name(undoing.name)):
                    await self._in_thread(self._copies.remove, path)
        for engine in work.created:
            await self._databases.remove(name, engine)
        await self._in_thread(self._empty, work)
        before = None if work.before is None else settings_of(name, work.before)
        await self._replacer.set_app(name, before)
        self._tools.loaded.remove(name)

    def _empty(self, work: Replacement) -> None:
        for path in work.filled:
            with suppress(FileNotFoundError), ReplaceableDirectory(path) as directory:
                directory.empty(self._interrupt)
        remove_empty(work.made)

    async def settled(self, app: str) -> None:
        async with self._locked(app):
            pass

    async def resumed(self, app: str) -> None:
        if self._recovery.is_pending(app):
            async with self._locked(app):
                self._recovery.dismiss(app)

    def has_traces(self, app: str) -> bool:
        return bool(self._databases.of(app)) or (self._files / app).exists()

    @_operation
    async def discard(self, name: str) -> None:
        async with self._locks[name]:
            await self._in_thread(self._copies.purge, name)
            await self._remove_new(name)

    async def _remove_new(self, name: str) -> None:
        await self._releases.purge(name)
        await self._databases.remove(name)
        await self._planner.remove_user(name)
        self._saver.secrets.forget(name)

    # -- ISiteCopies

    def copies(self, app: str) -> list[KeptCopy]:
        return self._copies.listed(app)

    @_operation
    async def keep(self, name: str, occasion: Occasion) -> KeptCopy:
        async with self._locked(name):
            app = self._store.document.app(name)
            inventory = await self._saver.inventory(name, app)
            try:
                return await self._keep(name, app, inventory, occasion)
            except NoRoomError:
                await self._in_thread(lambda: self._copies.prune(name, disk_is_full=True))
                return await self._keep(name, app, inventory, occasion)

    async def _keep(
        self, name: str, app: App, inventory: Inventory, occasion: Occasion
    ) -> KeptCopy:
        """Make a copy. Older ones go only once it is known what kind it is."""
        earlier, copy = self._copies.newest_files(name), self._copies.new(name, occasion)
        try:
            site = await self._saver.write(
                name, app, inventory, copy, earlier=earlier, interrupt=self._interrupt
            )
            self._copies.label(copy.path, occasion)
            await self._saver.complete(copy, site, app)
        except BaseException:
            await self._in_thread(self._copies.remove, copy.path)
            raise
        return self._copies.described(copy.path)

    @_operation
    async def conclude(self, name: str, occasion: Occasion) -> None:
        async with self._locks[name]:
            self._copies.label(self._copies.find(name, occasion.name), occasion)
            await self._in_thread(self._copies.prune, name)

    @_operation
    async def keep_database(self, name: str, engine: str) -> Replaced:
        async with self._locked(name):
            inventory = Inventory(
                trees={}, databases=[Loads(self._databases, name).require(engine)]
            )
            app = self._store.document.app(name)
            copy = await self._keep(name, app, inventory, self.occasion("the database's removal"))
            await self._in_thread(self._copies.prune, name)
            (database,) = SavedDirectory(self._copies.find(name, copy.name)).site().databases
            undo = rollback_command(name, copy.name)
            return Replaced(copy=copy.name, undo=undo, notes=tuple(database.remarks()))

    async def forget(self, app: str, copy: str) -> None:
        await self._in_thread(self._copies.remove, self._copies.find(app, copy))

    @_operation
    async def take_back(
        self, site: str, copies: Sequence[tuple[str, str]], *, overwrite: bool = False
    ) -> Replaced:
        return await self._replace(
            lambda: [self._target(app, self._copies.find(app, copy)) for app, copy in copies],
            self.occasion("the rollback", apps=(site,)),
            overwrite=overwrite,
        )

    @_operation
    async def load_dump(
        self, name: str, engine: str, directory: Path, *, overwrite: bool = False
    ) -> Replaced:
        def targets() -> list[Target]:
            loads = Loads(self._databases, name)
            loads.loads.append(Load(engine, directory, loads.require(engine)))
            return [Target(name, loads)]

        occasion = self.occasion("the load of a dump", apps=(name,))
        return await self._replace(targets, occasion, overwrite=overwrite)

    @_operation
    async def hold(self, name: str, occasion: Occasion) -> KeptCopy:
        app = await self._pause(name)
        try:
            return await self._keep(name, app, await self._saver.inventory(name, app), occasion)
        except BaseException:
            await to_the_end(self._release(name, None))
            raise

    @_operation
    async def pause(self, name: str) -> None:
        await self._pause(name)

    async def _pause(self, name: str) -> App:
        """Lock and stop a site until :meth:`release`; return its previous settings."""
        self._interrupt_backup(name)
        await self._locks[name].acquire()
        try:
            await self._recovery.settle(name)
            app = self._store.document.app(name)
            work = Replacement(state=PREPARING, before=to_plain(app), after=to_plain(app))
            self._replacer.journals.write(name, work)
        except BaseException:
            self._locks[name].release()
            raise
        try:
            await self._replacer.pause(name)
        except BaseException:
            await to_the_end(self._release(name, None))
            raise
        return app

    @_operation
    async def release(self, name: str, after: App | None) -> None:
        await self._release(name, after)

    async def _release(self, name: str, after: App | None) -> None:
        work = self._replacer.journals.read(name)
        if work is None or work.before is None:
            self._locks[name].release()
            raise ConflictError(f"the record of why {name} is paused can't be read")
        try:
            if after is not None:
                if after.type == PROXY:
                    self._copies.remember(name, settings_of(name, work.before))
                committed = replace(work, state=COMMITTED, after=to_plain(after))
                self._replacer.journals.write(name, committed)
                work = committed
            await self._replacer.resume(name, work)
        except (OodError, OSError) as error:
            self._recovery.retry_later(name, error)
            if work.state == PREPARING:
                raise
        finally:
            self._locks[name].release()

    def remember(self, name: str, app: App) -> None:
        try:
            if app.type != PROXY:
                self._copies.remember(name, app)
        except OSError as error:
            reason = f"can't record where the data of {name} stays: {error.strerror}"
            hint = remedy(error, f"check the owner of {self._copies.directory}")
            raise UnavailableError(reason, hint, 0) from None

    def former(self, name: str) -> App | None:
        return self._copies.former(name)

    def tenants(self, name: str) -> list[str]:
        return self._tools.claims.tenants(name)

    async def purge(self, app: str) -> None:
        async with self._locks[app]:
            for journals in (self._replacer.journals, self._tools.loaded):
                journals.remove(app)
            self._recovery.dismiss(app)
            await self._in_thread(self._copies.purge, app)
            # After a move, its settings don't contain the user.
            await self._planner.remove_user(app)
            self._saver.secrets.forget(app)
