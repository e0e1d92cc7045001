"""Copies regular files: plain ones, those of read-only releases, and SQLite databases."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from threading import Event

import msgspec

from ood.common import userfiles
from ood.common.progress import ProgressMeter
from ood.common.userfiles import UserIdentity
from ood.model.data.persistent_files import ASIDE, SQLITE_HEADER
from ood.snapshots.copying import sqlite
from ood.snapshots.copying.directory_entries import (
    OpenEntry,
    inode_and_ctime,
    is_other_than_file,
    open_entry,
    printable_path,
)
from ood.snapshots.copying.file_index import FileIndex, FileRecord, version_to_record
from ood.snapshots.copying.metadata import Owner, copy_metadata
from ood.snapshots.copying.sqlite import DamagedDatabaseError, UnreadableDatabaseError
from ood.snapshots.copying.unchanged_files import ReusableFiles
from ood.system.acls import Acls
from ood.system.elf import is_program
from ood.system.filecopy import link_open_file
from ood.system.live_copy import CHANGING_SECONDS, NEW_FILE_FLAGS, FileCopier, seconds_since
from ood.system.readonly import is_read_only_file
from ood.system.suspend import suspend_processes

IDLE_SECONDS = 60.0
"""Time without a write after which a database is copied ahead, as it is unlikely to change."""
_READING = os.O_RDONLY | os.O_CLOEXEC


@dataclass(frozen=True)
class ReadAccess:
    """The user, directories and processes of an app whose files are being copied.

    The user's permissions determine which files may be copied.

    :ivar user: the app's user.
    :ivar owners: users all of whose files belong to the app.
    :ivar roots: directories to copy.
    :ivar workers: the app's processes, which are paused to copy files that must be consistent.
    :ivar is_live: False if no program uses the files any more.
    """

    user: UserIdentity
    owners: frozenset[int]
    roots: tuple[str, ...] = ()
    workers: tuple[int, ...] = ()
    is_live: bool = True


class TreeSummary(msgspec.Struct):
    """The file count, size, owners and SQLite checksums of a copied directory tree.

    Paths are quoted as in URLs, because names may be any bytes.

    :ivar size: in bytes.
    :ivar databases: the databases that were copied through SQLite, by path. Copies that predate
        ``digests`` have the number of rows by table.
    :ivar digests: checksums of all SQLite databases, by path.
    :ivar has_programs: whether the tree has native binaries, which work only on this platform.
    :ivar users: ids of all owners; ``groups`` are those of their groups.
    :ivar outside: targets of links that lead out of the copied directories.
    :ivar has_paused: whether the app was paused for the copy.
    :ivar acls: those of the originals that have any, by path; None if they weren't recorded.
    """

    files: int = 0
    size: int = 0
    databases: dict[str, dict[str, int]] = {}
    digests: dict[str, str] = {}
    has_programs: bool = False
    users: set[int] = set()
    groups: set[int] = set()
    outside: set[str] = set()
    has_paused: bool = False
    acls: dict[str, Acls] | None = None


def same_owner(uid: int, gid: int) -> Owner:
    """Return user and group unchanged: the default mapping of owners for a copy."""
    return uid, gid


class RegularFileCopier:
    """Copies the regular files of one tree, and records them. ``TreeCopier`` walks the tree.

    :param reader: the permissions and processes of the app that uses the files; None if only ood's
        user can have changed them, and nobody writes to them.
    :param earlier: an earlier snapshot, from which unchanged files are hard-linked.
    :param index: the index of the target, which is kept up to date.
    :param interrupt: set to interrupt copying.
    :param owner: returns the new owner and group of a file.
    :param spent: whether the original files may be moved into the copy, because they aren't needed
        afterwards.
    :param left_out: names to skip in any directory.
    :param excluded: relative paths to skip, unless they are symlinks.
    :param ahead: whether this is a preliminary pass, which must not disturb the app. It skips
        databases that are in use, and leaves half of the free space to the build.
    :param is_cut_short: whether such a pass should leave the remaining directories to the next.
    :param is_stored: whether a file with this path and status is saved elsewhere, and is skipped.
    :param written: called with each file and directory that has to be synced.
    """

    def __init__(
        self,
        reader: ReadAccess | None,
        *,
        earlier: ReusableFiles | None = None,
        index: FileIndex | None = None,
        interrupt: Event | None = None,
        owner: Callable[[int, int], Owner] = same_owner,
        spent: bool = False,
        left_out: Collection[str] = (),
        excluded: Collection[str] = (),
        ahead: bool = False,
        is_cut_short: Callable[[], bool] = lambda: False,
        is_stored: Callable[[str, os.stat_result], bool] | None = None,
        written: Callable[[str], None] = lambda _: None,
        meter: ProgressMeter | None = None,
    ) -> None:
        self.summary = TreeSummary()
        self._reader = reader
        self._earlier, self._index = earlier or ReusableFiles(), index or FileIndex()
        self._databases: dict[str, tuple[str, bool]] = {}  # checksum, and whether SQLite copied it
        self._owner = owner
        self._spent = spent and reader is None  # an app could swap a file before it is linked
        self._left_out, self._excluded = left_out, excluded
        self._ahead, self._is_cut_short = ahead, is_cut_short
        self._is_stored = is_stored
        self._written = written
        self._meter = meter or ProgressMeter("")
        self._metered = self._meter.bytes
        self._root = os.geteuid() == 0
        self._problems: list[str] = []
        self._links: dict[tuple[int, ...], str] = {}
        self._is_paused = False
        self._read_only_for: int | None = None
        self._interrupt = interrupt or Event()
        changing = reader is not None and not ahead
        self._files = FileCopier(self._interrupt, changing=changing, reached=self._reached)

    def _file(self, entry: OpenEntry, target: str) -> Collection[str]:
        if (first := self._first_link(entry.status)) is not None:
            os.link(first, target)
            return ()
        if self._link_read_only(entry, target) or (self._spent and self._move(entry, target)):
            self._count(entry.directory, entry.name, entry.status, target)
            return ()
        source = self._open(entry, _READING)
        if source is None:
            self._problem(entry.path, "not readable")
            return ()
        try:
            is_alone = not entry.present or entry.present.isdisjoint(_sidecars(entry.name))
            # An encrypted database has no header, and only its sidecar files reveal it.
            if self._reader is None or (is_alone and not _is_database(source)):
                self._plain_file(entry, source, target)
                return ()
            self._database(entry, source, target, is_alone=is_alone)
            beside = _sidecars(entry.name)
            return [name for name in beside if not is_other_than_file(entry.directory, name)]
        finally:
            os.close(source)

    def _plain_file(self, entry: OpenEntry, source: int, target: str) -> None:
        status, version = entry.status, version_to_record(entry.status)
        inode = self._earlier.link_equal(source, status, entry.path, target)
        if inode is None:
            status, inode = self._copy_content(source, target, status)
        if self._reader is not None:
            self._index.add(FileRecord(entry.path, entry.status.st_ino, version, inode))
        self._count(entry.directory, entry.name, status, target)

    def _database(self, entry: OpenEntry, source: int, target: str, *, is_alone: bool) -> None:
        status, version = entry.status, version_to_record(entry.status)
        if self._ahead and (not is_alone or seconds_since(status.st_mtime) < IDLE_SECONDS):
            return
        # SQLite would replay a stale log into a set-aside file, which an app may still use.
        is_stale = not is_alone and status.st_nlink > 1 and ASIDE in entry.path.split("/")
        is_online_copy = not is_stale and _is_database(source) and self._copy_online(entry, target)
        if not is_online_copy:
            if self._ahead:
                return
            self._copy_at_rest(entry, source, target)
        copied = self._databases[entry.path] = sqlite.digest(target), is_online_copy
        if is_alone and not any(os.path.lexists(target + end) for end in sqlite.SIDECAR_SUFFIXES):
            inode = os.lstat(target).st_ino
            self._index.add(FileRecord(entry.path, status.st_ino, version, inode, *copied))
        self._count(entry.directory, entry.name, status, None)

    def _copy_content(
        self, source: int, target: str, status: os.stat_result
    ) -> tuple[os.stat_result, int]:
        """Return the original's status at the time of the copy, and the copy's inode."""
        copy = os.open(target, NEW_FILE_FLAGS, 0o600)
        try:
            status = self._files.fill(source, copy, status)
            self._copy_metadata(copy, status)
            self._written(target)
            return status, os.fstat(copy).st_ino
        finally:
            os.close(copy)

    def _is_read_only(self, status: os.stat_result) -> bool:
        return self._read_only_for is not None and is_read_only_file(status, self._read_only_for)

    def _link_read_only(self, entry: OpenEntry, target: str) -> bool:
        """Hard-link a read-only file; return whether that was possible."""
        if self._is_read_only(entry.status):
            with suppress(OSError):  # another disk, or too many links
                link_open_file(entry.fd, target)
                return True
        return False

    def _move(self, entry: OpenEntry, target: str) -> bool:
        """Move the original into the copy; return whether that was possible."""
        with suppress(OSError):  # it is on another disk
            os.link(entry.name, target, src_dir_fd=entry.directory, follow_symlinks=False)
            self._copy_metadata(target, entry.status)
            return True
        return False

    def _copy_online(self, entry: OpenEntry, target: str) -> bool:
        """Let SQLite copy a database while the app runs; return whether it could."""
        assert self._reader is not None, "only live files are copied as databases"
        if not self._reader.is_live:
            return False
        uid = entry.status.st_uid
        trusted = self._root and uid != 0 and uid in self._reader.owners
        user = userfiles.identity_of(uid) if trusted else self._reader.user
        source = os.path.join(os.readlink(f"/proc/self/fd/{entry.directory}"), entry.name)
        self._files.check_space(os.path.dirname(target), entry.status.st_size)
        try:
            sqlite.copy_database(source, target, user)
        except (DamagedDatabaseError, UnreadableDatabaseError):
            with suppress(FileNotFoundError):
                os.unlink(target)
            return False
        self._written(target)
        self._copy_metadata(target, entry.status)
        return True

    def _copy_at_rest(self, entry: OpenEntry, source: int, target: str) -> None:
        """Copy a database with its sidecar files while the app is paused.

        This is for one that is locked, encrypted or damaged. The copy is what a crash would leave,
        from which SQLite recovers.
        """
        ends = ("", *sqlite.SIDECAR_SUFFIXES)

        def versions() -> list[tuple[int, int] | None]:
            return [inode_and_ctime(entry.directory, entry.name + end) for end in ends]

        with self._app_paused():
            self._interrupt.wait(CHANGING_SECONDS)  # for the signal, and for the kernel's clock
            before = versions()
            self._copy_content(source, target, os.fstat(source))
            for end in sqlite.SIDECAR_SUFFIXES:
                self._copy_sidecar(entry, end, target)
            is_replaced = before[0] is not None and before[0][0] != entry.status.st_ino
            if versions() != before or (is_replaced and any(before[1:])):
                self._problem(entry.path, "a database that another program keeps changing")

    def _copy_sidecar(self, database: OpenEntry, end: str, target: str) -> None:
        with open_entry(database.directory, database.name + end, database.path + end) as entry:
            if entry is not None and stat.S_ISREG(entry.status.st_mode):
                self._file(entry, target + end)

    def _is_own(self, status: os.stat_result) -> bool:
        """Whether a file belongs to the app, which could therefore make it readable."""
        return self._reader is None or not self._root or status.st_uid in self._reader.owners

    def _open(self, entry: OpenEntry, flags: int) -> int | None:
        """Open an entry; return None if the app can't read it."""
        path = f"/proc/self/fd/{entry.fd}"
        try:
            if self._reader is None or self._is_own(entry.status):
                return os.open(path, flags)
            with userfiles.acting_as(self._reader.user):
                return os.open(path, flags)
        except PermissionError:
            return None

    def _copy_metadata(self, target: str | int, status: os.stat_result) -> None:
        """Give ``target`` the owner, mode and times of the original."""
        self._record_owner(status)
        owner = self._owner(status.st_uid, status.st_gid) if self._root else None
        copy_metadata(target, status, owner)

    def _record_owner(self, status: os.stat_result) -> None:
        self.summary.users.add(status.st_uid)
        self.summary.groups.add(status.st_gid)

    def _problem(self, path: str, what: str) -> None:
        self._problems.append(f"{printable_path(path)} is {what}")

    def _count(self, directory: int, name: str, status: os.stat_result, target: str | None) -> None:
        """Record a file that the copy now has.

        :param target: its copy, if the file's other names may be linked to that.
        """
        summary = self.summary
        summary.files += 1
        summary.size += status.st_size
        summary.has_programs = summary.has_programs or is_program(name, directory, status.st_mode)
        self._record_owner(status)
        self._advance(status.st_size)
        if status.st_nlink > 1 and target is not None:
            self._links[_identity(status)] = target

    def _first_link(self, status: os.stat_result) -> str | None:
        """Return the copy that a file has under another of its names."""
        return self._links.get(_identity(status)) if status.st_nlink > 1 else None

    def _advance(self, size: int, files: int = 1) -> None:
        self._meter.files += files
        self._meter.bytes = self._metered = self._metered + size

    def _reached(self, offset: int) -> None:
        self._meter.bytes = self._metered + offset

    @contextmanager
    def _app_paused(self) -> Iterator[None]:
        """Pause the app, unless it is paused already."""
        if self._reader is None or self._is_paused:
            yield
            return
        self.summary.has_paused |= bool(self._reader.workers)
        retries, self._files.retries, self._is_paused = self._files.retries, 0, True
        try:
            with suspend_processes(self._reader.workers):
                yield
        finally:
            self._files.retries, self._is_paused = retries, False


def _sidecars(name: str) -> list[str]:
    return [name + end for end in sqlite.SIDECAR_SUFFIXES]


def _is_database(file: int) -> bool:
    return os.pread(file, len(SQLITE_HEADER), 0) == SQLITE_HEADER


def _identity(status: os.stat_result) -> tuple[int, ...]:
    """Return what hard links have in common; a new file may get the inode of a removed one."""
    return status.st_dev, status.st_ino, status.st_mtime_ns, status.st_size
