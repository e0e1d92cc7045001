"""Copies SQLite databases while an app writes to them.

A separate program reads them as the app's user. Each call blocks until that program exits.
"""

from __future__ import annotations

import errno
import hashlib
import os
from collections.abc import Mapping

from ood.common.userfiles import NOBODY, UserIdentity
from ood.errors import OodError
from ood.snapshots.copying.sqlite_program import DAMAGED, FULL, PROGRAM, SqliteRequest
from ood.system.accounts import SystemUser
from ood.system.programs.calling import call_blocking
from ood.system.programs.protocol import HelperProgramError

SIDECAR_SUFFIXES = ("-wal", "-shm", "-journal")
"""Suffixes of a database's sidecar files."""
LOCKED_TRIES_MAX = 100
"""Attempts at a locked database, 10 s in total, before the lock counts as permanent."""
SECONDS_MAX = 3600.0
"""Timeout of a copy: 100 GB on a slow disk."""
READ_BYTES = 1 << 20


class UnreadableDatabaseError(OodError):
    """An SQLite database can't be read now, for example because it is locked."""


class DamagedDatabaseError(OodError):
    """A file looks like an SQLite database, but is corrupt."""

    code = "damaged"


def copy_database(source: str, target: str, user: UserIdentity) -> None:
    """Write a consistent copy of a live SQLite database to a new file.

    :param source: its path, which is only resolved as ``user``.
    :raises OodError: it can't be copied.
    :raises OSError: the disk is full.
    """
    _run(user, SqliteRequest(os.fsencode(target), os.fsencode(source), LOCKED_TRIES_MAX))


def check_and_count_rows(path: str) -> Mapping[str, int]:
    """Check the integrity of a database that isn't in use; return the number of rows by table.

    :raises OodError: it is damaged, or can't be read.
    """
    return _run(UserIdentity(NOBODY, NOBODY, ()), SqliteRequest(os.fsencode(path)))


def digest(path: str) -> str:
    """Return the SHA-256 checksum of a file, in hex."""
    checksum = hashlib.sha256()
    with open(path, "rb") as file:
        while piece := file.read(READ_BYTES):
            checksum.update(piece)
    return checksum.hexdigest()


def _run(user: UserIdentity, request: SqliteRequest) -> dict[str, int]:
    account = SystemUser("", "/", user.uid, user.gid, frozenset(user.groups), other=user.uid != 0)
    try:
        return call_blocking(PROGRAM, request, account, seconds=SECONDS_MAX)
    except HelperProgramError as error:
        if error.code == FULL:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)) from None
        if error.code == DAMAGED:
            raise DamagedDatabaseError(error.message) from None
        raise UnreadableDatabaseError(error.message) from None
