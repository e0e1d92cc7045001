"""Copies of an app, and what ood reports about saving and replacing its data."""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

import msgspec


class DataGap(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Something that an app needs, and that a copy lacks, or that a command has left out.

    :ivar app: the app; empty for the service's own settings.
    :ivar text: what is missing, as a sentence without the app's name.
    :ivar hint: the command that helps; may be empty.
    """

    app: str
    text: str
    hint: str = ""


class ReplacementResult(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Result of replacing an app's data.

    :ivar copy: name of the copy with its previous data; empty if it had none.
    :ivar undo: the command that brings that data back; empty if there is no copy.
    :ivar notes: what the user has to know or do, as sentences.
    :ivar gaps: what the app didn't get; the replacement is complete only without any.
    """

    copy: str = ""
    undo: str = ""
    notes: tuple[str, ...] = ()
    gaps: tuple[DataGap, ...] = ()


class AdaptationRemark(str):
    """A remark on a load that costs no data, such as on a substitute for a collation."""

    __slots__ = ()


def split_remarks(app: str, remarks: Iterable[str]) -> tuple[list[str], list[DataGap]]:
    """Split an engine's remarks into notes and gaps. Only adaptations are harmless."""
    notes, gaps = [], []
    for remark in remarks:
        if isinstance(remark, AdaptationRemark):
            notes.append(str(remark))
        else:
            gaps.append(DataGap(app=app, text=remark))
    return notes, gaps


UPDATE, FAILED, UNSTARTED, REPLACED = "update", "failed", "unstarted", "replaced"
"""Kinds of copies, by what followed them: an update that succeeded; one that failed after its
migration had begun; one whose workers didn't start; any command that replaced the data.
"""
MANUAL = "manual"
"""The kind of a snapshot that the administrator has asked for. It is kept until it is deleted."""


class SnapshotOccasion(msgspec.Struct, frozen=True, kw_only=True):
    """A command that keeps copies. All of them get its name, so that one command undoes it.

    :ivar reason: the command, as in "before the restore".
    :ivar kind: the kind of its copies.
    :ivar apps: all apps whose data it replaces.
    :ivar attempts: the names of the command's earlier attempts.
    :ivar done: those of ``apps`` that these have restored, and that it has to leave alone.
    :ivar has_losses: whether the command has lost data, and printed how to get it back.
    """

    name: str
    reason: str
    kind: str = REPLACED
    apps: tuple[str, ...] = ()
    attempts: tuple[str, ...] = ()
    done: tuple[str, ...] = ()
    has_losses: bool = False

    def includes(self, name: str) -> bool:
        """Whether an occasion is this one, or an earlier attempt of it."""
        return name == self.name or name in self.attempts


class Snapshot(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A copy of an app from before an update, or before its data was replaced.

    :ivar name: its name; the copies that one command makes of an app and its parts share it.
    :ivar time: RFC 3339 in UTC.
    :ivar release: its release; empty if it ran its own directory.
    :ivar size: size in bytes; copies share unchanged files.
    :ivar outside: targets of links to other files of the app, which aren't included.
    :ivar previous: whether a rollback with data returns to it by default.
    :ivar reason: the command that followed, such as ``the failed update``; empty if unknown.
    :ivar kind: ``update``, ``failed``, ``unstarted``, ``replaced`` or ``manual``.
    :ivar order: sorts copies by age, even if the clock was set back.
    :ivar apps: the app and those of its parts that it contains.
    :ivar partial: whether it contains only a database.
    :ivar gaps: what the app needs, but it doesn't contain.
    :ivar fuller: the first copy with fewer gaps from a retry of its failed update, if any.
    :ivar doubtful: whether it follows a failed migration before which no copy could be made.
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
    gaps: tuple[DataGap, ...] = ()
    fuller: str = ""
    doubtful: bool = False
    in_progress: bool = False
    failures: tuple[DataGap, ...] = ()
    excluded: tuple[str, ...] = ()
    has_losses: bool = False


def rollback_command(app: str, snapshot: str) -> str:
    """Return the command that returns an app to a copy."""
    return f"ood rollback {quote(app)} --snapshot {quote(snapshot)}"
