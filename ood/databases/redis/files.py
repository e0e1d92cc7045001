"""The files of an app's Redis server.

Redis ignores its snapshot once the append-only file is enabled, and would start empty. But an
append-only file may begin with a snapshot, so a snapshot becomes one by a rename. Redis 7 then
moves it into its own directory.
"""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path
from pwd import struct_passwd
from threading import Event

from ood.common.atomic import FULL_ERRORS, PRIVATE_MODE, sync_directory, write_file
from ood.databases.clients import DatabaseError, open_dump
from ood.databases.redis.core import APPEND_ONLY
from ood.databases.server_process import DATA
from ood.errors import UnavailableError
from ood.system.accounts import find_account
from ood.system.live_copy import FileCopier
from ood.system.usertree import UserTree

CONFIGURATION = "redis.conf"
DATA_FILE = "dump.rdb"
"""The snapshot, which the server writes every few minutes and when it stops."""
AOF_FILE, AOF_DIRECTORY = "appendonly.aof", "appendonlydir"
"""The append-only file of Redis 6, and the directory with its parts since Redis 7."""
TRIAL, STAGED = "trial", "staged.rdb"
"""The directory of a second server that reads a dump, and the dump as it has saved it."""
NEXT = "next.rdb"
"""A dump that replaces the server's data at its next start."""
BEFORE = "before.rdb"
"""The previous data, as an older ood left it if it was killed during a load."""
REPLACED = "replaced-{}"
"""Previous data that no dump has, by the time of the load that replaced it."""
END_MARK_BYTES = 40
"""Hexadecimal digits that redis-cli leaves after a dump, whose own end is never such text."""
BLOCK_BYTES = 1 << 16
"""Size of each read in the search for the end of the data."""


def write_configuration(directory: Path, text: str, user: struct_passwd | None) -> None:
    """Replace a server's configuration with one that only its user can read."""
    fresh = (directory / CONFIGURATION).with_suffix(".new")
    fresh.unlink(missing_ok=True)
    write_file(fresh, text.encode(), mode=PRIVATE_MODE)
    if user is not None:
        os.chown(fresh, user.pw_uid, user.pw_gid)
    fresh.replace(directory / CONFIGURATION)
    sync_directory(directory)


def prepare_start(directory: Path, user: struct_passwd | None) -> None:
    """Put a stopped server's data into its append-only file. After a crash, this resumes."""
    data, dump = directory / DATA, directory / NEXT
    configuration = (directory / CONFIGURATION).read_text("utf-8")
    if APPEND_ONLY not in configuration.splitlines():  # an earlier ood kept only the snapshot
        with suppress(FileExistsError, FileNotFoundError):
            os.link(data / DATA_FILE, dump, follow_symlinks=False)
        sync_directory(directory)
        write_configuration(directory, f"{configuration}\n{APPEND_ONLY}\n", user)
    if os.path.lexists(dump):
        _trim_end_mark(dump)
        with suppress(FileNotFoundError):
            shutil.rmtree(data / AOF_DIRECTORY)
        for name in (AOF_FILE, DATA_FILE):
            (data / name).unlink(missing_ok=True)
        sync_directory(data)
        dump.replace(data / AOF_FILE)
        sync_directory(data)
        sync_directory(directory)
    with UserTree(data, find_account(None, None)) as tree:
        for commands in data.glob(f"{AOF_DIRECTORY}/*.incr.aof"):
            with tree.opened(f"{AOF_DIRECTORY}/{commands.name}") as file:
                if file is not None and os.fstat(file).st_uid == tree.top_status().st_uid:
                    _trim_zeros(file)


def _trim_end_mark(dump: Path) -> None:
    """Remove redis-cli's mark from a dump that an earlier ood has loaded as it was."""
    with open(os.open(dump, os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC), "r+b") as file:
        end = file.seek(max(os.fstat(file.fileno()).st_size - END_MARK_BYTES, 0))
        if re.fullmatch(rb"[0-9a-f]+", file.read()):
            file.truncate(end)
            os.fsync(file.fileno())


def _trim_zeros(file: int) -> None:
    """Remove the zeros that a power failure can leave at the end of a file.

    Redis discards an incomplete last command, but takes these for corruption.
    """
    end = os.fstat(file).st_size
    while end and os.pread(file, 1, end - 1) == b"\0":
        start = max(end - BLOCK_BYTES, 0)
        end = start + len(os.pread(file, end - start, start).rstrip(b"\0"))
        os.truncate(f"/proc/self/fd/{file}", end)


def commit_staged(directory: Path, *, keep_old: bool) -> None:
    """Make the staged dump a stopped server's data; one rename decides which data it has.

    :param keep_old: whether to keep its snapshot and append-only file, which is newer if the server
        has crashed.
    """
    staged, data = directory / STAGED, directory / DATA
    kept = directory / REPLACED.format(staged.stat().st_mtime_ns)
    if keep_old:
        with UserTree(data, find_account(None, None)) as tree:
            for entry in tree.entries():
                if entry.path == DATA_FILE:
                    target = kept.with_suffix(".rdb")
                elif entry.name.startswith(AOF_FILE):
                    target = kept.with_suffix(".aof") / entry.name
                else:
                    continue
                target.parent.mkdir(mode=0o700, exist_ok=True)
                target.unlink(missing_ok=True)
                os.link(entry.name, target, src_dir_fd=entry.directory, follow_symlinks=False)
    staged.replace(directory / NEXT)
    sync_directory(directory)


def last_replaced(directory: Path) -> str:
    """Return the path of the newest data that :func:`commit_staged` has kept; empty if none."""
    return str(max(directory.glob(REPLACED.format("*")), default=""))


def copy_dump(dump: Path, copy: Path, user: struct_passwd | None, interrupt: Event) -> None:
    """Copy a dump durably for the servers' user; blocks on the disk."""
    try:
        with open_dump(dump) as source:
            FileCopier(interrupt, changing=False).copy(source.fileno(), str(copy))
        with copy.open("rb") as written:
            if user is not None:
                os.fchown(written.fileno(), user.pw_uid, user.pw_gid)
            os.fsync(written.fileno())
    except OSError as error:
        if error.errno not in FULL_ERRORS:
            raise
        reason = "there isn't enough disk space to load the dump"
        raise UnavailableError(reason, "free some space, then try again", 0) from None


def copy_snapshot(directory: Path, target: Path) -> None:
    """Copy a server's snapshot; ``target`` is complete if it exists. Blocks on the disk."""
    partial = target.with_suffix(".part")
    partial.unlink(missing_ok=True)
    with (
        UserTree(directory / DATA, find_account(None, None)) as tree,
        tree.opened(DATA_FILE) as file,
    ):
        if file is None:
            raise DatabaseError("Redis has saved no snapshot")
        copy_dump(Path(f"/proc/self/fd/{file}"), partial, None, Event())
    partial.replace(target)
    sync_directory(target.parent)
