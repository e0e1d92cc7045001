"""Atomic replacement of files, and the disk space for it.

The document's store and the Raft log implement it step by step themselves, so that tests can fail
each step; everybody else uses this module.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path

from ood.errors import Hint

PRIVATE_MODE = 0o600
"""Only ood's own user can read the file."""

FULL_ERRORS = (errno.ENOSPC, errno.EDQUOT)
"""Errors of writes to a full disk."""
RESERVED_SHARE = 0.05
"""Share of a disk to keep free for apps."""
RESERVED_BYTES_MAX = 1 << 30
"""Upper bound on the space kept free for apps."""


def unreserved_bytes(disk: os.statvfs_result) -> float:
    """Return a disk's free space minus the reserve for apps; negative if that is in use."""
    reserved = min(disk.f_blocks * disk.f_frsize * RESERVED_SHARE, RESERVED_BYTES_MAX)
    return disk.f_bavail * disk.f_frsize - reserved


def write_error_remedy(error: OSError, otherwise: Hint) -> Hint:
    """Return advice for a failed write: ``otherwise``, unless the disk is full."""
    return "free some disk space" if error.errno in FULL_ERRORS else otherwise


def replace_file(
    path: Path, content: bytes, *, mode: int = PRIVATE_MODE, durable: bool = True
) -> None:
    """Replace ``path`` atomically.

    :param mode: the file's mode, whatever the umask is.
    :param durable: wait until the file and its name are on disk; without it a crash of the machine
        may leave the old file, or an empty one.
    """
    fresh = path.with_name(f".{path.name}.new")
    try:
        write_file(fresh, content, mode=mode, durable=durable)
        fresh.replace(path)
    except OSError:
        with suppress(OSError):
            fresh.unlink()
        raise
    if durable:
        sync_directory(path.parent)


def write_file(path: Path, content: bytes, *, mode: int, durable: bool = True) -> None:
    """Write a file in place, which a crash may interrupt.

    :param mode: as for :func:`replace_file`.
    :param durable: wait until the content is on disk.
    """
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW
    with open(os.open(path, flags, mode), "wb") as file:
        os.fchmod(file.fileno(), mode)
        file.write(content)
        file.flush()
        if durable:
            os.fsync(file.fileno())


def sync_directory(directory: Path) -> None:
    """Wait until the names in ``directory`` are on disk."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
