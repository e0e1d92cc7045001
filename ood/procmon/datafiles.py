"""Finds out whether an app keeps its data in a *store*: a file that it both loads and writes.

Two processes with the same store lose each other's changes, so such an app is single-instance.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.document import App
from ood.procmon.core.fileuse import PATHS_MAX, FileUse
from ood.procmon.crashes.evidence import read_worker_file

REPORT_PREFIX = "files-"
REPORT_BYTES_MAX = 2 << 20
"""Size of a report to read: twice the size at which ``preload/files.cjs`` stops writing."""
CLEARED_MAX = 4 * PATHS_MAX
"""Cleared suspects to remember: as many as one worker can have."""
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
    :ivar is_outdated: whether another worker has changed the store since this one loaded it. It
        must neither serve nor save its data.
    """

    def __init__(self, path: Path, settings: App) -> None:
        self.path = path
        self.release = settings.release or ""
        self.use = FileUse(f"/{self.release}" if self.release else settings.cwd)
        self.has_served = False
        self.is_outdated = False
        self._offset = 0

    def refresh(self) -> None:
        data = read_worker_file(self.path, REPORT_BYTES_MAX - self._offset, self._offset)
        self._offset += self.use.feed(data)


class DataFileFindings(msgspec.Struct, frozen=True):
    """The saved result of checking whether an app keeps its data in a plain file.

    :ivar store: the file that the app both loads and writes; empty if none was found.
    :ivar release: the release in which ``store`` was found.
    :ivar at_startup: whether the app loads it when it starts.
    :ivar cleared: suspected files that a worker's exit has not shown to be stores.
    """

    store: str = ""
    release: str = ""
    at_startup: bool = False
    cleared: tuple[str, ...] = ()


class DataFileDetector:
    """Detects a data file that an app both loads and writes, which rules out a second worker.

    Such a file is called a *store*.

    :param path: keeps the findings between services.
    :param is_enforced: whether a store makes the app single-instance.
    """

    def __init__(
        self, path: Path, is_enforced: Callable[[], bool], log: Callable[[str], None]
    ) -> None:
        self._kept = RecordFile(path, DataFileFindings, LIST_BYTES_MAX)
        self._is_enforced = is_enforced
        self._log = log
        self._reports: list[FileUseReport] = []  # oldest first
        self.add = self._reports.append
        self.forget = self._kept.forget

    def evidence(self) -> str:
        """Describe the data file that the app loads and writes; empty if none is known."""
        self.refresh()
        store = self._kept.record.store
        return f"it loads and writes {store}" if store else ""

    def objection(self) -> str:
        """Return why a new worker must not start beside the running one; empty if it may."""
        return self.evidence() or (UNWATCHED if self._has_unwatched() else "")

    def _has_unwatched(self) -> bool:
        return any(report.has_served and not report.use.is_watched for report in self._reports)

    def is_suspect(self, report: FileUseReport) -> bool:
        """Whether only a worker's exit can show that it has no store."""
        return self._is_enforced() and not report.use.suspects() <= {*self._kept.record.cleared}

    def refresh(self) -> None:
        """Read what the workers have reported since the last call."""
        if self._kept.record.store:
            return
        for report in self._reports:
            report.refresh()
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
        report.refresh()
        self.refresh()
        self._reports.remove(report)
        with suppress(OSError):
            report.path.unlink()
        found, use = self._kept.record, report.use
        if not (was_stopped and report.has_served and use.is_watched):
            return
        if not found.store:
            cleared = (*found.cleared, *sorted(use.suspects() - {*found.cleared}))
            self._kept.change(cleared=cleared[-CLEARED_MAX:])
        elif found.at_startup and found.release != report.release and not use.mentions(found.store):
            self.forget()  # the app has moved its data elsewhere
            if use.store:
                self._found(use.store, report)
