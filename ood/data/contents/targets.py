"""The apps whose data a command replaces, and the parts that do the work."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from ood.data.contents.claims import DirectoryOwnership
from ood.data.contents.guard.restored import StartupLossWatch
from ood.data.contents.interruption import Interruption
from ood.data.contents.journal import JournalStore, RestoreJournal
from ood.data.contents.loads import DatabaseLoads
from ood.data.contents.plan import AppRestorePlan, RestorePlanner
from ood.data.contents.recovery import RestoreRecovery
from ood.data.contents.replacing import DataReplacer
from ood.data.contents.saved import SavedAppDirectory
from ood.data.contents.saving import AppSaver
from ood.data.contents.snapshot_store import SnapshotStore
from ood.model.copies import DataGap
from ood.model.document import App


@dataclass(frozen=True)
class RestoreDependencies:
    """:ivar loaded: each site's last complete replacement, which a failed move takes back."""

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
    """An app whose data is replaced.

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
