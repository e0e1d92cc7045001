"""Makes a release's code read-only for its app, or writable again. All of this blocks.

=========================================  ===============  ====================================
What                                       Owner            The app can
=========================================  ===============  ====================================
code, packages and programs                root             read them
directories with such files                root, sticky     add files, and change its own
directories of packages                    root             read them
anything else                              the app          do what it likes
=========================================  ===============  ====================================

A file is never made read-only by a change of its owner: somebody may have it open, or have another
link to it. It is replaced by root's own copy, or by a hard link to an equal one. Nobody changes
read-only files, so releases, builds and snapshots share them.
"""

from __future__ import annotations

import errno
import grp
import os
import stat
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from pathlib import Path

from ood.common import userfiles
from ood.common.atomic import replace_file, unreserved_bytes
from ood.model.data.persistent_files import PACKAGES, STAGING
from ood.system import processes
from ood.system.accounts import SystemUser
from ood.system.filecopy import copy_content, have_same_content, link_open_file, sync_disk
from ood.system.listing import RegularFile
from ood.system.usertree import DIRECTORY_MODE, Owner, TreeEntry, UserTree, exchange

PROGRAM_HEADS = (b"\x7fELF", b"#!")
STAGING_PREFIX = ".sealing-"
"""Prefix of the directories in which new files wait, beside an app's ``releases``."""
REPLACED_SUFFIX = ".replaced"
"""Suffix of such a directory once it holds only the replaced files, and is to be removed."""
REMOVED_FILES_MAX = 50
"""Replaced files that a deployment removes itself: some disks take a millisecond to free each."""
ROOT = Owner(0, 0)
SPACE_CHECK_BYTES = 1 << 20
"""Size of a file from which the free space is checked before it is copied."""
_CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
_OTHERS = stat.S_IROTH | stat.S_IXOTH


class HeldOpenError(OSError):
    """The app has the file at a path open for writing, so replacing it would lose its writes."""


def can_make_read_only(account: SystemUser) -> bool:
    """Whether ood can make releases read-only for the app that runs as ``account``.

    ood must be root, and the app needs its own group, which lets it add files to root's
    directories.
    """
    if os.geteuid() != 0 or account.uid == 0 or userfiles.user_of_group(account.gid) != account.uid:
        return False
    with suppress(KeyError):
        return set(grp.getgrgid(account.gid).gr_mem) <= {account.name}
    return False


def has_read_only_files(top: os.stat_result) -> bool:
    """Whether a release is at least partly read-only, given its top directory's status."""
    return bool(top.st_mode & stat.S_ISVTX)


def is_data_directory(path: str, status: os.stat_result) -> bool:
    """Whether a path in a release is a directory that ood leaves to the app."""
    has_code = has_read_only_files(status) or PACKAGES in path.split("/")
    return stat.S_ISDIR(status.st_mode) and not has_code


def is_read_only_file(status: os.stat_result, gid: int = -1) -> bool:
    """Whether only root can change a file, and everybody or the group ``gid`` can read it."""
    mode = status.st_mode
    is_readable = mode & stat.S_IROTH or (mode & stat.S_IRGRP and status.st_gid == gid)
    return stat.S_ISREG(mode) and status.st_uid == 0 and not mode & 0o7022 and bool(is_readable)


def check_free_space(directory: str | Path, size: int) -> None:
    """Check that the disk of ``directory`` has room for a file.

    Files below 1 MiB aren't checked.

    :raises OSError: a file of ``size`` bytes would take space that apps need.
    """
    if size >= SPACE_CHECK_BYTES and unreserved_bytes(os.statvfs(directory)) < size:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def copy_open_file(
    source: int, status: os.stat_result, target: str, owner: Owner, mode: int
) -> None:
    """Copy an open file, with its times, to a new one in a directory that only ood can enter.

    :param status: the original's status, for its size and times.
    :param owner: the copy's owner; ignored unless ood is root.
    """
    copy = os.open(target, _CREATE, 0o600)
    try:
        copy_content(source, copy, status.st_size)
        if os.geteuid() == 0:
            os.fchown(copy, *owner)
        os.fchmod(copy, mode)
        os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))
    finally:
        os.close(copy)


class ReadOnlyCopier:
    """Makes read-only copies of files, which only ood's user can change.

    :param like: other trees; an identical read-only file at the same path in one of them is
        hard-linked instead of making a copy.
    :param gid: the group that may read the files that aren't readable by everybody.
    :param keep_times: whether files are equal only if their times are, too.
    """

    def __init__(self, like: Sequence[UserTree], gid: int, *, keep_times: bool) -> None:
        self._like = like
        self._gid = gid
        self._keep_times = keep_times
        self._directory: str | None = None
        self._handles: list[int] = []
        self._opened = ExitStack()

    def close(self) -> None:
        self._opened.close()

    def _counterparts(self, directory: str) -> list[int]:
        """Open a directory in each of the other trees; it stays open for its next file."""
        if directory != self._directory:
            self.close()
            self._directory, self._handles = directory, []
            for tree in self._like:
                with suppress(OSError):  # then there is nothing to share
                    self._handles.append(self._opened.enter_context(tree.parent(directory))[0])
        return self._handles

    def copy(self, source: int, path: str, target: str) -> bool:
        """Create ``target`` with the content of the open file that is at ``path`` in its tree.

        :return: whether it is a hard link, which takes no space.
        """
        status = os.fstat(source)
        is_public = status.st_mode & stat.S_IROTH
        owner = ROOT if is_public else Owner(0, self._gid)
        mode = (0o755 if is_public else 0o750) & (0o777 if status.st_mode & 0o100 else 0o666)
        directory, slash, name = path.rpartition("/")
        for handle in self._counterparts(directory + slash):
            with RegularFile(handle, name) as other:
                if other is not None and self._is_twin(other, source, status, owner, mode):
                    with suppress(OSError):  # too many links
                        link_open_file(other, target)
                        return True
        copy_open_file(source, status, target, owner, mode)
        return False

    def _is_twin(
        self, other: int, source: int, status: os.stat_result, owner: Owner, mode: int
    ) -> bool:
        twin = os.fstat(other)
        return (
            (twin.st_uid, twin.st_gid, stat.S_IMODE(twin.st_mode)) == (*owner, mode)
            and twin.st_size == status.st_size
            and (twin.st_mtime_ns == status.st_mtime_ns or not self._keep_times)
            and have_same_content(source, other)
        )


class _Replacements:
    """New files for a release, which wait beside it until they are put in place."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._numbers = count()
        self._waiting: dict[str, tuple[str, os.stat_result]] = {}

    @classmethod
    @contextmanager
    def beside(cls, release: Path) -> Iterator[_Replacements]:
        with tempfile.TemporaryDirectory(prefix=STAGING_PREFIX, dir=release.parents[1]) as path:
            yield cls(path)
            if len(os.listdir(path)) > REMOVED_FILES_MAX:
                os.rename(path, path + REPLACED_SUFFIX)

    def name_for(self, entry: TreeEntry) -> str:
        """Return the path at which to create the replacement of a file."""
        if self._waiting:  # a single one takes the space that its original frees
            check_free_space(self._directory, entry.status.st_size)
        name = f"{self._directory}/{next(self._numbers)}"
        self._waiting[entry.path] = name, entry.status
        return name

    def flush(self) -> None:
        if self._waiting:
            with userfiles.open_directory(self._directory) as handle:
                sync_disk(handle)

    def check_closed(self, account: SystemUser) -> None:
        """Check that the app has none of the files to be replaced open for writing.

        :raises HeldOpenError: a process of ``account`` can write to a file to be replaced.
        """
        held = files_open_for_writing(account) if self._waiting else set()
        for path, (_, status) in self._waiting.items():
            if (status.st_dev, status.st_ino) in held:
                raise HeldOpenError(path)

    def put(self, entry: TreeEntry) -> None:
        """Replace a file, unless the app has written or replaced it meanwhile."""
        name, then = self._waiting.pop(entry.path, ("", None))
        if then is not None and _version(then) == _version(entry.status):
            os.rename(name, entry.name, dst_dir_fd=entry.directory)

    def put_unused(self, entry: TreeEntry, *, needs_space: bool) -> None:
        """Replace a file that nobody uses; the original is freed later, unless its space is needed.

        A rename over it would make ext4 write each new file out at once.
        """
        name, _ = self._waiting.pop(entry.path)
        if needs_space or not exchange(entry.directory, name, entry.directory, entry.name):
            os.unlink(entry.name, dir_fd=entry.directory)
            os.rename(name, entry.name, dst_dir_fd=entry.directory)


def files_open_for_writing(account: SystemUser) -> set[tuple[int, int]]:
    """Return device and inode of the files that a user's processes have open for writing."""
    held = set()
    with userfiles.acting_as(account.identity):  # root may lack the capability to inspect them
        for process in processes.read_table().values():
            descriptors = Path(f"/proc/{process.pid}/fd")
            with suppress(OSError):  # it has ended
                for link in (
                    descriptors.iterdir() if descriptors.stat().st_uid == account.uid else ()
                ):
                    with suppress(OSError):  # it was closed
                        if link.lstat().st_mode & stat.S_IWUSR:
                            status = link.stat()
                            held.add((status.st_dev, status.st_ino))
    return held


def _version(status: os.stat_result) -> tuple[int, int, int]:
    return status.st_ino, status.st_mtime_ns, status.st_size


def make_read_only(
    release: UserTree,
    code: Collection[str],
    others: Collection[str],
    like: Sequence[UserTree],
    *,
    is_new: bool,
) -> None:
    """Make a release's code read-only for its app, by giving it to root.

    Each file is replaced by a copy that root owns, and the release's executables are recorded for
    the sandbox. Workers may be running; then a full disk changes nothing.

    :param code: paths to make read-only, as :meth:`UserTree.files` names them.
    :param others: paths to make read-only if they are programs.
    :param like: other trees, whose identical read-only files are hard-linked to save space.
    :param is_new: whether the release is still unused. Its files may then get the timestamps of the
        linked ones, and the caller has to sync them to disk, and to remove the directories with
        :data:`REPLACED_SUFFIX`.
    :raises HeldOpenError: the app has one of the files open for writing; nothing was changed.
    """
    owner, copier = release.owner, ReadOnlyCopier(like, release.owner.gid, keep_times=not is_new)
    read_only, changing = {path.rstrip("/") for path in code}, set()
    executables = []
    with _Replacements.beside(release.path) as replacements, closing(copier):
        for entry in _entries(release):
            if _is_executable(entry.status):
                executables.append(entry.path)
            is_wanted = entry.path in read_only
            if entry.status.st_uid == owner.uid and (is_wanted or entry.path in others):
                with entry.opened() as file:
                    if file is not None and (is_wanted or _is_program(file)):
                        is_link = copier.copy(file, entry.path, replacements.name_for(entry))
                        read_only.add(entry.path)
                        if is_new:
                            replacements.put_unused(entry, needs_space=not is_link)
            elif is_read_only_file(entry.status, owner.gid):
                read_only.add(entry.path)
            if entry.path in read_only:
                read_only.add(entry.path.rpartition("/")[0])
                if entry.status.st_uid == owner.uid and not is_new:
                    changing.add(entry.path)
                elif entry.status.st_uid == owner.uid and not stat.S_ISREG(entry.status.st_mode):
                    _give_to_root(entry, owner)
        replacements.flush()
        replacements.check_closed(owner)
        release.set_top(Owner(owner.uid, owner.gid), DIRECTORY_MODE | stat.S_ISVTX)
        for entry in release.entries(only=changing) if changing else ():
            if stat.S_ISREG(entry.status.st_mode):
                replacements.put(entry)
            else:
                _give_to_root(entry, owner)
    record_programs(release, executables)
    release.set_top(Owner(0, owner.gid), userfiles.READ_ONLY_MODE)


def _give_to_root(entry: TreeEntry, owner: SystemUser) -> None:
    """Take a link or a directory from the app, which can still add files unless it has packages."""
    mode = 0o750 if PACKAGES in entry.path.split("/") else 0o1770
    entry.give(owner.uid, Owner(0, owner.gid), mode | entry.status.st_mode & _OTHERS)


def record_programs(release: UserTree, executables: Collection[str] | None = None) -> None:
    """Save the list of a release's read-only executables, which the sandbox lets the app run.

    This spares each worker's start a search.

    :param executables: the release's files with an execute bit, if they are known.
    """
    if executables is None:
        executables = [entry.path for entry in _entries(release) if _is_executable(entry.status)]
    found = []
    for path in executables:
        with release.opened(path) as file:
            if file is None or not _is_executable(status := os.fstat(file)):
                continue
            if is_read_only_file(status, release.owner.gid) and _is_program(file):
                found.append(os.fsencode(path) + b"\0")
    record = _programs_record(release.path)
    record.parent.mkdir(exist_ok=True, mode=0o700)
    replace_file(record, b"".join(found))


def recorded_programs(release: Path) -> list[str] | None:
    """Return the saved list of a release's executables; None if the release isn't read-only."""
    try:
        if not has_read_only_files(release.stat()):
            return None
        paths = _programs_record(release).read_bytes().split(b"\0")
    except FileNotFoundError:
        return None
    return [f"{release}/{os.fsdecode(path)}" for path in paths if path]


def _programs_record(release: Path) -> Path:
    return release.parents[1] / "manifests" / f"{release.name}.programs"


def _entries(release: UserTree, path: str = "") -> Iterator[TreeEntry]:
    return (entry for entry in release.entries(path) if entry.path.partition("/")[0] != STAGING)


def _is_executable(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and bool(status.st_mode & stat.S_IXUSR)


def _is_program(file: int) -> bool:
    return os.pread(file, 4, 0).startswith(PROGRAM_HEADS)


def make_writable(release: UserTree, path: str = "", *, public: bool = True) -> None:
    """Make a read-only release, or ``path`` in it, writable for its app again.

    A full disk changes nothing.

    :param public: whether to include world-readable files. Copying them is slow, and unnecessary if
        only the app's user changes.
    """
    top, owner = release.top_status(), Owner(release.owner.uid, release.owner.gid)
    if not has_read_only_files(top):
        return
    status = release.status(path) if path and userfiles.is_read_only_release(top) else None
    if status is not None and status.st_uid != 0:  # any directory with read-only files is root's
        return
    with _Replacements.beside(release.path) as replacements:
        for entry in _entries(release, path):
            mode = stat.S_IMODE(entry.status.st_mode)
            if is_read_only_file(entry.status, top.st_gid) and (public or not mode & stat.S_IROTH):
                with entry.opened() as file:
                    if file is not None:
                        copy_open_file(
                            file, entry.status, replacements.name_for(entry), owner, mode
                        )
        replacements.flush()
        for entry in _entries(release, path):
            if stat.S_ISREG(entry.status.st_mode):
                replacements.put(entry)
            elif (entry.status.st_uid, entry.status.st_gid) == (0, top.st_gid):
                entry.give(0, owner, DIRECTORY_MODE | entry.status.st_mode & _OTHERS)
    if not path:
        release.set_top(owner, DIRECTORY_MODE | (0 if public else stat.S_ISVTX))
