"""Copies the content of files as cheaply as the file system allows."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
from collections.abc import Callable
from pathlib import Path

PIECE_BYTES_MAX = 16 << 20
"""Bytes to copy and flush at a time. An app's own fsync waits for what is being flushed."""
COMPARED_BYTES = 1 << 16
"""Size of the chunks in which files are compared: malloc would map each larger one anew."""
SMALL_BYTES_MAX = 1 << 16
"""Size up to which looking for holes costs more than it saves."""
SINGLE_SYNCS_MAX = 100
"""Files to sync one by one, at a few milliseconds each; for more, syncing the disk is faster."""
REFLINK = 0x40049409
"""The ioctl FICLONE, which shares a file's blocks until one of the files is changed."""

_libc = ctypes.CDLL(None, use_errno=True)


def copy_content(source: int, copy: int, size: int) -> None:
    """Copy the open file ``source`` into the empty file ``copy``, as a reflink if possible."""
    if not reflink(source, copy):
        copy_bytes(source, copy, size)


def reflink(source: int, copy: int) -> bool:
    """Let an empty file share the blocks of another; return whether the file system can."""
    try:
        fcntl.ioctl(copy, REFLINK, source)
    except OSError:
        return False
    return True


def copy_bytes(
    source: int, copy: int, size: int, reached: Callable[[int], None] = lambda _: None
) -> None:
    """Copy ``size`` bytes from ``source`` to the empty file ``copy``, keeping sparse holes.

    :param reached: called with the offset of each piece; may raise to interrupt the copy.
    """
    if size <= SMALL_BYTES_MAX:
        reached(0)
        content = os.pread(source, size, 0)
        if os.pwrite(copy, content, 0) == size:
            return
        size = min(size, os.fstat(source).st_size)
    os.ftruncate(copy, size)
    offset = 0
    while offset < size:
        try:
            offset = os.lseek(source, offset, os.SEEK_DATA)
            end = min(os.lseek(source, offset, os.SEEK_HOLE), size)
        except OSError as error:
            if error.errno == errno.ENXIO:  # the rest is a hole, or was truncated
                return
            raise
        os.lseek(copy, offset, os.SEEK_SET)
        while offset < end:
            reached(offset)
            done = os.sendfile(copy, source, offset, min(end - offset, PIECE_BYTES_MAX))
            if done == 0:
                os.ftruncate(copy, offset)
                return
            if done == PIECE_BYTES_MAX:
                os.fdatasync(copy)
            offset += done


def have_same_content(first: int, second: int) -> bool:
    """Whether two open files contain the same bytes."""
    offset = 0
    while (piece := os.pread(first, COMPARED_BYTES, offset)) == os.pread(
        second, COMPARED_BYTES, offset
    ):
        if not piece:
            return True
        offset += len(piece)
    return False


def link_open_file(file: int, target: str) -> None:
    """Hard-link an open file, whose name may refer to another one by now."""
    # Python follows a link only if it is given a directory, which an absolute path then overrides.
    os.link(f"/proc/self/fd/{file}", target, src_dir_fd=file, follow_symlinks=True)


def sync_disk(directory: int) -> None:
    """Wait until all data of a directory's file system is on disk."""
    if _libc.syncfs(directory) != 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))


class SyncBatch:
    """Collects the paths written below ``top``, to sync them to disk together.

    A few paths are synced one by one, which avoids waiting for other programs' writes. With many,
    the whole file system is synced.

    :param top: a directory in which only ood can write.
    """

    def __init__(self, top: Path) -> None:
        self._top = top
        self._paths: list[str | Path] = []

    def add(self, path: str | Path) -> None:
        if len(self._paths) <= SINGLE_SYNCS_MAX:
            self._paths.append(path)

    def sync(self) -> None:
        """Wait until all collected files and directories are on disk."""
        if len(self._paths) <= SINGLE_SYNCS_MAX and all(map(_is_syncable, self._paths)):
            for path in (*self._paths, self._top):
                _sync(path, os.fsync)
        else:
            _sync(self._top, sync_disk)


def _is_syncable(path: str | Path) -> bool:
    is_plain = not os.path.islink(path) and (os.path.isfile(path) or os.path.isdir(path))
    return is_plain and os.access(path, os.R_OK)


def _sync(path: str | Path, how: Callable[[int], None]) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        how(descriptor)
    finally:
        os.close(descriptor)
