"""Directories that belong to an app's user, changed by a service that may be root.

That user may put symbolic links anywhere, at any moment.  So every step down a path opens one
directory, never a link, and works on names in that directory.
"""

from __future__ import annotations

import ctypes
import errno
import os
import posixpath
import secrets
import shutil
import stat
from collections.abc import Callable, Collection, Container, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import chain, count, islice
from pathlib import Path
from typing import BinaryIO, NamedTuple

from ood.common import userfiles
from ood.model.data.persistent_files import FileVersion
from ood.system import listing
from ood.system.accounts import SystemUser
from ood.system.filecopy import SINGLE_SYNCS_MAX, have_same_content, sync_disk

DIRECTORY_MODE = 0o750
"""Mode of new directories: only the app may read its data."""
PUBLIC_MODE = 0o755
"""Mode of directories that a build would have created: proxy processes serve files only from such
ones.
"""
FILE_MODE = 0o640
BLOCKED = frozenset({errno.EEXIST, errno.ENOTDIR, errno.ELOOP})
"""Errors that mean that a file or link is in the way."""
SWAPS_MAX = 100
"""Attempts to put back an app's file; one fails only if the app saves it at that instant."""
MOVING = ".ood-moving"
"""Name of the temporary links of :meth:`UserTree.move_and_link`."""
_FRESH = f"{MOVING}.new"

_RENAME_EXCHANGE = 2
_libc = ctypes.CDLL(None, use_errno=True)


class Owner(NamedTuple):
    """The user and group IDs of a file."""

    uid: int
    gid: int


def chown_tree(top: Path, before: Owner, after: Owner) -> None:
    """Recursively replace the user and group ``before`` with ``after`` on the files in ``top``.

    Other IDs stay as they are. Symbolic links aren't followed, and other users' hard-linked files
    are skipped.
    """
    handle = os.open(top, userfiles.DIRECTORY_FLAGS)
    try:
        # The top comes last, because its owner tells whether anything is left to do.
        for _, inner, names, directory in os.fwalk(".", topdown=False, dir_fd=handle):
            for name in (*inner, *names, "."):
                with suppress(FileNotFoundError):  # the app is running
                    _give(name, directory, before, after)
    finally:
        os.close(handle)


def _give(name: str, directory: int, before: Owner, after: Owner) -> None:
    descriptor = os.open(name, userfiles.PATH_FLAGS, dir_fd=directory)
    try:
        status = os.fstat(descriptor)
        if status.st_uid != before.uid and status.st_nlink > 1 and stat.S_ISREG(status.st_mode):
            return  # a hard link, possibly to a file outside the tree
        uid = after.uid if status.st_uid == before.uid else status.st_uid
        gid = after.gid if status.st_gid == before.gid else status.st_gid
        if (uid, gid) != (status.st_uid, status.st_gid):
            os.chown(
                f"/proc/self/fd/{descriptor}", uid, gid
            )  # the name may refer to another file now
    finally:
        os.close(descriptor)


def change_owner(directory: Path, uid: int, gid: int | None = None) -> int:
    """Give a directory and its owner's files to another user; return the previous owner.

    :param gid: the new group; None keeps the old one.
    """
    status = directory.stat(follow_symlinks=False)
    before = Owner(userfiles.effective_owner(status), status.st_gid)
    after = Owner(uid, before.gid if gid is None else gid)
    if after != before:
        chown_tree(directory, before, after)
    return before.uid


class TreeEntry(NamedTuple):
    """A file, link or directory in a :class:`UserTree`, with its status when it was found.

    :ivar path: relative to the top of the tree.
    :ivar directory: a descriptor of the parent directory, in which the entry is called ``name``.
    """

    path: str
    directory: int
    name: str
    status: os.stat_result

    def opened(self) -> listing.RegularFile:
        """Open a regular file for reading; yield None for anything else, or if it was replaced."""
        return listing.RegularFile(self.directory, self.name, self.status)

    def give(self, uid: int, owner: Owner, mode: int) -> None:
        """Give a directory or link of the user ``uid`` to ``owner``; a directory gets ``mode``."""
        with _IfReachable():
            descriptor = os.open(self.name, userfiles.PATH_FLAGS, dir_fd=self.directory)
            try:
                status, pinned = os.fstat(descriptor), f"/proc/self/fd/{descriptor}"
                is_directory = stat.S_ISDIR(status.st_mode)
                if status.st_uid == uid and (is_directory or stat.S_ISLNK(status.st_mode)):
                    os.chown(pinned, *owner)
                    if is_directory:
                        os.chmod(pinned, mode)
            finally:
                os.close(descriptor)


class UserTree:
    """Safe access to a directory tree that an app can change: no link is ever followed.

    :param top: root of the tree; only ood's user can change this path.
    :param owner: owner of everything created here.
    :param below: the subdirectory of ``top`` to work in; by default ``top`` itself.
    :param mode: mode of the directories that are created.
    :ivar path: path of the directory.
    """

    def __init__(
        self, top: Path, owner: SystemUser, below: str = "", *, mode: int = DIRECTORY_MODE
    ) -> None:
        self._mode = mode
        self.path = top / below
        self.owner = owner
        self._handle = os.open(top, userfiles.DIRECTORY_FLAGS)
        for name in filter(None, below.split("/")):
            parent = self._handle
            try:
                self._handle = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=parent)
            finally:
                os.close(parent)

    def __enter__(self) -> UserTree:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._handle)

    @contextmanager
    def parent(self, path: str, *, make: bool = False) -> Iterator[tuple[int, str]]:
        """Yield the open parent directory of ``path``, and the name in it.

        :param make: whether to create missing directories.
        :raises OSError: a directory is missing, or is a link.
        """
        *directories, last = path.split("/")
        handle = os.dup(self._handle)
        try:
            for name in directories:
                try:
                    inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=handle)
                except FileNotFoundError:
                    if not make:
                        raise
                    self._make(handle, name)
                    inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=handle)
                os.close(handle)
                handle = inner
            yield handle, last
        finally:
            os.close(handle)

    def _make(self, handle: int, name: str) -> None:
        with suppress(FileExistsError), self._creating(handle, name):
            os.mkdir(name, self._mode, dir_fd=handle)

    @contextmanager
    def _creating(self, handle: int, name: str) -> Iterator[None]:
        """Act as the directory's owner: a chown after creating a file could hit another file.

        What is created in a read-only directory belongs to the app, too.
        """
        status, owner = os.fstat(handle), self.owner
        is_read_only = status.st_uid == 0 != owner.uid and status.st_gid == owner.gid
        if is_read_only and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            yield
            os.chown(name, owner.uid, owner.gid, dir_fd=handle, follow_symlinks=False)
            return
        is_own = is_read_only or status.st_uid == owner.uid
        with userfiles.acting_as(
            owner.identity if is_own else userfiles.identity_of(status.st_uid)
        ):
            yield

    def top_status(self) -> os.stat_result:
        return os.fstat(self._handle)

    def set_top(self, owner: Owner, mode: int) -> None:
        """Change the owner and mode of the tree's own directory.

        It is never root's with a mode that the app has chosen: see ``userfiles.effective_owner``.
        """
        os.fchown(self._handle, owner.uid or userfiles.NOBODY, owner.gid)
        os.fchmod(self._handle, mode)
        os.fchown(self._handle, *owner)

    def entries(self, path: str = "", only: Container[str] | None = None) -> Iterator[TreeEntry]:
        """Yield ``path`` and all below it, each directory after its content, but not the top.

        :param only: the paths below it that are of interest.
        """
        with self.parent(path or ".") as (above, last):
            top = _entry(path, above, last)
            if top is not None and stat.S_ISDIR(top.status.st_mode):
                walk = os.fwalk(last, topdown=False, onerror=_raise, dir_fd=above)
                for directory, inner, names, handle in walk:
                    prefix = f"{path}{directory[len(last) :]}/".lstrip("/")
                    wanted = (n for n in (*inner, *names) if only is None or prefix + n in only)
                    found = (_entry(prefix + name, handle, name) for name in wanted)
                    yield from filter(None, found)
            if top is not None and path:
                yield top

    def files(
        self,
        closed: Collection[str] = (),
        on_executable: Callable[[str], None] = lambda _: None,
        cache: listing.DirectoryCache | None = None,
    ) -> dict[str, FileVersion]:
        """Return all files, links and empty directories.

        :param closed: directories to list as if they were empty: names, or paths with a slash.
        :param on_executable: called with each file that has an execute bit.
        :param cache: what earlier listings have read.
        :raises OSError: a directory can't be read.
        """
        cache = cache or listing.DirectoryCache()
        return cache.files(self._handle, closed, on_executable, self.owner.uid)

    def scan(self, closed: Collection[str] = ()) -> Iterator[tuple[str, os.DirEntry[str]]]:
        """Yield all entries with their paths; this reads only directories, and keeps no list."""
        return listing.scan(self._handle, closed)

    def version(self, path: str) -> FileVersion | None:
        """Return the version of a file or link; None for anything else."""
        with _IfReachable(), self.parent(path) as (handle, name):
            return listing.file_version(handle, name, os.lstat(name, dir_fd=handle))
        return None

    def status(self, path: str) -> os.stat_result | None:
        """Return the status of ``path`` itself; None if it is missing, or behind a link."""
        with _IfReachable(), self.parent(path) as (handle, name):
            return os.stat(name, dir_fd=handle, follow_symlinks=False)
        return None

    def is_real(self, path: str) -> bool:
        """Whether there is a file or directory at ``path``, not a link."""
        status = self.status(path)
        return status is not None and not stat.S_ISLNK(status.st_mode)

    def is_directory(self, path: str) -> bool:
        status = self.status(path)
        return status is not None and stat.S_ISDIR(status.st_mode)

    def names(self, directory: str) -> list[str]:
        with self.parent(f"{directory}/") as (handle, _):
            return sorted(os.listdir(handle))

    def link_text(self, path: str) -> str | None:
        """Return the target of a link; None for anything else."""
        with _IfReachable(), self.parent(path) as (handle, name):
            return os.readlink(name, dir_fd=handle)
        return None

    def first_link(self, path: str) -> str | None:
        """Return ``path``, or the part of it, that is a link; None if it leads through none."""
        return listing.first_link(self._handle, path)

    def relative(self, path: str, target: Path) -> str:
        """Return the text for a link at ``path`` that leads to ``target``."""
        return os.path.relpath(target, (self.path / path).parent)

    @contextmanager
    def opened(self, path: str) -> Iterator[int | None]:
        """Open a regular file for reading; yield None for anything else."""
        with ExitStack() as stack:
            file = None
            with _IfReachable(), self.parent(path) as (handle, name):
                file = stack.enter_context(listing.RegularFile(handle, name))
            yield file

    def head(self, path: str, size: int) -> bytes:
        """Return the first bytes of a regular file; none for anything else."""
        with self.opened(path) as file:
            return b"" if file is None else os.pread(file, min(size, os.fstat(file).st_size), 0)

    def has_same_content(self, path: str, other: UserTree, other_path: str) -> bool:
        """Whether two files have the same content, or two links the same target."""
        with self.opened(path) as first, other.opened(other_path) as second:
            if first is not None and second is not None:
                return os.path.sameopenfile(first, second) or have_same_content(first, second)
        text = self.link_text(path)
        return text is not None and text == other.link_text(other_path)

    def is_same_file(self, path: str, other: UserTree, other_path: str) -> bool:
        first, second = self.status(path), other.status(other_path)
        return first is not None and second is not None and os.path.samestat(first, second)

    def copy_status(self, directory: str, model: os.stat_result) -> None:
        """Give one of the owner's directories the permissions and times of another."""
        with _IfReachable(), self.parent(f"{directory}/") as (handle, _):
            if os.fstat(handle).st_uid == model.st_uid == self.owner.uid:
                os.fchmod(handle, model.st_mode & 0o777 | stat.S_IRWXU)
                os.utime(handle, ns=(model.st_atime_ns, model.st_mtime_ns))

    def make_directory(self, path: str) -> None:
        with self.parent(path, make=True) as (handle, name):
            self._make(handle, name)

    def write(self, path: str, data: bytes, *, mode: int = FILE_MODE) -> None:
        with self.created(path, mode=mode) as file:
            file.write(data)

    @contextmanager
    def created(self, path: str, *, mode: int = FILE_MODE) -> Iterator[BinaryIO]:
        """Create a file and its parent directories.

        :raises FileExistsError: ``path`` already exists.
        """
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        with self.parent(path, make=True) as (handle, name):
            with self._creating(handle, name):
                descriptor = os.open(name, flags, mode, dir_fd=handle)
            with open(descriptor, "wb") as file:
                yield file

    def sync(self, paths: Iterable[str]) -> None:
        """Wait until these files are on disk; for many, that takes the whole file system."""
        first = [*islice(paths, SINGLE_SYNCS_MAX + 1)]
        if len(first) > SINGLE_SYNCS_MAX:
            sync_disk(self._handle)
            return
        for path in first:
            with self.opened(path) as file:
                if file is not None:
                    os.fsync(file)

    def move_from(self, other: UserTree, path: str, to: str | None = None) -> None:
        """Move ``path`` from the tree ``other`` to the path ``to``, by default the same."""
        with other.parent(path) as (from_, name), self.parent(to or path, make=True) as (into, new):
            os.rename(name, new, src_dir_fd=from_, dst_dir_fd=into)

    def move_and_link(self, other: UserTree, path: str, to: str) -> None:
        """Move ``path`` from the tree ``other`` to ``to``, and leave a link in its place.

        A running app never finds ``path`` missing, nor ``to`` if that is a link to ``path``: the
        link that is swapped leads to a temporary one beside it, and so works in both places. After
        a crash, call :meth:`finish_move` for both.

        :raises FileExistsError: ``to`` is a file or directory.
        """
        text, back = other.relative(path, self.path / to), self.link_text(to)
        try:
            if back is None:
                self.symlink(to, text)
            else:
                other.replace_link(_beside(path, MOVING), text)
                self.replace_link(_beside(to, MOVING), back)
                self.replace_link(to, MOVING)
            with other.parent(path) as (from_, name), self.parent(to) as (into, new):
                if exchange(from_, name, into, new):
                    return
                os.unlink(new, dir_fd=into)
            try:
                self.move_from(other, path, to)
            except OSError:
                if back is not None:
                    self.symlink(to, back)
                raise
            with suppress(FileExistsError):  # the app has created it again, which is found later
                other.symlink(path, text)
        finally:
            for tree, link in ((self, to), (other, path)):
                tree.finish_move(link)
                tree.forget_move(link)

    def finish_move(self, path: str) -> None:
        if self.link_text(path) == MOVING and (text := self.link_text(_beside(path, MOVING))):
            with suppress(FileExistsError):
                self.replace_link(path, text)

    def forget_move(self, path: str) -> None:
        """Remove the temporary links beside ``path``, once no entry there needs them."""
        for name in (MOVING, _FRESH):
            if self.link_text(_beside(path, name)):
                self.remove(_beside(path, name))

    def replace_link(self, path: str, text: str) -> None:
        """Create a link, or change one atomically.

        :raises FileExistsError: ``path`` is no link, as when the app has just saved a file there.
        """
        fresh = _beside(path, _FRESH)
        self.remove(fresh)
        self.symlink(fresh, text)
        link = self.status(fresh)
        with self.parent(fresh) as first, self.parent(path) as second:
            if not exchange(*first, *second):
                self.move_from(self, fresh, path)
                return
        was_saved = self.swap_back(path, self, fresh, link)
        self.remove(fresh)
        if was_saved:
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)

    def swap_back(
        self, path: str, other: UserTree, other_path: str, inserted: os.stat_result | None
    ) -> bool:
        """Undo a swap that took a file from ``path`` instead of a link; return whether it did.

        An app may rename a file over a link at any time, and no rename is conditional. If it does
        so again meanwhile, its latest file ends up at ``path``.

        :param inserted: what the swap has put at ``path``.
        """
        if not other.is_real(other_path):
            return False
        for _ in range(SWAPS_MAX):
            taken = other.status(other_path)
            self.swap(path, other, other_path)
            returned = other.status(other_path)
            if returned is None or (inserted and os.path.samestat(returned, inserted)):
                break
            inserted = taken
        return True

    def swap(self, path: str, other: UserTree, other_path: str) -> None:
        """Exchange two files or directories, atomically if the file system can."""
        with self.parent(path) as first, other.parent(other_path) as second:
            if exchange(*first, *second):
                return
        spare = other.unused_path(other_path)
        (other.move_from if self.is_directory(path) else other.hard_link)(self, path, spare)
        self.move_from(other, other_path, path)
        other.move_from(other, spare, other_path)

    def symlink(self, path: str, text: str) -> None:
        """Create a link and its parent directories.

        :raises FileExistsError: ``path`` already exists.
        """
        with self.parent(path, make=True) as (handle, name), self._creating(handle, name):
            os.symlink(text, name, dir_fd=handle)

    def hard_link(self, other: UserTree, path: str, to: str, *, replace: bool = False) -> None:
        """Hard-link ``path`` from the tree ``other`` to the path ``to``.

        :raises FileExistsError: ``to`` exists, and isn't to be replaced.
        """
        with other.parent(path) as (from_, name), self.parent(to, make=True) as (into, new):
            fresh = f".ood-{secrets.token_hex(8)}.tmp" if replace else new
            os.link(name, fresh, src_dir_fd=from_, dst_dir_fd=into, follow_symlinks=False)
            if replace:
                os.rename(fresh, new, src_dir_fd=into, dst_dir_fd=into)

    def unused_path(self, path: str) -> str:
        """Return ``path``, or a similar one if it exists."""
        candidates = chain((path,), (f"{path}.{number}" for number in count(1)))
        return next(candidate for candidate in candidates if self.status(candidate) is None)

    def remove(self, path: str) -> None:
        """Remove a file, link or whole directory, if it exists."""
        with suppress(FileNotFoundError), self.parent(path) as (handle, name):
            try:
                os.unlink(name, dir_fd=handle)
            except IsADirectoryError:
                shutil.rmtree(f"/proc/self/fd/{handle}/{name}")

    def remove_empty(self, directories: Iterable[str]) -> None:
        """Remove directories, up to the first that isn't empty."""
        with suppress(OSError):
            for directory in directories:
                with self.parent(directory) as (handle, name):
                    os.rmdir(name, dir_fd=handle)


def _beside(path: str, name: str) -> str:
    return posixpath.join(posixpath.dirname(path), name)


class _IfReachable:
    """Skips the rest of a block whose path is missing, behind a link, or of the wrong kind."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, OSError) and error.errno in listing.UNREACHABLE


def _raise(error: OSError) -> None:
    with _IfReachable():  # the app is running
        raise error


def _entry(path: str, handle: int, name: str) -> TreeEntry | None:
    try:
        return TreeEntry(path, handle, name, os.stat(name, dir_fd=handle, follow_symlinks=False))
    except FileNotFoundError:  # the app is running
        return None


def exchange(first: int, first_name: str, second: int, second_name: str) -> bool:
    """Swap two directory entries atomically; return False if the system can't.

    ``first`` and ``second`` are descriptors of the directories that contain the names.
    """
    rename = getattr(_libc, "renameat2", None)
    names = os.fsencode(first_name), os.fsencode(second_name)
    return rename is not None and rename(first, names[0], second, names[1], _RENAME_EXCHANGE) == 0
