"""The apps whose data a command replaces, and the parts that do the work."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from ood.data.contents.claims import Claims
from ood.data.contents.guard.restored import StartWatch
from ood.data.contents.interruption import Interruption
from ood.data.contents.journal import Journals, Replacement
from ood.data.contents.loads import Loads
from ood.data.contents.plan import (
    Planned,
    Planner,
)
from ood.data.contents.recovery import Recovery
from ood.data.contents.replacing import Replacer
from ood.data.contents.saved import SavedDirectory
from ood.data.contents.saving import Saver
from ood.data.contents.snapshot_store import Copies
from ood.model.copies import Gap
from ood.model.document import App


@dataclass(frozen=True)
class Tools:
    """:ivar loaded: each site's last complete replacement, which a failed move takes back."""

    planner: Planner
    claims: Claims
    saver: Saver
    copies: Copies
    replacer: Replacer
    recovery: Recovery
    loaded: Journals
    interrupt: Interruption


@dataclass
class Target:
    """An app whose data is replaced.

    :ivar saved: its new content; None if ``loads`` has all of it, or if it only has to be paused.
    :ivar spent: whether the saved files aren't needed afterwards.
    :ivar directory: its own directory, if that is replaced.
    :ivar counted: the rows of its staged databases, by engine and table.
    """

    name: str
    loads: Loads
    saved: SavedDirectory | None = None
    spent: bool = False
    directory: str = ""
    before: App | None = None
    plan: Planned | None = None
    work: Replacement | None = None
    counted: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    watch: StartWatch | None = None
    is_paused: bool = False
    notes: list[str] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)

    def record(self, journals: Journals, **changes: object) -> None:
        assert self.work is not None, "it is prepared first"
        work = replace(self.work, **changes)
        journals.write(self.name, work)
        self.work = work
