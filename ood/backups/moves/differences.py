"""Transfers only the differences between two snapshots of an app.

On each machine, the snapshots share their unchanged files.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from ood.model.data.moves import CHANGED, UNCHANGED


def write_transfer_lists(first: Path, last: Path, directory: Path) -> None:
    """Write the lists of changed and unchanged paths between two snapshots of an app.

    A file is unchanged if both snapshots have a hard link to it. Blocks on the disk.

    :param directory: directory for the lists.
    """
    lists: dict[bool, list[bytes]] = {True: [], False: []}
    for path, same in _compared(os.fsencode(first), os.fsencode(last)):
        lists[same].append(path + b"\0")
    (directory / CHANGED).write_bytes(b"".join(lists[False]))
    (directory / UNCHANGED).write_bytes(b"".join(lists[True]))


def _compared(first: bytes, last: bytes) -> Iterator[tuple[bytes, bool]]:
    """Yield all paths below ``last``, and whether each is an unchanged file of ``first``."""
    for parent, directories, names in os.walk(last):
        inner = parent[len(last) + 1 :]
        if inner:
            yield inner, False
        links = [one for one in directories if os.path.islink(os.path.join(parent, one))]
        for name in (*links, *names):
            path = os.path.join(inner, name)
            status = os.lstat(os.path.join(last, path))
            same = stat.S_ISREG(status.st_mode)
            yield path, same and _inode(os.path.join(first, path)) == status.st_ino


def _inode(path: bytes) -> int | None:
    try:
        return os.lstat(path).st_ino
    except (FileNotFoundError, NotADirectoryError):
        return None


def link_unchanged_files(first: Path, last: Path) -> None:
    """Complete a moved app's last snapshot with hard links to the first one's files.

    Only the files listed as unchanged are linked. Blocks on the disk.
    """
    listed = last / UNCHANGED
    paths = listed.read_bytes().split(b"\0")[:-1]
    listed.unlink()
    for directory, group in groupby(paths, os.path.dirname):
        parent = os.path.join(os.fsencode(last), directory)
        before = os.stat(parent)
        for path in group:
            source = os.path.join(os.fsencode(first), path)
            os.link(source, os.path.join(os.fsencode(last), path), follow_symlinks=False)
        os.utime(parent, ns=(before.st_atime_ns, before.st_mtime_ns))
