"""Copies directories while an app writes to them.

A copy has the owners, modes and times of the original, and only ood's user can access it. Whatever
links an app creates, root copies only files that the app itself could read. The read-only files of
a release never change, so they are hard-linked instead.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterable
from urllib.parse import quote_from_bytes, unquote_to_bytes

from ood.common import userfiles
from ood.common.atomic import FULL_ERRORS, unreserved_bytes
from ood.errors import OodError, UnavailableError
from ood.model.data.persistent_files import PACKAGES
from ood.snapshots.copying import acls, sqlite
from ood.snapshots.copying.directory_entries import (
    DirectoryListing,
    OpenEntry,
    lstat_or_none,
    open_entry,
    printable_path,
)
from ood.snapshots.copying.outside_links import outside_link_target
from ood.snapshots.copying.regular_files import Owner, ReadAccess, RegularFileCopier, TreeSummary
from ood.snapshots.copying.sqlite import DamagedDatabaseError
from ood.snapshots.copying.unchanged_files import FileIndex, comparable_metadata, version_of
from ood.system.programs.child import check_interrupted

__all__ = ["Owner", "ReadAccess", "TreeCopier", "TreeSummary"]

DEPTH_MAX = 200
"""Maximum directory depth: each level holds descriptors; node_modules has about 30 levels."""
PROBLEMS_SHOWN_MAX = 10
"""Files to name in an error: enough to see what they have in common."""


LISTINGS_MAX = 4
"""Times to list a directory in which entries are renamed or removed while it is copied."""


class UnreadableFilesError(OodError):
    """Some of an app's files can't be copied."""

    code = "unreadable"
    http_status = 409


class SkippedFilesError(UnreadableFilesError):
    """The copy is complete, except for the files that the message names."""


class NoRoomError(UnavailableError):
    """The disk is too full for a copy.

    :ivar needed: a low estimate of the copy's size in bytes; 0 if unknown.
    """

    needed = 0


class TreeCopier(RegularFileCopier):
    """Brings the copy of a directory up to date; blocks on the disk.

    :raises OodError: the copy is incomplete.
    """

    def copy(self, source: int, target: str, shown: str) -> None:
        """Make the directory ``target`` a copy of an open directory.

        :param shown: the path of the source, for errors.
        """
        top = os.fstat(source)
        is_kept = self._root and self._owner(0, top.st_gid) == (0, top.st_gid)
        self._read_only_for = (
            top.st_gid if is_kept and userfiles.is_read_only_release(top) else None
        )
        self._earlier.begin_tree()
        if self._reader is not None and not self._ahead:
            self.summary.acls = {}
            self._record_acls(source, "", ["."])
        try:
            if self._ahead:
                self._files.spared = max(unreserved_bytes(os.statvfs(target)), 0) / 2
            self._directory(source, target, "", os.listdir(target))
        except OSError as error:
            if error.errno in FULL_ERRORS:
                reason = f"there isn't enough disk space to copy {shown}"
                raise NoRoomError(reason, "free some space, then try again", 0) from None
            raise UnreadableFilesError(f"{shown} can't be copied: {error}") from None
        for path, (digest, is_online_copy) in self.index.databases.items():
            self.summary.digests[quote_path(path)] = digest
            if is_online_copy:
                self.summary.databases[quote_path(path)] = {}
        if self._problems:
            more = len(self._problems) - PROBLEMS_SHOWN_MAX
            named = "; ".join(self._problems[:PROBLEMS_SHOWN_MAX])
            named += f"; and {more} more" if more > 0 else ""
            raise SkippedFilesError(
                f"in {shown} {named}", "remove them, or make the app's user their owner"
            )

    def _directory(self, source: int, target: str, path: str, held: Collection[str] = ()) -> None:
        """Copy the content of a directory, then its owner, mode and times.

        :param held: the names that ``target`` has from an earlier pass.
        """
        if path.count("/") > DEPTH_MAX:
            self._problem(path, "directories are nested too deeply")
            return
        listing = DirectoryListing.read(
            source, target, f"{path}/" if path else "", set(self._left_out)
        )
        outdated = [name for name in held if not self._keep(listing, name)]
        for name in outdated:
            self._remove(f"{target}/{name}")
        is_changed = not held or bool(outdated) or not listing.names <= listing.done
        seen = listing.names
        for _ in range(LISTINGS_MAX):
            if self._copy_entries(listing):
                break
            listing = listing.reread()
            seen |= listing.names
        if self._reader is not None and not self._ahead and is_multifile_database(seen):
            is_changed = True
            with self._app_paused():
                self._refresh(listing.reread())
        self._record_acls(source, listing.prefix, seen)
        status = os.fstat(source)
        self._record_owner(status)
        if is_changed or comparable_metadata(os.lstat(target)) != comparable_metadata(status):
            self._copy_metadata(target, status)
            self._written(target)

    def _record_acls(self, directory: int, prefix: str, names: Iterable[str]) -> None:
        summary = self.summary
        are_packages = self._read_only_for is not None and f"{PACKAGES}/" in prefix
        if summary.acls is None or are_packages:  # these are many, and ood has set their modes
            return
        for name in names:
            if found := acls.read_acls(f"/proc/self/fd/{directory}/{name}"):
                summary.acls[quote_path(prefix + name)] = found
                summary.users |= acls.named_ids(found, acls.USER)
                summary.groups |= acls.named_ids(found, acls.GROUP)

    def _keep(self, listing: DirectoryListing, name: str) -> bool:
        """Keep an entry from an earlier pass if it is still right; return whether it is."""
        check_interrupted(self._interrupt)
        path, target = listing.prefix + name, f"{listing.target}/{name}"
        if name not in listing.names or name in listing.done or path in self._excluded:
            return False
        status = lstat_or_none(listing.source, name)
        if status is None:
            return False
        if stat.S_ISREG(status.st_mode):
            is_kept = name not in listing.grouped and self._keep_file(listing, name, status)
        else:
            with open_entry(listing.source, name, path) as entry:
                is_kept = entry is not None and self._keep_other(entry, target)
        if is_kept:
            listing.done.add(name)
        return is_kept

    def _keep_file(self, listing: DirectoryListing, name: str, status: os.stat_result) -> bool:
        path, target = listing.prefix + name, f"{listing.target}/{name}"
        if (first := self._first_link(status)) is not None:
            return os.path.samestat(os.lstat(first), os.lstat(target))
        if (record := self._before.files.get(path)) is not None:
            if record[0] != version_of(status) or not self._earlier.claim(record[1], status.st_ino):
                return False
            self._inherit(listing, name, self._before, path)
        elif not (self._is_read_only(status) and os.path.samestat(status, os.lstat(target))):
            return False
        self._count(listing.source, name, status, target)
        return True

    def _keep_other(self, entry: OpenEntry, target: str) -> bool:
        status, copy = entry.status, os.lstat(target)
        if stat.S_ISDIR(status.st_mode) and stat.S_ISDIR(copy.st_mode):
            return self._descend(entry, target, exists=True)
        if not stat.S_ISLNK(status.st_mode) or comparable_metadata(copy) != comparable_metadata(
            status
        ):
            return False
        self._record_link(entry)
        self._record_owner(status)
        return os.readlink(target) == os.readlink("", dir_fd=entry.fd)

    def _remove(self, target: str) -> None:
        try:
            os.unlink(target)
        except IsADirectoryError:
            userfiles.remove_tree(target, self._interrupt)
            check_interrupted(self._interrupt)

    def _copy_entries(self, listing: DirectoryListing) -> bool:
        """Copy the entries that aren't done.

        :return: False if an entry has vanished, and may now have another name.
        """
        complete, done = True, listing.done
        for name in sorted(listing.names - done):  # a database comes before its sidecar files
            check_interrupted(self._interrupt)
            if name in done or self._skip_or_reuse(listing, name):
                done.add(name)
                continue
            with open_entry(listing.source, name, listing.prefix + name, listing.grouped) as entry:
                if entry is None:
                    complete = False
                else:
                    done.update((name, *self._entry(entry, f"{listing.target}/{name}")))
        return complete

    def _skip_or_reuse(self, listing: DirectoryListing, name: str) -> bool:
        """Deal with an entry without opening it; return whether that was possible."""
        may_help = self._excluded or self._is_stored or self._earlier.exist
        if not may_help or (status := lstat_or_none(listing.source, name)) is None:
            return False
        path, target = listing.prefix + name, f"{listing.target}/{name}"
        if path in self._excluded:
            return not stat.S_ISLNK(status.st_mode)
        if not stat.S_ISREG(status.st_mode) or name in listing.grouped or self._first_link(status):
            return False
        is_public = status.st_mode & 0o444 == 0o444 or self._is_read_only(status)
        if (
            self._is_stored
            and (is_public or self._is_own(status))
            and self._is_stored(path, status)
        ):
            self._record_owner(status)
            self._advance(status)
            return True
        if (found := self._earlier.link_unchanged(status, target)) is None:
            return False
        self._inherit(listing, name, *found)
        self._count(listing.source, name, status, target)
        return True

    def _inherit(self, listing: DirectoryListing, name: str, index: FileIndex, path: str) -> None:
        """Take over what another index says about the file that it has at ``path``."""
        self.index.files[listing.prefix + name] = index.files[path]
        if path in index.databases:
            self.index.databases[listing.prefix + name] = index.databases[path]
            listing.done.update(name + end for end in sqlite.SIDECAR_SUFFIXES)  # any would be newer

    def _refresh(self, listing: DirectoryListing) -> None:
        """Recopy a directory's files that have changed since, while the app is paused."""
        removed, databases = set(), self.index.databases
        for name in os.listdir(listing.target):
            path, target = listing.prefix + name, f"{listing.target}/{name}"
            copy, status = os.lstat(target), lstat_or_none(listing.source, name)
            if not stat.S_ISREG(copy.st_mode) or path in databases:
                continue
            if name.endswith(sqlite.SIDECAR_SUFFIXES) and path.rpartition("-")[0] in databases:
                continue
            version, _ = self.index.files.get(path, (None, 0))
            if status and (version == version_of(status) or os.path.samestat(status, copy)):
                continue
            os.unlink(target)
            removed.add(target)
            listing.done.discard(name)
            if self.index.files.pop(path, None):
                self.summary.files -= 1
                self.summary.size -= copy.st_size
        self._links = {file: copy for file, copy in self._links.items() if copy not in removed}
        self._copy_entries(listing)

    def _entry(self, entry: OpenEntry, target: str) -> Collection[str]:
        """Copy an entry of any type; return the names of other entries that this covers."""
        kind = stat.S_IFMT(entry.status.st_mode)
        if kind == stat.S_IFREG:
            return self._file(entry, target)
        if kind == stat.S_IFDIR:
            if not self._descend(entry, target, exists=False):
                self._problem(entry.path, "not readable")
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

    def _descend(self, entry: OpenEntry, target: str, *, exists: bool) -> bool:
        """Copy a subdirectory; return whether it is readable."""
        source = self._open(entry, userfiles.DIRECTORY_FLAGS & ~os.O_NOFOLLOW)
        if source is None:
            return False
        try:
            if not exists:
                os.mkdir(target, 0o700)
            self._directory(source, target, entry.path, os.listdir(target) if exists else ())
        finally:
            os.close(source)
        return True

    def _record_link(self, entry: OpenEntry) -> None:
        if self._reader is not None:
            path = outside_link_target(
                entry.directory, entry.name, self._reader.user, self._reader.roots
            )
            if path is not None:
                self.summary.outside.add(printable_path(path))


def check_sqlite_copies(directory: str, recorded: TreeSummary) -> None:
    """Check that the SQLite databases in a copy are sound, and are what was copied.

    :param recorded: the checksums and row counts from the time of copying.
    :raises OodError: a database is missing, changed or damaged.
    """
    for key in sorted({*recorded.digests, *recorded.databases}):
        name = os.fsdecode(unquote_to_bytes(key))
        path, rows = f"{directory}/{name}", recorded.databases.get(key)
        try:
            if not os.path.isfile(path):
                problem = "it is missing"
            elif key in recorded.digests and sqlite.digest(path) != recorded.digests[key]:
                problem = "it differs from what was saved"
            elif rows is not None and not rows.items() <= sqlite.check_and_count_rows(path).items():
                problem = "it lacks tables or rows"
            else:
                continue
        except DamagedDatabaseError as error:
            problem = error.message
        raise DamagedDatabaseError(
            f"the saved database {printable_path(name)} is damaged: {problem}"
        )


def saved_acls(recorded: TreeSummary, owner: Callable[[int, int], Owner]) -> dict[str, acls.Acls]:
    """Return a saved tree's ACLs with this server's IDs, by path; that of the tree is ``.``."""
    return {
        os.fsdecode(unquote_to_bytes(path)): acls.with_owners(found, owner)
        for path, found in (recorded.acls or {}).items()
    }


def quote_path(path: str) -> str:
    """Quote a path, which may contain arbitrary bytes, for JSON."""
    return quote_from_bytes(os.fsencode(path))


def is_multifile_database(names: Collection[str]) -> bool:
    """Whether a directory contains a database whose files must be copied at the same moment.

    :param names: names in the directory; detects LevelDB, RocksDB and LMDB.
    """
    logged = "CURRENT" in names and any(name.startswith("MANIFEST-") for name in names)
    return logged or "data.mdb" in names
