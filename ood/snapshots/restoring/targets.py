"""The apps whose data a command replaces, and the objects that do the work."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from ood.interfaces.data import IUnreportedRestores
from ood.model.data.snapshots import DataGap
from ood.model.document import App
from ood.snapshots.interruption import Interruption
from ood.snapshots.loss_detection.startup import StartupLossWatch
from ood.snapshots.restore_journal import JournalStore, RestoreJournal
from ood.snapshots.restoring.data_replacer import DataReplacer
from ood.snapshots.restoring.database_loads import DatabaseLoads
from ood.snapshots.restoring.directory_ownership import DirectoryOwnership
from ood.snapshots.restoring.planner import AppRestorePlan, RestorePlanner
from ood.snapshots.restoring.recovery import RestoreRecovery
from ood.snapshots.saved_app import SavedAppDirectory
from ood.snapshots.saving.app_saver import AppSaver
from ood.snapshots.store import SnapshotStore

OnRestored = Callable[[str], None]
"""Called with an app whose data was replaced."""


@dataclass(frozen=True)
class RestoreDependencies:
    """The collaborating objects that every restore needs.

    :ivar loaded: the journal of each app's last restore, with which a failed move is undone.
    """

    planner: RestorePlanner
    ownership: DirectoryOwnership
    saver: AppSaver
    snapshots: SnapshotStore
    replacer: DataReplacer
    recovery: RestoreRecovery
    loaded: JournalStore
    interrupt: Interruption
    restored: OnRestored
    unreported: IUnreportedRestores


@dataclass
class RestoreTarget:
    """An app whose data a restore replaces, with the state of that work.

    :ivar loads: the dumps to load into the app's databases.
    :ivar saved: the snapshot or backup to restore; None to only load dumps, or only pause the app.
    :ivar spent: whether the saved files may be moved, because they aren't needed afterwards.
    :ivar directory: the app's own directory (``cwd``), if that is replaced.
    :ivar before: the app's settings before the restore; None if it is new.
    :ivar work: the progress that is stored for crash recovery.
    :ivar counted: the row counts of the loaded dumps, by engine and table.
    :ivar watch: detects whether the app deletes restored rows as it starts.
    :ivar gaps: warnings about data that wasn't restored.
    """

    name: str
    loads: DatabaseLoads
    saved: SavedAppDirectory | None = None
    spent: bool = False
    directory: str = ""
    before: App | None = None
    plan: AppRestorePlan | None = None
    work: RestoreJournal | None = None
    counted: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    watch: StartupLossWatch | None = None
    is_paused: bool = False
    notes: list[str] = field(default_factory=list)
    gaps: list[DataGap] = field(default_factory=list)

    def record(self, journals: JournalStore, **changes: object) -> None:
        assert self.work is not None, "it is prepared first"
        work = replace(self.work, **changes)
        journals.write(self.name, work)
        self.work = work

    def record_recreated(self, journals: JournalStore, engine: str) -> None:
        assert self.work is not None, "it is prepared first"
        self.record(journals, recreated=(*self.work.recreated, engine))
