"""Copies SQLite databases while a site writes to them.

A separate program reads them as the site's user. Each call blocks until that program exits.
"""

from __future__ import annotations

import subprocess
from collections.abc import Mapping

import msgspec

from ood.common.programs import run_program
from ood.common.userfiles import NOBODY, Identity
from ood.data.contents import sqliteprogram
from ood.errors import OodError
from ood.procmon.archives.unpack import separate
from ood.procmon.system.accounts import SystemUser

HEADER = b"SQLite format 3\0"
"""First bytes of every database."""
BESIDE = ("-wal", "-shm", "-journal")
"""Suffixes of a database's sidecar files."""
LOCKED_TRIES_MAX = 100
"""Attempts at a locked database, 10 s in total, before the lock counts as permanent."""
SECONDS_MAX = 3600.0
"""Timeout of a copy: 100 GB on a slow disk."""


class UnreadableDatabaseError(OodError):
    """A database can't be read now."""


class DamagedDatabaseError(OodError):
    """The file isn't a database, though it looks like one."""


def copy(source: str, target: str, user: Identity) -> Mapping[str, int]:
    """Copy a snapshot of a database to a new file; return the number of rows by table.

    :param source: its path, which is only resolved as ``user``.
    :raises OodError: it can't be copied.
    """
    return _run(user, "copy", target, source, str(LOCKED_TRIES_MAX))


def counts(path: str) -> Mapping[str, int]:
    """Return the number of rows by table of a database that isn't in use.

    :raises OodError: it can't be read.
    """
    return _run(Identity(NOBODY, NOBODY, ()), "count", path)


def _run(user: Identity, *arguments: str) -> Mapping[str, int]:
    account = SystemUser("", "/", user.uid, user.gid, frozenset(user.groups), other=user.uid != 0)
    command = separate(sqliteprogram.__name__, account, *arguments)
    try:
        done = run_program(command.argv, timeout=SECONDS_MAX)
    except subprocess.TimeoutExpired:
        raise UnreadableDatabaseError("it takes too long") from None
    if done.returncode == 0:
        return msgspec.json.decode(done.stdout, type=dict[str, int])  # noqa: TID251 - our program's answer
    if done.returncode == sqliteprogram.LOCKED:
        raise UnreadableDatabaseError("its program has locked it")
    if done.returncode == sqliteprogram.DAMAGED:
        raise DamagedDatabaseError(done.stdout.strip())
    raise UnreadableDatabaseError((done.stdout + done.stderr).strip().rpartition("\n")[2])
