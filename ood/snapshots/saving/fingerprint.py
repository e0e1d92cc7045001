"""Tells whether an app's files have changed, without reading them. Runs in a child process.

It relies on the ctime, which the kernel updates with each change, and which no app can set.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Collection, Iterator, Mapping

from ood.common.userfiles import DIRECTORY_FLAGS, is_read_only_release
from ood.snapshots.copying.tree_copier import DEPTH_MAX
from ood.snapshots.saving.in_place import SourceTree
from ood.system.live_copy import seconds_since
from ood.system.readonly import is_read_only_file


def fingerprint_trees(sources: Mapping[str, SourceTree], settled_seconds: float, *_: object) -> str:
    """Return a value that changes with any entry of the trees; empty if that is uncertain.

    :param settled_seconds: the age from which a timestamp is sure to change with the next write.
    """
    checksum = hashlib.sha256()
    try:
        for tree, source in sources.items():
            top = os.fstat(source.directory)
            is_release = is_read_only_release(top)
            for path, status in _walk(source.directory, source.excluded):
                # Each backup hard-links read-only code, which changes its ctime.
                is_code = is_release and is_read_only_file(status, top.st_gid)
                changed = status.st_mtime_ns if is_code else status.st_ctime_ns
                is_recent = not is_code and seconds_since(status.st_ctime) < settled_seconds
                if is_recent or path.count("/") > DEPTH_MAX:
                    return ""
                version = (status.st_dev, status.st_ino, status.st_mode, status.st_size, changed)
                checksum.update(ascii((tree, path, version)).encode())
    except OSError:
        return ""
    return checksum.hexdigest()


def _walk(
    parent: int, excluded: Collection[str], name: str = ".", prefix: str = ""
) -> Iterator[tuple[str, os.stat_result]]:
    directory = os.open(name, DIRECTORY_FLAGS, dir_fd=parent)
    try:
        yield prefix, os.fstat(directory)
        for entry in sorted(os.listdir(directory)):
            if prefix + entry not in excluded:
                status = os.lstat(entry, dir_fd=directory)
                if stat.S_ISDIR(status.st_mode):
                    yield from _walk(directory, excluded, entry, f"{prefix}{entry}/")
                else:
                    yield prefix + entry, status
    finally:
        os.close(directory)
