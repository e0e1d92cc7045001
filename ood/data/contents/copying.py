"""Copies directories while a site writes to them.

A copy has the owners, modes and times of the original, and only ood's user can access it. Whatever
links a site creates, root copies only files that the site itself could read.
"""

from __future__ import annotations

import os
import stat
import subprocess
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from threading import Event
from typing import NamedTuple
from urllib.parse import quote_from_bytes

import msgspec
import psutil

from ood.common import userfiles
from ood.common.atomic import FULL_ERRORS
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.common.userfiles import Identity
from ood.data.contents import sqlite
from ood.data.contents.cloning import FileCopier, is_recent
from ood.data.contents.interruption import check_interrupted
from ood.data.contents.sqlite import DamagedDatabaseError, UnreadableDatabaseError
from ood.errors import OodError, UnavailableError

DEPTH_MAX = 200
"""Maximum directory depth: each level holds descriptors; node_modules has about 30 levels."""
PROBLEMS_SHOWN_MAX = 10
"""Files to name in an error: enough to see what they have in common."""


Owner = tuple[int, int]
"""IDs of a user and a group."""


PACKAGES = "/node_modules/"
"""Directory in which only package managers write; their links aren't reported."""
_RESUME = 'read -r _; kill -CONT "$@"'
"""Shell script that resumes the processes: ``read`` returns when ood exits, even on SIGKILL."""


class UnreadableError(OodError):
    """Some of a site's files can't be copied."""

    code = "unreadable"
    http_status = 409


class NoRoomError(UnavailableError):
    """The disk is too full for a copy."""


@dataclass(frozen=True)
class Reader:
    """The identity that determines which files may be copied.

    :ivar user: the site's user.
    :ivar owners: users all of whose files belong to the site.
    :ivar roots: directories to copy.
    :ivar workers: the site's processes, which are paused to copy files that must be consistent.
    """

    user: Identity
    owners: frozenset[int]
    roots: tuple[str, ...] = ()
    workers: tuple[int, ...] = ()


class Copied(msgspec.Struct):
    """Content of a copy. Paths are quoted as in URLs, because names may be any bytes.

    :ivar size: in bytes.
    :ivar databases: number of rows by table of SQLite databases, by path.
    :ivar versions: inode and ctime of each original file, by path. The mtime isn't sufficient,
        because npm gives all unpacked files the same one.
    :ivar users: ids of all owners; ``groups`` are those of their groups.
    :ivar outside: targets of links to other files of the site, which aren't copied.
    """

    files: int = 0
    size: int = 0
    databases: dict[str, dict[str, int]] = {}
    versions: dict[str, tuple[int, int]] = {}
    users: set[int] = set()
    groups: set[int] = set()
    outside: set[str] = set()


class EarlierCopy(NamedTuple):
    directory: str
    copied: Copied


@dataclass(frozen=True)
class _Entry:
    """An entry of a directory, with its status when it was found.

    :ivar fd: an O_PATH descriptor for the entry.
    :ivar directory: the open directory.
    :ivar path: path relative to the top of the copy.
    :ivar present: all names in the directory.
    """

    fd: int
    status: os.stat_result
    directory: int
    name: str
    path: str
    present: frozenset[str]


class TreeCopy:
    """Copies a directory; blocks on the disk.

    :param reader: None if only ood's user can have changed the files, and nobody writes to them.
    :param earlier: a previous copy of the same directory, whose unchanged files are reused.
    :param interrupt: set to interrupt copying.
    :param owner: returns the new owner and group of a file.
    :param spent: whether the original files may be moved into the copy, because they aren't needed
        afterwards.
    :param left_out: names to skip: at the top, or with ``everywhere`` in any directory.
    :raises OodError: the copy is incomplete.
    """

    def __init__(
        self,
        reader: Reader | None,
        *,
        earlier: EarlierCopy | None = None,
        interrupt: Event | None = None,
        owner: Callable[[int, int], Owner] = lambda uid, gid: (uid, gid),
        spent: bool = False,
        left_out: Collection[str] = (),
        everywhere: bool = False,
    ) -> None:
        self.copied = Copied()
        self._reader = reader
        self._earlier = earlier
        self._owner = owner
        self._spent = spent and reader is None  # a site could swap a file before it is linked
        self._left_out = left_out
        self._everywhere = everywhere
        self._root = os.geteuid() == 0
        self._problems: list[str] = []
        self._links: dict[tuple[int, int], str] = {}
        self._interrupt = interrupt or Event()
        self._files = FileCopier(self._interrupt, changing=reader is not None)

    def copy(self, source: int, target: str, shown: str) -> None:
        """Copy an open directory to the empty directory ``target``.

        :param shown: the path of the source, for errors.
        """
        try:
            self._directory(source, target, "")
        except OSError as error:
            if error.errno in FULL_ERRORS:
                reason = f"there isn't enough disk space for a copy of {shown}"
                raise NoRoomError(reason, "free some space, then try again", 0) from None
            raise UnreadableError(f"{shown} can't be copied: {error}") from None
        if self._problems:
            more = len(self._problems) - PROBLEMS_SHOWN_MAX
            named = "; ".join(self._problems[:PROBLEMS_SHOWN_MAX])
            named += f"; and {more} more" if more > 0 else ""
            raise UnreadableError(
                f"in {shown} {named}", "remove them, or give them to the site's user"
            )

    def _directory(self, source: int, target: str, path: str) -> None:
        """Copy the content of a directory, then its owner, mode and times."""
        if path.count("/") > DEPTH_MAX:
            self._problem(path, "directories are nested too deeply")
            return
        self._copy_entries(source, target, path, os.listdir(source))
        if self._reader is not None and is_multifile_database(os.listdir(target)):
            with paused(self._reader.workers):
                self._refresh(source, target, path)
        self._copy_metadata(target, os.fstat(source))

    def _copy_entries(self, source: int, target: str, path: str, names: Collection[str]) -> None:
        present, done = (
            frozenset(names),
            set(self._left_out if self._everywhere or not path else ()),
        )
        for name in sorted(names):
            if name in done:
                continue
            check_interrupted(self._interrupt)
            inner = f"{path}/{name}" if path else name
            with suppress(FileNotFoundError):  # removed meanwhile
                fd = os.open(name, userfiles.PATH_FLAGS, dir_fd=source)
                try:
                    entry = _Entry(fd, os.fstat(fd), source, name, inner, present)
                    done.update(self._entry(entry, f"{target}/{name}"))
                finally:
                    os.close(fd)

    def _refresh(self, source: int, target: str, path: str) -> None:
        """Recopy a directory's files that have changed since, while the site is paused."""
        retries, self._files.retries = self._files.retries, 0
        for name in os.listdir(target):
            key = quoted(f"{path}/{name}" if path else name)
            copy = os.lstat(f"{target}/{name}")
            if not stat.S_ISREG(copy.st_mode) or key in self.copied.databases:
                continue
            version = None
            with suppress(FileNotFoundError):
                status = os.stat(name, dir_fd=source, follow_symlinks=False)
                version = status.st_ino, status.st_ctime_ns
            if version is None or self.copied.versions.get(key) != version:
                os.unlink(f"{target}/{name}")
                self.copied.files -= 1
                self.copied.size -= copy.st_size
        new = {*os.listdir(source)} - {*os.listdir(target)}
        names = [name for name in new if not name.endswith(sqlite.BESIDE)]
        self._copy_entries(source, target, path, names)
        self._files.retries = retries

    def _entry(self, entry: _Entry, target: str) -> Collection[str]:
        """Copy an entry of any type; return the names of other entries that this covers."""
        kind = stat.S_IFMT(entry.status.st_mode)
        if kind == stat.S_IFREG:
            return self._file(entry, target)
        if kind == stat.S_IFDIR:
            with self._opened(entry, userfiles.DIRECTORY_FLAGS & ~os.O_NOFOLLOW) as source:
                if source is not None:
                    os.mkdir(target, 0o700)
                    self._directory(source, target, entry.path)
        elif kind == stat.S_IFLNK:
            link_target = os.readlink("", dir_fd=entry.fd)
            self._record_link(entry, link_target)
            os.symlink(link_target, target)
            self._copy_metadata(target, entry.status)
        elif kind == stat.S_IFIFO:
            os.mkfifo(target, 0o600)
            self._copy_metadata(target, entry.status)
        elif kind != stat.S_IFSOCK:  # programs create their sockets themselves
            self._problem(entry.path, "a device")
        return ()

    def _file(self, entry: _Entry, target: str) -> Collection[str]:
        status = entry.status
        first = self._links.get((status.st_dev, status.st_ino))
        if first is not None:
            os.link(first, target)
            return ()
        self.copied.files += 1
        self.copied.size += status.st_size
        if self._spent and self._move(entry, target):
            return ()
        beside = [entry.name + end for end in sqlite.BESIDE]
        if entry.present.isdisjoint(beside) and self._reuse(entry, target):
            return ()
        if self._copy_plain(entry, target):
            return ()
        try:
            self._database(entry, target)
        except DamagedDatabaseError:  # as after an incomplete upload
            os.unlink(target)
            self._copy_plain(entry, target, anyway=True)
            return ()
        except UnreadableDatabaseError as error:
            self._problem(entry.path, f"a database that can't be copied: {error.message}")
        return beside

    def _copy_plain(self, entry: _Entry, target: str, *, anyway: bool = False) -> bool:
        """Copy a file; return False if it is a database that the site may be writing to.

        :param anyway: whether to copy such a database, too.
        """
        with self._opened(entry, os.O_RDONLY | os.O_CLOEXEC) as source:
            if source is None:
                return True
            live = self._reader is not None and not anyway
            if live and os.pread(source, len(sqlite.HEADER), 0) == sqlite.HEADER:
                return False
            status = self._files.copy(source, target)
        self._copy_metadata(target, status)
        if status.st_nlink > 1:
            self._links[status.st_dev, status.st_ino] = target
        return True

    def _move(self, entry: _Entry, target: str) -> bool:
        """Move the original into the copy; return whether that was possible."""
        with suppress(OSError):  # it is on another disk
            os.link(entry.name, target, src_dir_fd=entry.directory, follow_symlinks=False)
            self._copy_metadata(target, entry.status)
            self._links[entry.status.st_dev, entry.status.st_ino] = target
            return True
        return False

    def _reuse(self, entry: _Entry, target: str) -> bool:
        """Hard-link an unchanged file from the earlier copy; return whether that was possible."""
        key, status = quoted(entry.path), entry.status
        if not is_recent(status.st_ctime):  # otherwise a later change might have the same ctime
            self.copied.versions[key] = status.st_ino, status.st_ctime_ns
        version = self.copied.versions.get(key)
        if version is None or self._earlier is None:
            return False
        if self._earlier.copied.versions.get(key) != version:
            return False
        with suppress(OSError):  # too many links
            os.link(f"{self._earlier.directory}/{entry.path}", target, follow_symlinks=False)
            known = self._earlier.copied.databases.get(key)
            if known is not None:
                self.copied.databases[key] = known
            self._record_owner(status)
            return True
        return False

    def _database(self, entry: _Entry, target: str) -> None:
        assert self._reader is not None, "only live files are copied as databases"
        uid = entry.status.st_uid
        trusted = self._root and uid != 0 and uid in self._reader.owners
        user = userfiles.identity_of(uid) if trusted else self._reader.user
        source = os.path.join(os.readlink(f"/proc/self/fd/{entry.directory}"), entry.name)
        self._files.check_space(os.path.dirname(target), entry.status.st_size)
        rows = sqlite.copy(source, target, user)
        self.copied.databases[quoted(entry.path)] = dict(rows)
        self._copy_metadata(target, entry.status)

    def _is_readable(self, entry: _Entry) -> bool:
        """Whether a file belongs to the site, which could therefore make it readable."""
        owners = None if self._reader is None else self._reader.owners
        return owners is None or not self._root or entry.status.st_uid in owners

    @contextmanager
    def _opened(self, entry: _Entry, flags: int) -> Iterator[int | None]:
        """Open an entry; yield None if the site can't read it."""
        path, reader = f"/proc/self/fd/{entry.fd}", self._reader
        readable = reader is None or self._is_readable(entry)
        try:
            with nullcontext() if reader is None or readable else userfiles.acting_as(reader.user):
                opened = os.open(path, flags)
        except PermissionError:
            self._problem(entry.path, "not readable")
            yield None
            return
        try:
            yield opened
        finally:
            os.close(opened)

    def _copy_metadata(self, target: str, status: os.stat_result) -> None:
        """Give ``target`` the owner, mode and times of the original."""
        self._record_owner(status)
        if self._root:
            uid, gid = self._owner(status.st_uid, status.st_gid)
            os.chown(target, uid, gid, follow_symlinks=False)
        if not stat.S_ISLNK(status.st_mode):
            os.chmod(target, _mode(status.st_mode, root=self._root))
        times = (status.st_atime_ns, status.st_mtime_ns)
        os.utime(target, ns=times, follow_symlinks=False)

    def _record_link(self, entry: _Entry, link_target: str) -> None:
        """Record a link to the site's files elsewhere, as on a larger disk."""
        if self._reader is None or PACKAGES in f"/{entry.path}/":
            return
        directory = os.readlink(f"/proc/self/fd/{entry.directory}")
        path = os.path.normpath(os.path.join(directory, link_target))
        if any(path == root or path.startswith(f"{root}/") for root in self._reader.roots):
            return
        with suppress(OSError):  # its target is missing, or the site can't access it
            if userfiles.status(path).st_uid in self._reader.owners - {0}:
                self.copied.outside.add(_printable(path))

    def _record_owner(self, status: os.stat_result) -> None:
        self.copied.users.add(status.st_uid)
        self.copied.groups.add(status.st_gid)

    def _problem(self, path: str, what: str) -> None:
        self._problems.append(f"{_printable(path)} is {what}")


def _printable(path: str) -> str:
    """Escape the bytes of a path that aren't UTF-8."""
    return path.encode(errors="surrogateescape").decode(errors="backslashreplace")


def quoted(path: str) -> str:
    """Quote a path, which may contain arbitrary bytes, for JSON."""
    return quote_from_bytes(os.fsencode(path))


def _mode(mode: int, *, root: bool) -> int:
    """Return a copy's mode, without the setuid bit.

    Only root can change the content of a directory that its owner has made read-only.
    """
    if stat.S_ISDIR(mode):
        return mode & 0o3777 if root else mode & 0o3777 | 0o700
    return mode & 0o777


def is_multifile_database(names: Collection[str]) -> bool:
    """Whether a directory contains a database whose files must be copied at the same moment.

    :param names: names in the directory; detects LevelDB, RocksDB and LMDB.
    """
    logged = "CURRENT" in names and any(name.startswith("MANIFEST-") for name in names)
    return logged or "data.mdb" in names


@contextmanager
def paused(workers: Sequence[int]) -> Iterator[None]:
    """Suspend processes and their descendants during the block.

    They are resumed even if ood is killed meanwhile.
    """
    processes: list[psutil.Process] = []
    for pid in workers:
        with suppress(psutil.NoSuchProcess):
            worker = psutil.Process(pid)
            processes += (worker, *worker.children(recursive=True))
    command = ("/bin/sh", "-c", _RESUME, "sh", *(str(one.pid) for one in processes))
    with subprocess.Popen(  # noqa: S603 - numbers
        command, stdin=subprocess.PIPE, cwd="/", env=SYSTEM_ENVIRONMENT, start_new_session=True
    ) as watcher:
        try:
            for one in processes:
                with suppress(psutil.NoSuchProcess):
                    one.suspend()
            yield
        finally:
            watcher.communicate(b"\n")
