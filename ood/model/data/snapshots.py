"""Snapshots of an app, and what ood reports about saving and replacing its data."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

import msgspec
from msgspec.structs import force_setattr

from ood import actions
from ood.actions import RemedyAction
from ood.errors import Remedy, remedies_of
from ood.model.remedies import advice_text

UNREGISTERED = "that ood doesn't save"
"""How the text of a gap ends if it is about a database that ood doesn't know."""


class DataGap(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An item of an app's data that is missing from a snapshot, backup or restore.

    :ivar app: the app; empty for the service's own settings.
    :ivar text: what is missing, as a sentence without the app's name.
    :ivar hint: the remedies in one line, which is all that earlier versions have; may be empty.
    :ivar remedies: what to do about it. Either of the two is derived from the other.
    """

    app: str
    text: str
    hint: str = ""
    remedies: tuple[Remedy, ...] = ()

    def __post_init__(self) -> None:
        force_setattr(self, "remedies", remedies_of(self.remedies or self.hint))
        force_setattr(self, "hint", self.hint or advice_text(self.remedies))


class ReplacementResult(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Result of replacing an app's data.

    :ivar copy: name of the snapshot with its previous data; empty if it had none.
    :ivar undo: the command that brings that data back; empty if there is no snapshot.
    :ivar notes: what the user has to know or do, as sentences.
    :ivar gaps: what the app didn't get; the replacement is complete only without any.
    :ivar set_aside: the directory with a restored path's previous version, if that is below ``~``.
    :ivar releases: the new release of each app that had another; ``cwd`` for its own directory.
    """

    copy: str = ""
    undo: str = ""
    notes: tuple[str, ...] = ()
    gaps: tuple[DataGap, ...] = ()
    set_aside: str = ""
    releases: dict[str, str] = {}


class AdaptationRemark(str):
    """A message about a harmless change in loading a dump, such as a substituted collation."""

    __slots__ = ()


def split_remarks(app: str, remarks: Iterable[str]) -> tuple[list[str], list[DataGap]]:
    """Split the messages from loading a dump into harmless notes and missing data."""
    notes, gaps = [], []
    for remark in remarks:
        if isinstance(remark, AdaptationRemark):
            notes.append(str(remark))
        else:
            gaps.append(DataGap(app=app, text=remark))
    return notes, gaps


UPDATE, FAILED, UNSTARTED, REPLACED = "update", "failed", "unstarted", "replaced"
"""Kinds of snapshots, by what followed them: an update that succeeded; one that failed after its
migration had begun; one whose workers didn't start; any command that replaced the data.
"""
MANUAL = "manual"
"""The kind of a snapshot that the administrator has asked for. It is kept until it is deleted."""


RESTORE_OUTCOME = "restore_outcome"
"""The kind of the findings that say how an interrupted restore has ended."""


class BackupSource(Enum):
    """The server that has made a backup."""

    THIS_SERVER = auto()
    OTHER_SERVER = auto()


class SnapshotOccasion(msgspec.Struct, frozen=True, kw_only=True):
    """The name, reason and kind shared by all snapshots that one command takes.

    The shared name lets a single rollback undo the command.

    :ivar reason: the command, as in "before the restore".
    :ivar kind: the kind of its snapshots.
    :ivar apps: all apps whose data it replaces.
    :ivar attempts: the names of the command's earlier attempts.
    :ivar done: those of ``apps`` that these have restored, and that it has to leave alone.
    :ivar has_losses: whether the command has lost data, and printed how to get it back.
    :ivar backup: the backup that the command restores, if any: this server's or another's.
    """

    name: str
    reason: str
    kind: str = REPLACED
    apps: tuple[str, ...] = ()
    attempts: tuple[str, ...] = ()
    done: tuple[str, ...] = ()
    has_losses: bool = False
    backup: BackupSource | None = None

    def includes(self, name: str) -> bool:
        """Whether an occasion is this one, or an earlier attempt of it."""
        return name == self.name or name in self.attempts


class Snapshot(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's data at one moment, kept on its server to undo an update or other change.

    :ivar name: its name; the snapshots that one command makes of an app and its components share
        it.
    :ivar time: RFC 3339 in UTC.
    :ivar release: its release; empty if it ran its own directory.
    :ivar size: size in bytes; snapshots share unchanged files.
    :ivar outside: targets of links to other files of the app, which aren't included.
    :ivar previous: whether a rollback with data returns to it by default.
    :ivar reason: the command that followed, such as ``the failed update``; empty if unknown.
    :ivar kind: ``update``, ``failed``, ``unstarted``, ``replaced`` or ``manual``.
    :ivar order: sorts snapshots by age, even if the clock was set back.
    :ivar apps: the app and those of its components that it contains.
    :ivar partial: whether it contains only a database, or only files.
    :ivar files_only: whether it is of the second kind, from a restore of only files.
    :ivar gaps: what the app needs, but it doesn't contain.
    :ivar fuller: the first snapshot with fewer gaps from a retry of its failed update, if any.
    :ivar doubtful: whether it follows a failed migration before which no snapshot could be made.
    :ivar in_progress: whether its databases are still being dumped.
    :ivar failures: those of ``gaps`` that are files or databases which couldn't be saved.
    :ivar excluded: the entries of ``backupExclude`` that it leaves out.
    :ivar has_losses: whether the command that followed was seen to lose data.
    """

    name: str
    time: str
    release: str
    size: int
    outside: tuple[str, ...] = ()
    previous: bool = False
    reason: str = ""
    kind: str = UPDATE
    order: str = ""
    apps: tuple[str, ...] = ()
    partial: bool = False
    files_only: bool = False
    gaps: tuple[DataGap, ...] = ()
    fuller: str = ""
    doubtful: bool = False
    in_progress: bool = False
    failures: tuple[DataGap, ...] = ()
    excluded: tuple[str, ...] = ()
    has_losses: bool = False


def rollback_command(app: str, snapshot: str) -> RemedyAction:
    """Return the command that returns an app to a snapshot."""
    return actions.restore_snapshot(app, snapshot)
