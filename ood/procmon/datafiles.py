"""Finds out whether an app keeps its data in files, so that two workers would lose changes.

A *store*, a file that the app both loads and writes, proves it. Without one it is presumed from the
app's :class:`Storage`, until the administrator asks for several workers.
"""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.data.persistent_files import Storage, WorkerFiles
from ood.model.document import App
from ood.procmon.core.fileuse import PATHS_MAX, FileUse, looks_like_data_file
from ood.procmon.crashes.evidence import read_worker_file
from ood.procmon.rewrites import RewriteHistory
from ood.system.open_files import writable_files
from ood.system.processtree import ProcessTree

REPORT_PREFIX = "files-"
REPORT_BYTES_MAX = 2 << 20
"""Size of a report to read: twice the size at which ``preload/files.cjs`` stops writing."""
CLEARED_MAX = 4 * PATHS_MAX
"""Cleared suspects to remember: as many as one worker can have."""
WRITTEN_MAX = 50
"""Files of ended workers to remember. One that still exists is enough."""
UNWATCHED = "ood can't see which files its worker writes"


def file_report_path(directory: Path, token: str) -> Path:
    """Return the file in which the worker with ``token`` lists the files it reads and writes."""
    return directory / (REPORT_PREFIX + hashlib.sha256(token.encode()).hexdigest()[:16])


def remove_file_reports(directory: Path) -> None:
    """Remove workers' leftover file-use reports, as after a power failure."""
    with suppress(OSError):
        for path in directory.glob(f"{REPORT_PREFIX}*"):
            path.unlink()


class FileUseReport:
    """Follows the report in which a worker lists the files that it reads and writes.

    :ivar has_served: whether the worker has been given requests.
    :ivar held_at_start: the files that it had open for writing before that.
    :ivar is_outdated: whether another worker has changed the store since this one loaded it. It
        must neither serve nor save its data.
    """

    def __init__(self, path: Path, settings: App, tree: ProcessTree) -> None:
        self.path, self.settings, self.tree = path, settings, tree
        self.release = settings.release or ""
        self.use = FileUse(f"/{self.release}" if self.release else settings.cwd)
        self.has_served = False
        self.is_outdated = False
        self.held_at_start: frozenset[str] = frozenset()
        self._offset = 0
        self._is_gated: bool | None = None

    def set_gate(self, *, closed: bool) -> None:
        """Set whether the worker has to wait before it first rewrites a file that it has loaded."""
        if closed != self._is_gated:
            self._is_gated, gate = closed, self.path.with_suffix(".gate")
            with suppress(OSError):
                if closed:
                    gate.touch(exist_ok=False)  # follows no link
                else:
                    gate.unlink()

    def begin_serving(self, pids: Iterable[int]) -> None:
        self.has_served = True
        self.held_at_start = frozenset(writable_files(pids))

    def refresh(self) -> None:
        data = read_worker_file(self.path, REPORT_BYTES_MAX - self._offset, self._offset)
        self._offset += self.use.feed(data)


class DataFileFindings(msgspec.Struct, frozen=True):
    """The saved result of checking whether an app keeps its data in a plain file.

    :ivar store: the file that the app both loads and writes; empty if none was found.
    :ivar release: the release in which ``store`` was found.
    :ivar at_startup: whether the app loads it when it starts.
    :ivar cleared: suspected files that a worker's exit has not shown to be stores.
    :ivar storage: the result of the last inspection.
    :ivar written: some files that earlier workers have written.
    """

    store: str = ""
    release: str = ""
    at_startup: bool = False
    cleared: tuple[str, ...] = ()
    storage: Storage = Storage()
    written: tuple[str, ...] = ()


class DataFileDetector:
    """Detects the data files that keep an app's workers from overlapping.

    :param path: keeps the findings between services.
    :param rewrites: gets the workers' reports, too.
    :param is_enforced: whether a store makes the app single-instance.
    :param find_storage: inspects the disk and the processes of a worker with the given settings.
    """

    def __init__(
        self,
        path: Path,
        rewrites: RewriteHistory,
        is_enforced: Callable[[], bool],
        log: Callable[[str], None],
        find_storage: Callable[[App, WorkerFiles], Awaitable[Storage]],
    ) -> None:
        self._kept = RecordFile(path, DataFileFindings, LIST_BYTES_MAX)
        self.rewrites = rewrites
        self._is_enforced = is_enforced
        self._log = log
        self._find_storage = find_storage
        self._inspected = WorkerFiles()
        self._inspections = 0
        self._reports: list[FileUseReport] = []  # oldest first

    def add(self, report: FileUseReport) -> None:
        self._reports.append(report)
        self.rewrites.starting(report.settings)

    def forget(self) -> None:
        self._kept.forget()
        self.rewrites.forget()

    def written(self) -> frozenset[str]:
        self.refresh()
        return frozenset(path for report in self._reports for path in report.use.written)

    def rollback_objection(self, settings: App) -> str:
        """Return why an earlier release may not understand the app's files; empty if it will."""
        self.refresh()
        if path := self.rewrites.changed_by(settings):
            return f"the new release has rewritten {path}"
        storage = self._kept.record.storage
        unseen = storage.held or (storage.file if self._has_unwatched() else "")
        return unseen and f"ood can't see whether the new release has converted {unseen}"

    def evidence(self) -> str:
        """Describe the data file that the app loads and writes; empty if none is known."""
        self.refresh()
        store = self._kept.record.store
        return f"it loads and writes {store}" if store else ""

    def objection(self, settings: App) -> str:
        """Return why a new worker must not start beside the running one; empty if it may."""
        return (
            self.evidence()
            or (self._presumption() if settings.worker_count() < 2 else "")
            or (UNWATCHED if self._has_unwatched() else "")
        )

    def _presumption(self) -> str:
        storage = self._kept.record.storage
        if storage.held:
            return f"it keeps {storage.held} open for writing"
        return storage.file and f"it has no database, and keeps files such as {storage.file}"

    def _presumes(self, settings: App) -> bool:
        return self._is_enforced() and settings.worker_count() < 2 and not self.evidence()

    async def inspect(self, settings: App, ended: FileUseReport | None = None) -> None:
        """Update the app's storage from the disk and the kernel, if the overlap depends on it.

        :param ended: a worker that may just have exited.
        """
        serving = [report for report in self._reports if report.has_served]
        newest = ended or (serving[-1] if serving else None)
        if newest is None or not self._presumes(settings):
            return
        if ended and self._kept.record.storage.has_database:  # its connections are gone
            return
        clues = WorkerFiles(
            frozenset(process.pid for process in newest.tree.alive()),
            frozenset((*self._kept.record.written, *newest.use.written)),
            newest.held_at_start,
            frozenset(newest.use.records),
        )
        self._inspections += 1
        try:
            storage = await self._find_storage(newest.settings, clues)
        finally:
            self._inspections -= 1
        was_presumed, self._inspected = self._presumption(), clues
        self._kept.change(storage=storage)
        if (reason := self._presumption()) and not was_presumed:
            self._log(f"restarts will stop the old worker first: {reason}")

    def has_new_clues(self, settings: App) -> bool:
        """Whether workers have used files that could change the result of :meth:`inspect`."""
        if not self._presumes(settings) or self._presumption():
            return False
        seen, has_database = self._inspected, self._kept.record.storage.has_database
        return any(
            not report.held_at_start <= seen.held_at_start
            or not (has_database or report.use.written <= seen.written)
            for report in self._reports
            if report.has_served
        )

    def is_inspection_due(self, settings: App) -> bool:
        return not self._inspections and self.has_new_clues(settings)

    def _may_create_data(self, report: FileUseReport, settings: App) -> bool:
        """Whether a worker of an app without a database seems about to write its first file."""
        return (
            self._presumes(settings)
            and not self._kept.record.storage.has_database
            and (report.use.lacks_data_file or not report.use.written <= self._inspected.written)
        )

    def expects_first_save(self, report: FileUseReport, settings: App) -> bool:
        """Whether a worker may well save data as it stops, so that its exit is worth a wait."""
        suspects = report.use.suspects()
        if any(map(looks_like_data_file, suspects - {*self._kept.record.cleared})):
            return self._is_enforced()
        return self._may_create_data(report, settings) and bool(suspects)

    def _has_unwatched(self) -> bool:
        return any(report.has_served and not report.use.is_watched for report in self._reports)

    def is_suspect(self, report: FileUseReport, settings: App) -> bool:
        """Whether only a worker's exit can show that it has no store."""
        may_save = not report.use.suspects() <= {*self._kept.record.cleared}
        return (self._is_enforced() and may_save) or self._may_create_data(report, settings)

    def refresh(self) -> None:
        """Read what the workers have reported since the last call."""
        for report in self._reports:
            report.refresh()
            self.rewrites.observe(report.release, report.use)
        if self._kept.record.store:
            return
        serving = [report for report in self._reports if report.has_served]
        for report in self._reports:
            older = () if report.has_served else serving
            shared = (report.use.store_shared_with(other.use) for other in older)
            if store := report.use.store or max(shared, default=""):
                self._found(store, report)
                return

    def _found(self, store: str, witness: FileUseReport) -> None:
        at_startup = witness.use.starts_with(store)
        self._kept.change(store=store, release=witness.release, at_startup=at_startup, cleared=())
        if not self._is_enforced():
            return
        self._log(f"the app loads and writes {store}, so restarts will stop the old worker first")
        for report in self._reports[1:]:
            missed_changes = report.use.mentions(store) and not report.use.store
            report.is_outdated = missed_changes or not report.has_served

    def ended(self, report: FileUseReport, *, was_stopped: bool) -> None:
        """Draw the last conclusions from a worker that has exited.

        :param was_stopped: whether it had the chance to save its data.
        """
        self.refresh()
        self._reports.remove(report)
        report.set_gate(closed=False)
        with suppress(OSError):
            report.path.unlink()
        found, use = self._kept.record, report.use
        if report.has_served and not (found.store or found.storage.has_database):
            written = dict.fromkeys((*found.written, *sorted(use.written, key=len, reverse=True)))
            self._kept.change(written=tuple(written)[-WRITTEN_MAX:])
        if not (was_stopped and report.has_served and use.is_watched):
            return
        self.rewrites.stopped(report.release, use)
        if not found.store:
            cleared = (*found.cleared, *sorted(use.suspects() - {*found.cleared}))
            self._kept.change(cleared=cleared[-CLEARED_MAX:])
        elif found.at_startup and found.release != report.release and not use.mentions(found.store):
            self._kept.forget()  # the app has moved its data elsewhere
            if use.store:
                self._found(use.store, report)
