"""Directories that belong to an app's user, changed by a service that may be root.

That user may put symbolic links anywhere, at any moment.  So every step down a path opens one
directory, never a link, and works on names in that directory.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from ood.common import userfiles
from ood.procmon.core.written import UNWATCHED, Version
from ood.procmon.system.accounts import SystemUser

DIRECTORY_MODE = 0o750
"""Mode of new directories: only the app may read its data."""
FILE_MODE = 0o640


class Owner(NamedTuple):
    uid: int
    gid: int


def give_all(top: Path, before: Owner, after: Owner) -> None:
    """Change the owner and group of everything in ``top``, except other users' files."""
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
    before = Owner(status.st_uid, status.st_gid)
    after = Owner(uid, before.gid if gid is None else gid)
    if after != before:
        give_all(directory, before, after)
    return before.uid


class Tree:
    """A directory tree that is accessed through an open directory.

    :param top: root of the tree; only ood's user can change this path.
    :param below: the directory, relative to ``top``.
    :param owner: owner of everything created here.
    :ivar path: path of the directory.
    """

    def __init__(self, top: Path, owner: SystemUser, below: str = "") -> None:
        self.path = top / below
        self._owner = owner
        self._handle = os.open(top, userfiles.DIRECTORY_FLAGS)
        for name in filter(None, below.split("/")):
            parent = self._handle
            try:
                self._handle = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=parent)
            finally:
                os.close(parent)

    def __enter__(self) -> Tree:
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
                if make:
                    self._make(handle, name)
                inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=handle)
                os.close(handle)
                handle = inner
            yield handle, last
        finally:
            os.close(handle)

    def _make(self, handle: int, name: str) -> None:
        with suppress(FileExistsError), self._as_owner_of(handle):
            os.mkdir(name, DIRECTORY_MODE, dir_fd=handle)

    def _as_owner_of(self, handle: int) -> AbstractContextManager[None]:
        """Act as the directory's owner: a chown after creating a file could hit another file."""
        uid, owner = os.fstat(handle).st_uid, self._owner
        same = uid == owner.uid
        return userfiles.acting_as(owner.identity if same else userfiles.identity_of(uid))

    def files(self) -> dict[str, Version]:
        """Return all files except those that each release reinstalls."""
        found: dict[str, Version] = {}
        for directory, inner, names, handle in os.fwalk(".", dir_fd=self._handle):
            inner[:] = [name for name in inner if name not in UNWATCHED]
            for name in names:
                try:
                    status = os.stat(name, dir_fd=handle, follow_symlinks=False)
                except FileNotFoundError:
                    continue  # it was removed meanwhile
                if stat.S_ISREG(status.st_mode):
                    path = f"{directory}/{name}".removeprefix("./")
                    found[path] = (status.st_mtime_ns, status.st_size)
        return found

    def links_into(self, other: Tree, directory: str) -> list[str]:
        """Return the links below ``directory`` that lead to the same path in the tree ``other``."""
        found = []
        with self.parent(directory) as (above, top), suppress(NotADirectoryError):
            start = os.open(top, userfiles.DIRECTORY_FLAGS, dir_fd=above)
            try:
                for place, inner, names, handle in os.fwalk(".", dir_fd=start):
                    for name in (*inner, *names):
                        path = os.path.normpath(f"{directory}/{place}/{name}")
                        with suppress(OSError):  # it isn't a link
                            target = os.readlink(name, dir_fd=handle)
                            if target == self._relative(path, other.path / path):
                                found.append(path)
            finally:
                os.close(start)
        return found

    def _relative(self, path: str, target: Path) -> str:
        return os.path.relpath(target, (self.path / path).parent)

    def is_real(self, path: str) -> bool:
        """Whether there is a file or directory at ``path``, not a link."""
        try:
            with self.parent(path) as (handle, name):
                mode = os.stat(name, dir_fd=handle, follow_symlinks=False).st_mode
        except OSError as error:
            if error.errno in {errno.ENOENT, errno.ENOTDIR, errno.ELOOP}:
                return False
            raise
        return not stat.S_ISLNK(mode)

    def make_directory(self, path: str) -> None:
        with self.parent(path, make=True) as (handle, name):
            self._make(handle, name)

    def write(self, path: str, data: bytes, *, mode: int = FILE_MODE) -> None:
        """Create a file and its parent directories.

        :raises FileExistsError: ``path`` already exists.
        """
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        with self.parent(path, make=True) as (handle, name):
            with self._as_owner_of(handle):
                descriptor = os.open(name, flags, mode, dir_fd=handle)
            with open(descriptor, "wb") as file:
                file.write(data)

    def take(self, other: Tree, path: str) -> None:
        """Move ``path`` from the tree ``other`` to the same path in this tree.

        An existing file is replaced; an existing directory is renamed, because its content may
        matter.
        """
        with other.parent(path) as (from_, name), self.parent(path, make=True) as (to, _):
            try:
                os.rename(name, name, src_dir_fd=from_, dst_dir_fd=to)
            except OSError as error:
                if error.errno not in {errno.ENOTEMPTY, errno.EEXIST, errno.EISDIR, errno.ENOTDIR}:
                    raise
                os.rename(name, _free(to, name), src_dir_fd=to, dst_dir_fd=to)
                os.rename(name, name, src_dir_fd=from_, dst_dir_fd=to)

    def link(self, path: str, target: Path) -> None:
        """Create a symbolic link to ``target`` at ``path``, replacing any existing entry."""
        relative = self._relative(path, target)
        with self.parent(path, make=True) as (handle, name):
            self._remove(handle, name)
            with self._as_owner_of(handle):
                os.symlink(relative, name, dir_fd=handle)

    def join(self, other: Tree, path: str) -> None:
        """Hard-link ``path`` from the tree ``other``, replacing any existing entry."""
        with other.parent(path) as (from_, name), self.parent(path, make=True) as (to, _):
            self._remove(to, name)
            os.link(name, name, src_dir_fd=from_, dst_dir_fd=to, follow_symlinks=False)

    def remove(self, path: str) -> None:
        with self.parent(path) as (handle, name):
            self._remove(handle, name)

    @staticmethod
    def _remove(handle: int, name: str) -> None:
        try:
            os.unlink(name, dir_fd=handle)
        except FileNotFoundError:
            return
        except IsADirectoryError:
            shutil.rmtree(f"/proc/self/fd/{handle}/{name}")


def _free(handle: int, name: str) -> str:
    """Return an unused name like ``name``."""
    taken = set(os.listdir(handle))
    numbered = (f"{name}.{number}" for number in range(1, 1 << 31))
    return next(candidate for candidate in numbered if candidate not in taken)
