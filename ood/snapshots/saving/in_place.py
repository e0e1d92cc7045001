"""Keeps track of the files that a backup reads in place. All of this runs in a child process.

A saved app refers to a stored file only if the backup program has reported it as saved, and it was
the same before and after that. Any other file is copied as for a snapshot, whatever the reason: it
was rewritten, renamed or created meanwhile, or couldn't be read.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event

import msgspec

from ood.common.progress import ProgressMeter
from ood.common.userfiles import DIRECTORY_FLAGS, FILE_FLAGS, remove_tree
from ood.errors import NotFoundError
from ood.model.data.persistent_files import SQLITE_HEADER, STAGING
from ood.snapshots.copying import sqlite
from ood.snapshots.copying.backed_up_files import (
    SUFFIX,
    file_record,
    path_in_record,
    read_file_list,
    write_file_list,
)
from ood.snapshots.copying.directory_entries import is_multifile_database
from ood.snapshots.copying.tree_copier import DEPTH_MAX
from ood.system.elf import is_program
from ood.system.live_copy import is_recent_timestamp
from ood.system.nofollow import link_to

PAGE_BYTES_MIN = 512
"""The size of an SQLite database is a multiple of this."""
SKIPPED_MAX = 500
"""Paths to keep the backup program from reading in vain; it compares each file with all of them."""


@dataclass(frozen=True)
class SourceTree:
    """One of an app's directory trees, opened so that a backup can list its files.

    :ivar directory: the open directory of a tree.
    :ivar owners: users all of whose files belong to the app.
    :ivar excluded: relative paths to leave out.
    """

    directory: int
    owners: Collection[int]
    excluded: Collection[str]


@dataclass
class InPlaceFiles:
    """A summary of the files that a backup can read directly, without copying them first.

    Paths are relative to the directory with the file lists.

    :ivar targets: a path to each tree that follows none of the app's symlinks.
    :ivar skipped: paths below ``targets`` that the backup program needn't read.
    :ivar has_programs: whether any of the files is a native binary.
    :ivar digest: changes whenever one of the files does.
    """

    targets: dict[str, str] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)
    files: int = 0
    size: int = 0
    has_programs: bool = False
    digest: str = ""


def list_files(
    sources: Mapping[str, SourceTree], lists: Path, _: Event, meter: ProgressMeter
) -> InPlaceFiles:
    """List the files that a backup can safely read in place, in one file for each tree.

    Databases and files that have only just changed are left out, to be copied later.

    :param lists: the directory that receives the lists, and a link that leads to each tree.
    """
    listing, digest = InPlaceFiles(), hashlib.sha256()
    for tree, source in sources.items():
        parent, name = os.path.split(os.readlink(f"/proc/self/fd/{source.directory}"))
        if name and _is_text(name) and link_to(parent, lists / tree):
            target = listing.targets[tree] = f"{tree}/{name}"
            listing.skipped += (f"{target}/{path}" for path in source.excluded)
            write_file_list(lists, tree, _Scan(source, target, listing, meter).of(source.directory))
            digest.update(f"{target}\0".encode() + (lists / f"{tree}{SUFFIX}").read_bytes())
    listing.digest = digest.hexdigest()
    return listing


@dataclass(frozen=True)
class _Scan:
    source: SourceTree
    target: str
    listing: InPlaceFiles
    meter: ProgressMeter

    def of(self, parent: int, name: str = ".", prefix: str = "") -> Iterator[str]:
        """Yield the records of a directory. Errors are left for the copy to report."""
        with suppress(OSError), _opened(name, DIRECTORY_FLAGS, parent) as directory:
            names = sorted(os.listdir(directory))
            is_database = is_multifile_database(names)
            logs = [name for name in names if name.endswith(sqlite.SIDECAR_SUFFIXES)]
            grouped = {*logs, *(log.rpartition("-")[0] for log in logs)}
            for entry in names:
                path = prefix + entry
                if entry == STAGING or path in self.source.excluded or not _is_text(entry):
                    continue
                with suppress(OSError):
                    status = os.lstat(entry, dir_fd=directory)
                    if status.st_uid not in self.source.owners and not status.st_mode & 0o044:
                        self._skip(path)
                    elif stat.S_ISDIR(status.st_mode) and path.count("/") < DEPTH_MAX:
                        yield from self.of(directory, entry, f"{path}/")
                    elif not stat.S_ISREG(status.st_mode):
                        continue
                    elif is_database or entry in grouped or _needs_copy(directory, entry, status):
                        self._skip(path)
                    else:
                        self._count(directory, entry, status)
                        yield file_record(path, status)

    def _skip(self, path: str) -> None:
        if len(self.listing.skipped) < SKIPPED_MAX:
            self.listing.skipped.append(f"{self.target}/{path}")

    def _count(self, directory: int, name: str, status: os.stat_result) -> None:
        listing = self.listing
        listing.files = self.meter.files = listing.files + 1
        listing.size += status.st_size
        listing.has_programs = listing.has_programs or is_program(name, directory, status.st_mode)


def _needs_copy(directory: int, name: str, status: os.stat_result) -> bool:
    """Whether a file is being written, is a database, or has capabilities that ood can't set."""
    if is_recent_timestamp(status.st_ctime):
        return True
    if status.st_size % PAGE_BYTES_MIN and not status.st_mode & 0o111:
        return False
    with _opened(name, FILE_FLAGS, directory) as file:
        with suppress(OSError):  # its disk has no extended attributes
            if "security.capability" in os.listxattr(file):
                return True
        return os.pread(file, len(SQLITE_HEADER), 0) == SQLITE_HEADER


def _is_text(name: str) -> bool:
    """Whether a name can be recognized in JSON, where U+FFFD stands for any invalid byte."""
    return name.isascii() or "\ufffd" not in os.fsencode(name).decode(errors="replace")


@contextmanager
def _opened(name: str, flags: int, directory: int) -> Iterator[int]:
    descriptor = os.open(name, flags, dir_fd=directory)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class _Reported(msgspec.Struct):
    action: str = ""
    item: str = ""


def drop_unsaved_files(listing: InPlaceFiles, lists: Path, report: Path, *_: object) -> int:
    """Reduce a backup's file lists to the files that restic has saved; return their number.

    :param lists: the directory with the lists, which are rewritten.
    :param report: restic's JSON output, which is deleted afterwards.
    """
    saved, decoder, count = set(), msgspec.json.Decoder(_Reported), 0  # noqa: TID251 - restic's words
    with report.open("rb") as lines:
        for line in lines:
            with suppress(msgspec.DecodeError):
                if (found := decoder.decode(line)).action in {"new", "modified", "unchanged"}:
                    saved.add(found.item)
    report.unlink()
    for tree, target in listing.targets.items():
        listed = read_file_list(lists, tree)
        kept = [record for record in listed if f"/{target}/{path_in_record(record)}" in saved]
        write_file_list(lists, tree, kept)
        count += len(kept)
    return count


def merge_fetched_files(
    saved: Path, fetched: Path, only: Sequence[str], interrupt: Event, meter: ProgressMeter
) -> None:
    """Complete a downloaded backup with its separately stored files from ``fetched``.

    They are moved into ``saved``, and the rest of ``fetched`` is removed.

    :param only: merge only the files at or below these paths, relative to ``saved``; empty for all.
    :raises NotFoundError: a file is missing.
    """
    if os.geteuid() != 0:
        _make_writable(fetched)
    wanted = tuple(f"{path}/" for path in only) or ("",)
    for file in sorted(saved.glob(f"*{SUFFIX}")):
        tree, directories = file.stem, defaultdict(list)
        top = next(fetched.glob(f"{tree}/*"), fetched / tree)
        for path in map(path_in_record, read_file_list(saved, tree)):
            if f"{tree}/{path}/".startswith(wanted):
                directories[os.path.dirname(path)].append(path)
        for directory, files in directories.items():
            with _keeping_times(saved / tree / directory):
                for path in files:
                    if not _move(f"{top}/{path}", f"{saved}/{tree}/{path}"):
                        raise NotFoundError(f"the backup lacks the file {tree}/{path}")
                    meter.files += 1
        file.unlink()
    remove_tree(fetched, interrupt)


def _make_writable(top: Path) -> None:
    for parent, names, _ in os.walk(top):
        for path in (os.path.join(parent, name) for name in names):
            if not os.path.islink(path):
                os.chmod(path, 0o700)


@contextmanager
def _keeping_times(directory: Path) -> Iterator[None]:
    directory.mkdir(parents=True, exist_ok=True)  # it isn't fetched for a single file
    status = directory.stat()
    yield
    os.utime(directory, ns=(status.st_atime_ns, status.st_mtime_ns))


def _move(source: str, target: str) -> bool:
    """Move a file if it exists. Like a copy, it gets no special mode bits, and no ACL."""
    try:
        status = os.lstat(source)
    except (FileNotFoundError, NotADirectoryError):
        return False
    if not stat.S_ISREG(status.st_mode):
        return False
    if status.st_mode & 0o7000:
        os.chmod(source, status.st_mode & 0o777)
    with suppress(OSError):  # it has none
        os.removexattr(source, "system.posix_acl_access")
    os.rename(source, target)
    return True
