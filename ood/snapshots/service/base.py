"""The dependencies, locks and lifetime shared by all operations on apps' data."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import wraps
from pathlib import Path
from typing import Any, Concatenate, ParamSpec, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.common.atomic import write_error_remedy
from ood.common.background import Background, InThread, TaskService, run_shielded
from ood.detect.facts import Facts
from ood.errors import OodError, UnavailableError
from ood.interfaces import (
    IAppData,
    IApps,
    ICertificateExports,
    INodeVersions,
    IReleases,
    IRunningCommands,
    IStore,
)
from ood.interfaces.data import IDatabases, IUnreportedRestores
from ood.model.data.snapshots import REPLACED, ReplacementResult, SnapshotOccasion
from ood.model.document import App
from ood.model.monitoring.findings import Finding
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.copying import tree_jobs
from ood.snapshots.interruption import Interruption
from ood.snapshots.restore_journal import JournalStore
from ood.snapshots.restoring.data_replacer import DataReplacer
from ood.snapshots.restoring.database_loads import DatabaseLoads
from ood.snapshots.restoring.directory_ownership import DirectoryOwnership
from ood.snapshots.restoring.planner import AdoptApp, MergeRelease, RestorePlanner
from ood.snapshots.restoring.recovery import RestoreRecovery
from ood.snapshots.restoring.restore_checks import TEMPORARY
from ood.snapshots.restoring.targets import OnRestored, RestoreDependencies, RestoreTarget
from ood.snapshots.restoring.transaction import RestoreTransaction
from ood.snapshots.restoring.undo_snapshots import UndoSnapshots
from ood.snapshots.restoring.unreported import UnreportedRestores
from ood.snapshots.saved_app import SavedAppDirectory
from ood.snapshots.saving.app_saver import AppSaver
from ood.snapshots.store import SnapshotStore

T = TypeVar("T")

S = TypeVar("S", bound=TaskService)

P = ParamSpec("P")

UNREPORTED = "unreported-restores.json"
"""File in the state directory with the outcomes of interrupted restores."""
JOURNALS, LOADED = ".replacing", ".loaded"
"""Directories for journals, beside the snapshots of apps; app names never begin with a dot."""


def shielded(
    method: Callable[Concatenate[S, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """Shield a method from cancellation and service shutdown, and translate its disk errors."""

    @wraps(method)
    async def run(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return await self.tracked(lambda: run_shielded(method(self, *args, **kwargs)))
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            hint = write_error_remedy(error, "check its owner")
            raise UnavailableError(
                f"can't copy the app's data: {where}{error.strerror}", hint, 0
            ) from None

    return run


class SnapshotServiceBase(TaskService):
    """Runs one operation at a time on each app's data, and recovers from interrupted ones.

    :param directory: directory for snapshots of apps on this machine, in the state directory.
    :param files: directory with all apps' files.
    :param merged: returns an existing app's settings, updated for another release.
    :param adopted: returns an app's settings, changed to run on this member of a cluster.
    :param workers: returns an app's process IDs, so that it can be suspended for a consistent copy.
    :param facts: returns the analysis of an app's source code.
    :param alert: tells the administrator of an app that needs help.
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
        nodes: INodeVersions,
        databases: IDatabases,
        certificates: ICertificateExports,
        secrets: AppSecrets,
        merged: MergeRelease,
        adopted: AdoptApp,
        restored: OnRestored,
        workers: Callable[[str], tuple[int, ...]],
        commands: IRunningCommands,
        facts: Callable[[str, App], Awaitable[Facts]],
        alert: Callable[[str, str], object],
        clock: IReactorTime,
        in_thread: InThread,
    ) -> None:
        super().__init__()
        self._files, self._store, self._in_thread = files, store, in_thread
        self._databases, self._releases = databases, releases
        interrupt = self._interrupt = Interruption()
        self._background, self._alert = Background(), alert
        snapshots = self._snapshots = SnapshotStore(
            directory, store, interrupt, in_thread, self._background
        )
        self._saver = AppSaver(
            files, store, databases, certificates, secrets, workers, clock, in_thread, facts
        )
        self._planner = RestorePlanner(
            files, store, data, releases, nodes, merged, in_thread, interrupt, adopted
        )
        journals, loaded = JournalStore(directory / JOURNALS), JournalStore(directory / LOADED)
        pending = JournalStore(directory / JOURNALS, ".undo")
        self._undos = UndoSnapshots(self._saver, snapshots, pending, interrupt)
        self._replacer = DataReplacer(
            store,
            apps,
            data,
            releases,
            databases,
            journals,
            self._undos,
            in_thread,
            interrupt,
            commands,
        )
        self._recovery = RestoreRecovery(self._replacer, clock, alert)
        self._unreported = UnreportedRestores(
            directory.with_name(UNREPORTED), lambda: store.document.apps, self._recovery.is_pending
        )
        self._deps = RestoreDependencies(
            planner=self._planner,
            ownership=DirectoryOwnership(directory.parent, files, store, snapshots, loaded),
            saver=self._saver,
            snapshots=snapshots,
            replacer=self._replacer,
            recovery=self._recovery,
            loaded=loaded,
            interrupt=interrupt,
            restored=restored,
            unreported=self._unreported,
        )
        self._locks = self._recovery.locks
        self._saving: dict[str, Interruption] = {}

    def startService(self) -> None:
        """Finish or undo interrupted replacements."""
        super().startService()  # type: ignore[no-untyped-call]
        for name in {*self._snapshots.apps()} - {*self._replacer.journals.names()}:
            with suppress(OSError):
                self._snapshots.discard_remains(name)
        journals = self._replacer.journals
        self._unreported.resume(
            {name: work for name in journals.names() if (work := journals.read(name))}
        )
        self._recovery.start()
        for name, app in self._store.document.apps.items():
            if app.release is not None:
                self._background.run(f"gathering the files of {name}", self._gather(name))
        remains = list(self._snapshots.directory.glob(f"{TEMPORARY}*"))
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
            await self._in_thread(tree_jobs.remove, path, self._interrupt)

    def stopService(self) -> Deferred[None]:
        """Stop copying; return a Deferred that fires when it has stopped."""
        snapshots = self._snapshots
        jobs = (*snapshots.drafts.values(), *snapshots.spares.values(), *snapshots.dumps.values())
        for event in (self._interrupt, *self._saving.values(), *(job.interrupt for job in jobs)):
            event.set()
        stopped, recovered = super().stopService(), self._recovery.stop()
        removed = self._background.stop()
        return removed.addCallback(lambda _: recovered).addCallback(lambda _: stopped)

    @asynccontextmanager
    async def _locked(self, *names: str, dumps_max: int = 0) -> AsyncIterator[None]:
        """Exclude other work on the data of apps, none of which is half replaced.

        :param dumps_max: the number of background dumps of each that may go on meanwhile.
        """
        with ExitStack() as stack:
            for name in sorted(set(names)):
                await self._snapshots.wait_for_dumps(
                    name, dumps_max
                )  # an update needs the lock to conclude
                await self._locks[name].acquire()
                stack.callback(self._locks[name].release)
                await self._snapshots.wait_for_dumps(name, dumps_max)
                await self._recovery.settle(name)
            yield

    def occasion(
        self, reason: str, *, apps: Sequence[str] = (), kind: str = REPLACED
    ) -> SnapshotOccasion:
        return SnapshotOccasion(
            name=self._snapshots.next_name(), reason=reason, kind=kind, apps=tuple(apps)
        )

    @property
    def unreported(self) -> IUnreportedRestores:
        return self._unreported

    def trouble(self, app: str) -> tuple[Finding, ...]:
        return self._recovery.trouble(app)

    def has_traces(self, app: str) -> bool:
        return bool(self._databases.of(app)) or (self._files / app).exists()

    def _target(
        self, name: str, directory: Path, *, spent: bool = False, moving: bool = False
    ) -> RestoreTarget:
        return RestoreTarget(
            name, DatabaseLoads(self._databases, name, moving), SavedAppDirectory(directory), spent
        )

    async def _replace(
        self,
        targets: Callable[[], list[RestoreTarget]],
        occasion: SnapshotOccasion,
        *,
        overwrite: bool,
    ) -> ReplacementResult:
        """Replace the data of apps, once the snapshots to restore are complete.

        :param targets: called again once nothing else works on them.
        """
        sources = {target.name: target.saved.path for target in targets() if target.saved}
        with self._snapshots.using(*sources.values()):
            for name in sources:
                self._interrupt_backup(name)
                async with self._locked(name):  # completes a source that is in progress or pending
                    pass
            return await self._restore(targets, occasion, overwrite=overwrite)

    async def _restore(
        self,
        targets: Callable[[], list[RestoreTarget]],
        occasion: SnapshotOccasion,
        *,
        overwrite: bool,
    ) -> ReplacementResult:
        planned = RestoreTransaction(self._deps, first := targets(), occasion, overwrite=overwrite)
        await planned.find_neighbours()
        names = {*(target.name for target in first), *planned.neighbours}
        for name in names:
            self._interrupt_backup(name)
        async with self._locked(*names):
            restoration = RestoreTransaction(self._deps, targets(), occasion, overwrite=overwrite)
            try:
                return await restoration.run()
            finally:
                for target in first:
                    with suppress(OSError):  # the next one removes the rest
                        self._snapshots.prune(target.name)

    def _interrupt_backup(self, name: str) -> None:
        """Abort an app's running backup while visitors wait; the backup can be redone."""
        if name in self._saving:
            self._saving[name].set()
