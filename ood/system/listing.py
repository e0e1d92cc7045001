"""Reads open directories that an app may be changing, and never follows a link.

A release may have 100,000 files, so these loops make as few calls as they can.
"""

from __future__ import annotations

import errno
import os
import stat
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice
from time import time_ns

from ood.common.userfiles import DIRECTORY_FLAGS, PATH_FLAGS
from ood.model.data.persistent_files import FileVersion

UNREACHABLE = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EINVAL})
"""Errors that mean that a path is missing, behind a link, or of the wrong kind."""
TICK_NS = 50_000_000
"""Age from which a directory's next change gets another ctime: five of Linux's longest ticks."""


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


@dataclass
class _Files:
    """Versions of files and links by path, and those of the files that have an execute bit."""

    versions: dict[str, FileVersion] = field(default_factory=dict)
    executables: list[str] = field(default_factory=list)


@dataclass
class _Directory:
    """The names in a directory, as of its ``status``.

    :ivar others: the entries that aren't directories.
    :ivar read_only: what only root can change of those; None until they have been examined.
    :ivar writable: the names of the rest.
    """

    status: os.stat_result
    directories: list[str] = field(default_factory=list)
    others: list[str] = field(default_factory=list)
    read_only: _Files | None = None
    writable: list[str] = field(default_factory=list)


class DirectoryCache:
    """Lists directory trees, and reads again only what may have changed since.

    A directory's names hold while its ctime does, which no app can set. Its files are examined each
    time, unless both they and the directory are root's and read-only, as a release's packages are.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[int, int, str], _Directory] = {}

    def recheck_read_only_files(self) -> None:
        """Have the next listing examine all files, since root may have edited one in place."""
        for directory in self._known.values():
            directory.read_only = None

    def has_more_than(self, count: int, top: int, closed: Collection[str]) -> bool:
        """Whether a tree has more than ``count`` entries. The names read serve later listings."""
        for _, _, directory in self._walk(top, ".", "", closed, count + 1):
            count -= len(directory.directories) + len(directory.others)
            if count < 0:
                return True
        return False

    def files(
        self, top: int, closed: Collection[str], on_executable: Callable[[str], None], uid: int
    ) -> dict[str, FileVersion]:
        """Return the version of each file, link and empty directory of a tree, by relative path.

        :param top: the tree's descriptor.
        :param closed: directories to list as if they were empty: names, or paths with a slash.
        :param on_executable: called with the path of each file that has an execute bit.
        :param uid: the app's user; if that is root, nothing is read-only.
        """
        found = _Files()
        for handle, prefix, directory in self._walk(top, ".", "", closed, None):
            if prefix and not (directory.directories or directory.others):
                found.versions[prefix] = (directory.status.st_mtime_ns, 0)
            elif uid == 0 or not _is_roots_alone(directory.status):
                _examine(handle, prefix, directory.others, found, found)
            else:
                _add_read_only_directory(handle, prefix, directory, found)
        for path in found.executables:
            on_executable(path)
        return found.versions

    def _walk(
        self, parent: int, name: str, prefix: str, closed: Collection[str], limit: int | None
    ) -> Iterator[tuple[int, str, _Directory]]:
        """Yield descriptor, path and names of each directory, before those inside it."""
        with _entered(parent, name) as handle:
            if handle is None:
                return
            is_closed = name in closed or prefix in closed
            directory = (
                _Directory(os.fstat(handle)) if is_closed else self._read(handle, prefix, limit)
            )
            yield handle, prefix, directory
            for inner in directory.directories:
                yield from self._walk(handle, inner, f"{prefix}{inner}/", closed, limit)

    def _read(self, handle: int, prefix: str, limit: int | None) -> _Directory:
        """Return the names in a directory, but no more than ``limit`` new ones."""
        now_ns, status = time_ns(), os.fstat(handle)
        key = status.st_dev, status.st_ino, prefix
        known = self._known.get(key)
        if known is not None and known.status.st_ctime_ns == status.st_ctime_ns:
            return known
        directory = _Directory(status)
        with os.scandir(handle) as entries:
            for entry in islice(entries, limit):
                is_directory = entry.is_dir(follow_symlinks=False)
                (directory.directories if is_directory else directory.others).append(entry.name)
        is_whole = len(directory.directories) + len(directory.others) != limit
        if is_whole and _will_show_change(status.st_ctime_ns, now_ns):
            self._known[key] = directory
        return directory


def _will_show_change(ctime_ns: int, now_ns: int) -> bool:
    """Whether a change from now on gets another ctime. Some file systems count whole seconds."""
    return ctime_ns + TICK_NS < now_ns and ctime_ns % 10**9 != 0


def _is_roots_alone(status: os.stat_result) -> bool:
    """Whether only root can change a file or directory; the group's bits include its ACL."""
    return status.st_uid == 0 and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _add_read_only_directory(handle: int, prefix: str, directory: _Directory, to: _Files) -> None:
    if directory.read_only is None:
        read_only = _Files()
        _examine(handle, prefix, directory.others, read_only, to)
        directory.writable = [n for n in directory.others if prefix + n not in read_only.versions]
        directory.read_only = read_only
    else:
        _examine(handle, prefix, directory.writable, to, to)
    to.versions |= directory.read_only.versions
    to.executables += directory.read_only.executables


def _examine(
    handle: int, prefix: str, names: list[str], read_only: _Files, writable: _Files
) -> None:
    """Add each of a directory's files and links to ``read_only`` or ``writable``."""
    for name in names:
        try:
            status = os.lstat(name, dir_fd=handle)
            version = file_version(handle, name, status)
        except OSError as error:
            if error.errno not in UNREACHABLE:
                raise
            continue
        if version is not None:
            files = read_only if _is_roots_alone(status) else writable
            files.versions[prefix + name] = version
            if status.st_mode & 0o111 and stat.S_ISREG(status.st_mode):
                files.executables.append(prefix + name)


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
