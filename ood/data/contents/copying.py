"""Copies directories while a site writes to them.

A copy has the owners, modes and times of the original, and only ood's user can access it. Whatever
links a site creates, root copies only files that the site itself could read. The sealed files of a
release never change, so they are hard-linked instead.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from threading import Event
from typing import NamedTuple
from urllib.parse import quote_from_bytes, unquote_to_bytes

import msgspec

from ood.common import userfiles
from ood.common.atomic import FULL_ERRORS
from ood.common.userfiles import Identity
from ood.data.appdata.release import ASIDE
from ood.data.contents import sqlite
from ood.data.contents.cloning import CHANGING_SECONDS, FileCopier, is_recent
from ood.data.contents.interruption import check_interrupted
from ood.data.contents.links import outside_target
from ood.data.contents.pausing import paused
from ood.data.contents.sqlite import DamagedDatabaseError, UnreadableDatabaseError
from ood.errors import OodError, UnavailableError
from ood.system.cloning import have_same_content, link_open
from ood.system.sealing import is_sealed_file

DEPTH_MAX = 200
"""Maximum directory depth: each level holds descriptors; node_modules has about 30 levels."""
PROBLEMS_SHOWN_MAX = 10
"""Files to name in an error: enough to see what they have in common."""


Owner = tuple[int, int]
"""IDs of a user and a group."""


LISTINGS_MAX = 4
"""Times to list a directory in which entries are renamed or removed while it is copied."""
_READING = os.O_RDONLY | os.O_CLOEXEC


class UnreadableError(OodError):
    """Some of a site's files can't be copied."""

    code = "unreadable"
    http_status = 409


class SkippedError(UnreadableError):
    """The copy is complete, except for the files that the message names."""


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
    :ivar databases: snapshots of SQLite databases, by path. Copies that predate ``digests`` have
        the number of rows by table.
    :ivar digests: checksums of all SQLite databases, by path.
    :ivar versions: inode and ctime of each original file, by path. The mtime isn't sufficient,
        because npm gives all unpacked files the same one.
    :ivar users: ids of all owners; ``groups`` are those of their groups.
    :ivar outside: targets of links that lead out of the copied directories.
    """

    files: int = 0
    size: int = 0
    databases: dict[str, dict[str, int]] = {}
    digests: dict[str, str] = {}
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
        self._links: dict[tuple[int, ...], str] = {}
        self._is_paused = False
        self._sealed_for: int | None = None
        self._interrupt = interrupt or Event()
        self._files = FileCopier(self._interrupt, changing=reader is not None)

    def copy(self, source: int, target: str, shown: str) -> None:
        """Copy an open directory to the empty directory ``target``.

        :param shown: the path of the source, for errors.
        """
        top = os.fstat(source)
        is_kept = self._root and self._owner(0, top.st_gid) == (0, top.st_gid)
        self._sealed_for = top.st_gid if is_kept and userfiles.is_sealed(top) else None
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
            raise SkippedError(
                f"in {shown} {named}", "remove them, or give them to the site's user"
            )

    def _directory(self, source: int, target: str, path: str) -> None:
        """Copy the content of a directory, then its owner, mode and times."""
        if path.count("/") > DEPTH_MAX:
            self._problem(path, "directories are nested too deeply")
            return
        done = set(self._left_out if self._everywhere or not path else ())
        for _ in range(LISTINGS_MAX):
            if self._copy_entries(source, target, path, done):
                break
        if self._reader is not None and is_multifile_database(os.listdir(target)):
            with self._site_paused():
                self._refresh(source, target, path, done)
        self._copy_metadata(target, os.fstat(source))

    def _copy_entries(self, source: int, target: str, path: str, done: set[str]) -> bool:
        """Copy the entries that aren't ``done``, and add their names to it.

        :return: False if an entry has vanished, and may now have another name.
        """
        present, complete = frozenset(os.listdir(source)), True
        for name in sorted(present):
            if name in done:
                continue
            check_interrupted(self._interrupt)
            try:
                fd = os.open(name, userfiles.PATH_FLAGS, dir_fd=source)
            except FileNotFoundError:
                complete = False
                continue
            try:
                inner = f"{path}/{name}" if path else name
                entry = _Entry(fd, os.fstat(fd), source, name, inner, present)
                done.update((name, *self._entry(entry, f"{target}/{name}")))
            finally:
                os.close(fd)
        return complete

    @contextmanager
    def _site_paused(self) -> Iterator[None]:
        """Pause the site, unless it is paused already."""
        if self._reader is None or self._is_paused:
            yield
            return
        retries, self._files.retries, self._is_paused = self._files.retries, 0, True
        try:
            with paused(self._reader.workers):
                yield
        finally:
            self._files.retries, self._is_paused = retries, False

    def _refresh(self, source: int, target: str, path: str, done: set[str]) -> None:
        """Recopy a directory's files that have changed since, while the site is paused."""
        removed = set()
        for name in os.listdir(target):
            key = quoted(f"{path}/{name}" if path else name)
            copy = os.lstat(f"{target}/{name}")
            if not stat.S_ISREG(copy.st_mode) or key in self.copied.digests:
                continue
            if name.endswith(sqlite.BESIDE) and key.rpartition("-")[0] in self.copied.digests:
                continue
            version = _version(source, name)
            if version is None or self.copied.versions.get(key) != version:
                os.unlink(f"{target}/{name}")
                removed.add(f"{target}/{name}")
                done.discard(name)
                self.copied.files -= 1
                self.copied.size -= copy.st_size
        self._links = {file: copy for file, copy in self._links.items() if copy not in removed}
        self._copy_entries(source, target, path, done)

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
            self._record_link(entry)
            os.symlink(os.readlink("", dir_fd=entry.fd), target)
            self._copy_metadata(target, entry.status)
        elif kind == stat.S_IFIFO:
            os.mkfifo(target, 0o600)
            self._copy_metadata(target, entry.status)
        elif kind != stat.S_IFSOCK:  # programs create their sockets themselves
            self._problem(entry.path, "a device")
        return ()

    def _file(self, entry: _Entry, target: str) -> Collection[str]:
        status = entry.status
        first = self._links.get(_identity(status))
        if first is not None:
            os.link(first, target)
            return ()
        self.copied.files += 1
        self.copied.size += status.st_size
        if self._share(entry, target) or (self._spent and self._move(entry, target)):
            return ()
        beside = [entry.name + end for end in sqlite.BESIDE]
        is_alone = entry.present.isdisjoint(beside)
        if is_alone and self._reuse(entry, target):
            return ()
        with self._opened(entry, _READING) as source:
            if source is None or (is_alone and self._reuse_equal(entry, source, target)):
                return ()
            # An encrypted database has no header, and only its sidecar files reveal it.
            if self._reader is None or (is_alone and not _is_database(source)):
                status = self._copy_content(source, target)
                if status.st_nlink > 1:
                    self._links[_identity(status)] = target
                return ()
            # SQLite would replay a stale log into a set-aside file, which a site may still use.
            is_stale = not is_alone and status.st_nlink > 1 and ASIDE in entry.path.split("/")
            if is_stale or not (_is_database(source) and self._copy_snapshot(entry, target)):
                self._copy_at_rest(entry, source, target)
        self.copied.digests[quoted(entry.path)] = sqlite.digest(target)
        return beside

    def _copy_content(self, source: int, target: str) -> os.stat_result:
        status = self._files.copy(source, target)
        self._copy_metadata(target, status)
        return status

    def _share(self, entry: _Entry, target: str) -> bool:
        """Hard-link a sealed file; return whether that was possible."""
        if self._sealed_for is not None and is_sealed_file(entry.status, self._sealed_for):
            with suppress(OSError):  # another disk, or too many links
                link_open(entry.fd, target)
                self._links[_identity(entry.status)] = target
                self._record_owner(entry.status)
                return True
        return False

    def _move(self, entry: _Entry, target: str) -> bool:
        """Move the original into the copy; return whether that was possible."""
        with suppress(OSError):  # it is on another disk
            os.link(entry.name, target, src_dir_fd=entry.directory, follow_symlinks=False)
            self._copy_metadata(target, entry.status)
            self._links[_identity(entry.status)] = target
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
            earlier = self._earlier.copied
            if key in earlier.databases:
                self.copied.databases[key] = earlier.databases[key]
            if key in earlier.digests:
                self.copied.digests[key] = earlier.digests[key]
            self._record_owner(status)
            return True
        return False

    def _reuse_equal(self, entry: _Entry, source: int, target: str) -> bool:
        """Hard-link the earlier copy of an equal file, such as a package's in another release."""
        status, key = entry.status, quoted(entry.path)
        if self._earlier is None or key in self._earlier.copied.digests or status.st_nlink > 1:
            return False
        if key not in self._earlier.copied.versions:  # then none of its directories is a link
            return False
        with suppress(OSError):  # too many links
            with open(f"{self._earlier.directory}/{entry.path}", "rb", buffering=0) as earlier:
                kept = os.fstat(earlier.fileno())
                if _metadata(kept) != _metadata(status) or _is_database(source):
                    return False
                is_equal = have_same_content(source, earlier.fileno())
                if not is_equal or os.fstat(source).st_ctime_ns != status.st_ctime_ns:
                    return False
                link_open(earlier.fileno(), target)
            self._record_owner(status)
            return True
        return False

    def _copy_snapshot(self, entry: _Entry, target: str) -> bool:
        """Let SQLite copy a database while the site runs; return whether it could."""
        assert self._reader is not None, "only live files are copied as databases"
        uid = entry.status.st_uid
        trusted = self._root and uid != 0 and uid in self._reader.owners
        user = userfiles.identity_of(uid) if trusted else self._reader.user
        source = os.path.join(os.readlink(f"/proc/self/fd/{entry.directory}"), entry.name)
        self._files.check_space(os.path.dirname(target), entry.status.st_size)
        try:
            sqlite.copy(source, target, user)
        except (DamagedDatabaseError, UnreadableDatabaseError):
            with suppress(FileNotFoundError):
                os.unlink(target)
            return False
        self.copied.databases[quoted(entry.path)] = {}
        self._copy_metadata(target, entry.status)
        return True

    def _copy_at_rest(self, entry: _Entry, source: int, target: str) -> None:
        """Copy a database with its sidecar files while the site is paused.

        This is for one that is locked, encrypted or damaged. The copy is what a crash would leave,
        from which SQLite recovers.
        """
        ends = ("", *sqlite.BESIDE)

        def versions() -> list[tuple[int, int] | None]:
            return [_version(entry.directory, entry.name + end) for end in ends]

        with self._site_paused():
            self._interrupt.wait(CHANGING_SECONDS)  # for the signal, and for the kernel's clock
            before = versions()
            self._copy_content(source, target)
            for end in sqlite.BESIDE:
                self._copy_sidecar(entry, end, target)
            is_replaced = before[0] is not None and before[0][0] != entry.status.st_ino
            if versions() != before or (is_replaced and any(before[1:])):
                self._problem(entry.path, "a database that another program keeps changing")

    def _copy_sidecar(self, database: _Entry, end: str, target: str) -> None:
        name = database.name + end
        try:
            fd = os.open(name, userfiles.PATH_FLAGS, dir_fd=database.directory)
        except FileNotFoundError:
            return
        try:
            path = database.path + end
            entry = _Entry(fd, os.fstat(fd), database.directory, name, path, frozenset())
            self._entry(entry, target + end)
        finally:
            os.close(fd)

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
        if self._root and status.st_mode & stat.S_ISGID:
            # Without CAP_FSETID, chmod sets that bit only for root's group; chown then keeps it.
            os.chown(target, -1, os.getegid(), follow_symlinks=False)
        if not stat.S_ISLNK(status.st_mode):
            os.chmod(target, _mode(status.st_mode, root=self._root))
        if self._root:
            uid, gid = self._owner(status.st_uid, status.st_gid)
            os.chown(target, uid, gid, follow_symlinks=False)
        times = (status.st_atime_ns, status.st_mtime_ns)
        os.utime(target, ns=times, follow_symlinks=False)

    def _record_link(self, entry: _Entry) -> None:
        if self._reader is not None:
            path = outside_target(
                entry.directory, entry.name, self._reader.user, self._reader.roots
            )
            if path is not None:
                self.copied.outside.add(_printable(path))

    def _record_owner(self, status: os.stat_result) -> None:
        self.copied.users.add(status.st_uid)
        self.copied.groups.add(status.st_gid)

    def _problem(self, path: str, what: str) -> None:
        self._problems.append(f"{_printable(path)} is {what}")


def check_databases(directory: str, recorded: Copied) -> None:
    """Check that the SQLite databases in a copy are sound, and are what was copied.

    :raises OodError: one of them isn't.
    """
    for key in sorted({*recorded.digests, *recorded.databases}):
        name = os.fsdecode(unquote_to_bytes(key))
        path, rows = f"{directory}/{name}", recorded.databases.get(key)
        try:
            if not os.path.isfile(path):
                problem = "it is missing"
            elif key in recorded.digests and sqlite.digest(path) != recorded.digests[key]:
                problem = "it differs from what was saved"
            elif rows is not None and not rows.items() <= sqlite.counts(path).items():
                problem = "it lacks tables or rows"
            else:
                continue
        except DamagedDatabaseError as error:
            problem = error.message
        raise DamagedDatabaseError(f"the saved database {_printable(name)} is damaged: {problem}")


def _is_database(file: int) -> bool:
    return os.pread(file, len(sqlite.HEADER), 0) == sqlite.HEADER


def _identity(status: os.stat_result) -> tuple[int, ...]:
    """Return what hard links have in common; a new file may get the inode of a removed one."""
    return status.st_dev, status.st_ino, status.st_mtime_ns, status.st_size


def _metadata(status: os.stat_result) -> tuple[int, ...]:
    return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, status.st_size


def _version(directory: int, name: str) -> tuple[int, int] | None:
    """Return inode and ctime of an entry; None if it is missing."""
    try:
        status = os.stat(name, dir_fd=directory, follow_symlinks=False)
    except FileNotFoundError:
        return None
    return status.st_ino, status.st_ctime_ns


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
