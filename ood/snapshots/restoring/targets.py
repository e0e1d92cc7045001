"""The apps whose data a command replaces, and the objects that do the work."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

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


@dataclass(frozen=True)
class RestoreDependencies:
    """The collaborating objects that every restore needs.

    :ivar loaded: each app's last complete replacement, which a failed move takes back.
    """

    planner: RestorePlanner
    ownership: DirectoryOwnership
    saver: AppSaver
    snapshots: SnapshotStore
    replacer: DataReplacer
    recovery: RestoreRecovery
    loaded: JournalStore
    interrupt: Interruption


@dataclass
class RestoreTarget:
    """An app whose data a restore replaces, with the state of that work.

    :ivar saved: its new content; None if ``loads`` has all of it, or if it only has to be paused.
    :ivar spent: whether the saved files aren't needed afterwards.
    :ivar directory: its own directory, if that is replaced.
    :ivar counted: the rows of its staged databases, by engine and table.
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
