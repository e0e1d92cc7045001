"""The owner, mode and times that a copy shares with its original."""

from __future__ import annotations

import os
import stat

Owner = tuple[int, int]
"""IDs of a user and a group."""


def comparable_metadata(status: os.stat_result) -> tuple[int, ...]:
    """Return the mode, owner, group and mtime."""
    return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns


def copy_metadata(target: str | int, status: os.stat_result, owner: Owner | None) -> None:
    """Give ``target`` the mode and times of the original.

    :param owner: its new owner; None if ood isn't root.
    """
    is_open = isinstance(target, int)
    if owner is not None and status.st_mode & stat.S_ISGID:
        # Without CAP_FSETID, chmod sets that bit only for root's group; chown then keeps it.
        os.chown(target, -1, os.getegid(), follow_symlinks=is_open)
    if not stat.S_ISLNK(status.st_mode):
        os.chmod(target, _mode(status.st_mode, root=owner is not None))
    if owner is not None:
        os.chown(target, *owner, follow_symlinks=is_open)
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=is_open)


def _mode(mode: int, *, root: bool) -> int:
    """Return a copy's mode, without the setuid bit.

    Only root can change the content of a directory that its owner has made read-only.
    """
    if stat.S_ISDIR(mode):
        return mode & 0o3777 if root else mode & 0o3777 | 0o700
    return mode & 0o777
