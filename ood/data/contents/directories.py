"""Replaces the content of a site's directories."""

from __future__ import annotations

import os
import secrets
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from shlex import quote
from threading import Event

from ood.common import userfiles
from ood.common.userfiles import remove_tree
from ood.data.contents.copying import Owner, TreeCopy
from ood.errors import ConflictError
from ood.model.written import STAGING
from ood.system.cloning import sync_disk
from ood.system.mounts import mounts_below

COPYING, NEW, MOVING, OLD = "copying", "new", "moving", "old"
"""Staging subdirectories: the new content while incomplete, once complete, and while being moved
into place; and the previous content.
"""
LATE = ".late"
"""Suffix of files that were written during the exchange."""


@contextmanager
def opened(path: str) -> Iterator[int]:
    """Yield an open directory, resolved with the rights of the user who can change the path.

    :raises OSError: it doesn't exist.
    """
    with userfiles.directory(path) as handle:
        fd = os.dup(handle)
    try:
        yield fd
    finally:
        os.close(fd)


def has_closed_parent(path: str) -> bool:
    """Whether a directory above ``path``, such as a private home, keeps other users out."""
    parents = reversed(Path(os.path.realpath(path)).parents)
    return any(not parent.stat().st_mode & stat.S_IXOTH for parent in parents)


def _foreign(path: str) -> ConflictError:
    """Explain why root doesn't write in a directory that another user could have put there."""
    if os.path.realpath(path) != os.path.normpath(path):
        reason = f"{path} leads to another user's directory"
        return ConflictError(reason, "set the site's cwd to the directory itself")
    return ConflictError(
        f"{path} belongs to root, but another user can replace it",
        f"give it to that user: chown -R {quote(str(userfiles.owner_of(path)))} {quote(path)}",
    )


class ReplaceableDirectory:
    """A directory whose whole content can be replaced; all methods block on the disk.

    The next content is prepared in a subdirectory that only ood's user can access. The replacement
    then consists of renames, which work on a full disk, and can be repeated after an interruption.

    :raises OodError: root can't write there safely.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        with opened(path) as fd:
            owner = userfiles.keeper_of(os.fstat(fd))
            if os.geteuid() == 0 and owner != userfiles.owner_of(path):
                raise _foreign(path)
            self._fd = os.dup(fd)

    def __enter__(self) -> ReplaceableDirectory:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._fd)

    def prepare(
        self,
        copy: Path | None,
        owner: Callable[[int, int], Owner],
        interrupt: Event,
        *,
        spent: bool = False,
        closed: bool = False,
    ) -> None:
        """Prepare the next content.

        :param copy: None leaves the directory empty.
        :param spent: whether the files of ``copy`` aren't needed afterwards.
        :param closed: whether to keep other users out, whatever the mode of ``copy`` is.
        :raises OodError: there isn't enough space, or something can't be replaced.
        """
        for point in mounts_below(f"/proc/self/fd/{self._fd}"):
            reason = f"{point} is a mount point, which can't be replaced"
            raise ConflictError(reason, "unmount it first")
        self.discard(interrupt)
        os.mkdir(STAGING, 0o700, dir_fd=self._fd)
        with self._staging() as staging:
            os.mkdir(OLD, 0o700, dir_fd=staging)
            os.mkdir(COPYING, 0o700, dir_fd=staging)
            if copy is None:
                os.chmod(COPYING, stat.S_IMODE(os.fstat(self._fd).st_mode), dir_fd=staging)
            else:
                with opened(str(copy)) as source:
                    work = TreeCopy(None, owner=owner, interrupt=interrupt, spent=spent)
                    work.copy(source, f"/proc/self/fd/{staging}/{COPYING}", str(copy))
            if closed:
                mode = stat.S_IMODE(os.stat(COPYING, dir_fd=staging).st_mode)
                os.chmod(COPYING, mode & ~stat.S_IRWXO, dir_fd=staging)
            sync_disk(staging)
            os.rename(COPYING, NEW, src_dir_fd=staging, dst_dir_fd=staging)

    def _take_over(self, saved: os.stat_result) -> None:
        """Give the directory the owner and mode of the saved one, if its disk has such things."""
        present = os.fstat(self._fd)
        is_given = os.geteuid() == 0 and userfiles.keeper_of(saved) != 0
        with suppress(PermissionError):
            # The mode comes first: for another group, chmod drops the setgid bit.
            if (is_given or present.st_uid == saved.st_uid) and present.st_mode != saved.st_mode:
                os.fchmod(self._fd, stat.S_IMODE(saved.st_mode))
            if is_given:
                os.fchown(self._fd, saved.st_uid, saved.st_gid)

    @contextmanager
    def _staging(self) -> Iterator[int]:
        staging = os.open(STAGING, userfiles.DIRECTORY_FLAGS, dir_fd=self._fd)
        try:
            status = os.fstat(staging)
            if status.st_uid != os.geteuid() or status.st_mode & 0o077:
                raise ConflictError(
                    f"another program has changed {self._path}/{STAGING}", "remove it"
                )
            yield staging
        finally:
            os.close(staging)

    def replace(self, spared: Iterable[str] = ()) -> None:
        """Swap in the new content, unless that is already done.

        :param spared: real paths of directories that keep their content, if they are inside.
        """
        top = os.readlink(f"/proc/self/fd/{self._fd}")
        with (
            suppress(FileNotFoundError),
            self._staging() as staging,
            _inner(staging, NEW) as new,
            _inner(staging, OLD) as old,
        ):
            for path in sorted({*spared}):
                if path.startswith(f"{top}/"):
                    with suppress(FileNotFoundError):  # it has been moved already
                        _carry(path.removeprefix(f"{top}/").split("/"), self._fd, new, old)
            self._take_over(os.fstat(new))
        self._exchange()

    def _exchange(self) -> None:
        with suppress(FileNotFoundError), self._staging() as staging:
            with _inner(staging, OLD) as old:
                if NEW in os.listdir(staging):
                    for name in os.listdir(self._fd):
                        if name != STAGING:
                            os.rename(name, name, src_dir_fd=self._fd, dst_dir_fd=old)
                    os.rename(NEW, MOVING, src_dir_fd=staging, dst_dir_fd=staging)
                if MOVING in os.listdir(staging):
                    with _inner(staging, MOVING) as moving:
                        for name in os.listdir(moving):
                            self._put(name, moving, old)
                    os.rmdir(MOVING, dir_fd=staging)
            sync_disk(staging)

    def _put(self, name: str, moving: int, old: int) -> None:
        """Move an entry into place, even if a program has just created another with its name."""
        with suppress(FileNotFoundError):
            os.rename(name, f"{name}{LATE}", src_dir_fd=self._fd, dst_dir_fd=old)
        os.rename(name, name, src_dir_fd=moving, dst_dir_fd=self._fd)

    def empty(self, interrupt: Event) -> None:
        """Remove all content."""
        self.discard(interrupt)
        os.mkdir(STAGING, 0o700, dir_fd=self._fd)
        with self._staging() as staging:
            for name in (OLD, NEW):
                os.mkdir(name, 0o700, dir_fd=staging)
        self._exchange()
        self.discard(interrupt)

    def discard(self, interrupt: Event) -> None:
        """Remove the prepared and the previous content.

        :raises OSError: it failed, or was interrupted.
        """
        with suppress(FileNotFoundError), self._staging() as staging:
            for name in os.listdir(staging):
                remove_tree(f"/proc/self/fd/{staging}/{name}", interrupt)
            os.rmdir(STAGING, dir_fd=self._fd)


@contextmanager
def _inner(directory: int, name: str) -> Iterator[int]:
    """Yield an open subdirectory."""
    inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=directory)
    try:
        yield inner
    finally:
        os.close(inner)


def _carry(names: Sequence[str], live: int, new: int, old: int) -> None:
    """Move a live subdirectory into the new content, in place of what that has there."""
    name, *below = names
    status = os.stat(name, dir_fd=live, follow_symlinks=False)
    if not stat.S_ISDIR(status.st_mode):
        return
    with suppress(FileNotFoundError):
        if not (below and stat.S_ISDIR(os.stat(name, dir_fd=new, follow_symlinks=False).st_mode)):
            os.rename(name, secrets.token_hex(), src_dir_fd=new, dst_dir_fd=old)
    if not below:
        os.rename(name, name, src_dir_fd=live, dst_dir_fd=new)
        return
    if name not in os.listdir(new):
        os.mkdir(name, 0o700, dir_fd=new)
        os.chown(name, status.st_uid, status.st_gid, dir_fd=new)
        os.chmod(name, stat.S_IMODE(status.st_mode), dir_fd=new)
    with _inner(live, name) as inner_live, _inner(new, name) as inner_new:
        _carry(below, inner_live, inner_new, old)
