"""Reads open directories that an app may be changing, and never follows a link.

Every update lists releases several times, so these loops make as few calls as they can.
"""

from __future__ import annotations

import errno
import os
import stat
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from ood.common.userfiles import DIRECTORY_FLAGS, PATH_FLAGS
from ood.model.data.persistent_files import FileVersion

UNREACHABLE = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EINVAL})
"""Errors that mean that a path is missing, behind a link, or of the wrong kind."""


@contextmanager
def _entered(parent: int, name: str) -> Iterator[int | None]:
    """Open a directory; yield None if it is gone, or no longer a directory."""
    handle = None
    try:
        handle = os.open(name, DIRECTORY_FLAGS, dir_fd=parent)
    except OSError as error:
        if error.errno not in UNREACHABLE:
            raise
    try:
        yield handle
    finally:
        if handle is not None:
            os.close(handle)


class RegularFile:
    """Opens a regular file for reading; yields None for anything else, which stays unopened.

    :param expected: the status of the only file that may be opened.
    """

    def __init__(self, directory: int, name: str, expected: os.stat_result | None = None) -> None:
        self._directory, self._name, self._expected = directory, name, expected
        self._file: int | None = None

    def __enter__(self) -> int | None:
        try:
            pinned = os.open(self._name, PATH_FLAGS, dir_fd=self._directory)
        except OSError as error:
            if error.errno not in UNREACHABLE:
                raise
            return None
        try:
            status = os.fstat(pinned)
            if stat.S_ISREG(status.st_mode) and os.path.samestat(status, self._expected or status):
                self._file = os.open(f"/proc/self/fd/{pinned}", os.O_RDONLY | os.O_CLOEXEC)
        finally:
            os.close(pinned)
        return self._file

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            os.close(self._file)


def file_version(directory: int, name: str, status: os.stat_result) -> FileVersion | None:
    """Return the mtime and size that identify a file's content; None unless file or link.

    A link has a negative checksum of its target in place of the size.
    """
    if stat.S_ISREG(status.st_mode):
        return status.st_mtime_ns, status.st_size
    if stat.S_ISLNK(status.st_mode):
        target = os.fsencode(os.readlink(name, dir_fd=directory))
        return status.st_mtime_ns, -1 - zlib.crc32(target)
    return None


class FileListing:
    """A recursive listing of an open directory's files, links and empty directories.

    :param top: the directory's descriptor.
    :param closed: directories to list as if they were empty: names, or paths that end in a slash.
    :param on_executable: called with the path of each file that has an execute bit.
    :ivar files: each entry's modification time and size, by relative path.
    """

    def __init__(
        self, top: int, closed: Collection[str], on_executable: Callable[[str], None]
    ) -> None:
        self._closed, self._on_executable = closed, on_executable
        self.files: dict[str, FileVersion] = {}
        self._add(top, ".", "")

    def _add(self, parent: int, directory: str, prefix: str) -> None:
        with _entered(parent, directory) as handle:
            if handle is None:
                return
            is_closed = directory in self._closed or prefix in self._closed
            names = [] if is_closed else os.listdir(handle)
            if prefix and not names:
                self.files[prefix] = (os.fstat(handle).st_mtime_ns, 0)
            for name in self._add_files(handle, names, prefix):
                self._add(handle, name, f"{prefix}{name}/")

    def _add_files(self, handle: int, names: list[str], prefix: str) -> list[str]:
        """Record the files and links among ``names``; return the subdirectories' names."""
        directories = []
        for name in names:
            try:
                status = os.lstat(name, dir_fd=handle)
                found = file_version(handle, name, status)
            except OSError as error:
                if error.errno not in UNREACHABLE:
                    raise
                continue
            if found is not None:
                self.files[prefix + name] = found
                if status.st_mode & 0o111 and stat.S_ISREG(status.st_mode):
                    self._on_executable(prefix + name)
            elif stat.S_ISDIR(status.st_mode):
                directories.append(name)
        return directories


def scan(
    parent: int, closed: Collection[str], name: str = ".", prefix: str = ""
) -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield every entry below a directory with its relative path, following no links.

    :param parent: a descriptor of the directory that contains ``name``.
    :param closed: directories not to enter: names, or paths that end in a slash.
    :param name: the directory to scan.
    :param prefix: prepended to each path.
    """
    with _entered(parent, name) as handle:
        if handle is None:
            return
        with os.scandir(handle) as entries:
            for entry in entries:
                yield prefix + entry.name, entry
                if entry.is_dir(follow_symlinks=False) and entry.name not in closed:
                    inner = f"{prefix}{entry.name}/"
                    if inner not in closed:
                        yield from scan(handle, closed, entry.name, inner)


def first_link(directory: int, path: str) -> str | None:
    """Return the shortest prefix of ``path`` that is a symbolic link, or None.

    :param directory: a descriptor of the directory to which ``path`` is relative.
    """
    name, _, rest = path.partition("/")
    try:
        if stat.S_ISLNK(os.lstat(name, dir_fd=directory).st_mode):
            return name
    except FileNotFoundError:
        return None
    if not rest:
        return None
    with _entered(directory, name) as handle:
        inner = None if handle is None else first_link(handle, rest)
    return inner and f"{name}/{inner}"
