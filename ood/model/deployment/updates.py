"""What an app follows in its source, and which version is newer."""

from __future__ import annotations

import msgspec


class UpdateStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The version that an app from git or npm runs, and whether there is a newer one.

    :ivar ref: what updates follow: a branch, tag, tag pattern or commit, or npm's version, range or
        tag; empty for a default branch whose name is unknown.
    :ivar pinned: whether ``ref`` is one release or commit, so that an update finds nothing new.
    :ivar current: the deployed tag, npm version or abbreviated commit.
    :ivar newer: a newer release; empty if none is known. Branches have none.
    :ivar newer_ref: the ``ref`` with which to deploy ``newer``; empty if an update deploys it.
    :ivar command: deploys ``newer``.
    :ivar checked: when the source last answered, RFC 3339 in UTC; empty if it hasn't yet.
    :ivar error: why the last check failed; empty if it didn't. It raises no problem.
    :ivar next_update: the next time of ``updateSchedule``, RFC 3339; empty without one.
    :ivar skipped: a version that the schedule has tried, and won't try again.
    """

    ref: str = ""
    pinned: bool = False
    current: str = ""
    newer: str = ""
    newer_ref: str = ""
    command: str = ""
    checked: str = ""
    error: str = ""
    next_update: str = ""
    skipped: str = ""
