"""The steps of moving an app to another machine.

Between standalone machines, the command line requests each step and transfers the files.
"""

from __future__ import annotations

import msgspec

from ood.model.data.snapshots import DataGap

COPY, HOLD, LEAVE = "copy", "hold", "leave"
"""Steps of the old machine: copy the running app, stop it and copy the changes since then, and
forward its visitors to the new machine.
"""
RECEIVE, CHECK, LOAD, EXPECT = "receive", "check", "load", "expect"
"""Steps of the new machine: receive files, test the first copy, start the app without visitors, and
promise to keep it until the old machine has decided.
"""
STATUS, LEARN, ABANDON = "status", "learn", "abandon"
"""Steps of either machine, also after an interruption: report its phase, act on the other's, and
end the move as far as it can alone.
"""
ALIVE = "alive"
"""Tells the new machine that the command line is still running."""
ALIVE_SECONDS = 10.0
"""Interval of that heartbeat; a broken network may not close the connection."""

FIRST, LAST = "first", "last"
"""Directories for the two copies on the new machine."""
CHANGED, UNCHANGED = "changed", "unchanged"
"""Files that list NUL-terminated paths: those that changed between the two copies, and those that
didn't.
"""

CREATE = ("tar", "--create", "--file=-", "--format=posix", "--sparse", "--numeric-owner")
EXTRACT = (
    "tar",
    "--extract",
    "--file=-",
    "--numeric-owner",
    "--preserve-permissions",
    "--delay-directory-restore",
)
FILE_CHANGED = 1
"""tar's exit status if a file changed while being read. This is expected: copies hard-link the
running app's packages, so each new copy changes their link count.
"""


def full_copy_arguments(snapshot: str) -> tuple[str, ...]:
    """Return tar's arguments for sending the whole first snapshot of an app that is moving."""
    return f"--directory={snapshot}", "."


def incremental_copy_arguments(snapshot: str, lists: str) -> tuple[str, ...]:
    """Return tar's arguments for sending a moving app's changes since its first snapshot.

    The list of unchanged files is sent too, so that the destination can link them.
    """
    names = ("--null", "--no-recursion", f"--files-from={lists}/{CHANGED}")
    return f"--directory={snapshot}", *names, f"--directory={lists}", UNCHANGED


class MemberMoveOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A request to move an app with its data to a member of the cluster.

    :ivar machine: that member.
    :ivar overwrite: whether to go on if some data can't be moved, or the member has earlier files.
    """

    machine: str
    overwrite: bool = False


class MemberMoveResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of moving an app to a member of the cluster.

    :ivar machine: that member.
    :ivar sources: the members from which data was moved.
    :ivar notes: what the user has to know or do.
    :ivar gaps: what the app needs, but wasn't moved.
    """

    machine: str
    sources: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    gaps: tuple[DataGap, ...] = ()


class MoveOrder(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A request to begin moving an app to or from this machine.

    :ivar arriving: whether this is the new machine.
    :ivar id: a secret that identifies the move on both machines.
    """

    arriving: bool = False
    id: str = ""


class MoveStep(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A request for the next step in moving an app to another machine.

    :ivar step: the next step.
    :ivar size: number of bytes to receive.
    :ivar upstream: for ``leave``: the new machine, in the notation of ``upstreams``.
    :ivar peer: for ``expect`` and ``leave``: the other machine's HTTP port, as ``HOST:PORT``.
    :ivar id: for ``learn`` and ``abandon``: the move's ID.
    :ivar phase: for ``learn``: the other machine's phase.
    """

    step: str
    size: int = 0
    upstream: str = ""
    peer: str = ""
    id: str = ""
    phase: str = ""


class MoveState(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of a step in moving an app to another machine.

    :ivar directory: path of the new copy, or directory for copies.
    :ivar lists: directory with the lists of changes.
    :ivar size: size of the copy in bytes.
    :ivar release: the app's release; empty if it ran its own directory.
    :ivar outside: targets of links to other files of the app, which aren't in the copy.
    :ivar gaps: all that the app needs, but the copy doesn't contain, or the load left out.
    :ivar undo: the command that restores the app from that snapshot.
    :ivar notes: what the user has to know or do about the app on the new machine.
    :ivar http_port: this machine's port for HTTP; 0 if disabled.
    :ivar https_port: the same for HTTPS.
    :ivar id: the ID of the app's latest move on this machine.
    :ivar phase: how far that move has come here.
    """

    directory: str = ""
    lists: str = ""
    size: int = 0
    release: str = ""
    outside: tuple[str, ...] = ()
    gaps: tuple[DataGap, ...] = ()
    undo: str = ""
    notes: tuple[str, ...] = ()
    http_port: int = 0
    https_port: int = 0
    id: str = ""
    phase: str = ""
