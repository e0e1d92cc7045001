"""Copies SQLite databases while a site writes to them.

A separate program reads them as the site's user. Each call blocks until that program exits.
"""

from __future__ import annotations

import errno
import hashlib
import os
import subprocess
from collections.abc import Mapping

import msgspec

from ood.common.programs import run_program
from ood.common.userfiles import NOBODY, Identity
from ood.data.contents import sqliteprogram
from ood.errors import OodError
from ood.system.accounts import SystemUser
from ood.system.subprograms import separate

BESIDE = ("-wal", "-shm", "-journal")
"""Suffixes of a database's sidecar files."""
LOCKED_TRIES_MAX = 100
"""Attempts at a locked database, 10 s in total, before the lock counts as permanent."""
SECONDS_MAX = 3600.0
"""Timeout of a copy: 100 GB on a slow disk."""
READ_BYTES = 1 << 20


class UnreadableDatabaseError(OodError):
    """A database can't be read now."""


class DamagedDatabaseError(OodError):
    """The file isn't a sound database, though it looks like one."""

    code = "damaged"


def copy(source: str, target: str, user: Identity) -> None:
    """Copy a snapshot of a database to a new file.

    :param source: its path, which is only resolved as ``user``.
    :raises OodError: it can't be copied.
    :raises OSError: the disk is full.
    """
    _run(user, "copy", target, source, str(LOCKED_TRIES_MAX))


def counts(path: str) -> Mapping[str, int]:
    """Check the integrity of a database that isn't in use; return the number of rows by table.

    :raises OodError: it is damaged, or can't be read.
    """
    return _rows(_run(Identity(NOBODY, NOBODY, ()), "check", path))


def _rows(answer: str) -> dict[str, int]:
    return msgspec.json.decode(answer, type=dict[str, int])  # noqa: TID251 - our program's answer


def digest(path: str) -> str:
    """Return a checksum of a copy."""
    checksum = hashlib.sha256()
    with open(path, "rb") as file:
        while piece := file.read(READ_BYTES):
            checksum.update(piece)
    return checksum.hexdigest()


def _run(user: Identity, *arguments: str) -> str:
    account = SystemUser("", "/", user.uid, user.gid, frozenset(user.groups), other=user.uid != 0)
    command = separate(sqliteprogram.__name__, account, *arguments)
    try:
        done = run_program(command.argv, timeout=SECONDS_MAX)
    except subprocess.TimeoutExpired:
        raise UnreadableDatabaseError("reading it timed out") from None
    if done.returncode == 0:
        return done.stdout
    if done.returncode == sqliteprogram.FULL:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    if done.returncode == sqliteprogram.LOCKED:
        raise UnreadableDatabaseError("another process has locked it")
    if done.returncode == sqliteprogram.DAMAGED:
        raise DamagedDatabaseError(done.stdout.strip())
    raise UnreadableDatabaseError((done.stdout + done.stderr).strip().rpartition("\n")[2])
