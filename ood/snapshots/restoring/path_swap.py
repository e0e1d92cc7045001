"""Replaces one file or directory of an app, and keeps the previous one. Blocks on the disk.

Everything is written with the app's permissions, through open directories, and follows no symlink.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from threading import Event

from ood.common.atomic import unreserved_bytes
from ood.common.progress import ProgressMeter
from ood.common.userfiles import DIRECTORY_FLAGS, PATH_FLAGS, UserIdentity, acting_as
from ood.snapshots.copying import sqlite
from ood.system.acls import Acls, write_acls
from ood.system.filecopy import copy_content, sync_disk
from ood.system.live_copy import NEW_FILE_FLAGS
from ood.system.usertree import PUBLIC_MODE, exchange

NEW = ".new"
"""Directory for the restored content until it is in place."""
PRIVATE_MODE = 0o700


@dataclass(frozen=True, kw_only=True)
class PathSwap:
    """Replaces one file or directory with a restored version, and keeps the previous one.

    :ivar source: the content to restore, in a directory that only ood's user can change.
    :ivar target: the real path to replace.
    :ivar aside: a new directory on the same mount, which gets the previous content.
    :ivar user: the user with whose permissions all files are written.
    :ivar spared: paths relative to ``target`` that stay as they are.
    :ivar acls: those of the saved files, by their paths.
    """

    source: str
    target: str
    aside: str
    user: UserIdentity
    acls: Mapping[str, Acls]
    spared: Sequence[str] = ()

    @property
    def _name(self) -> str:
        return os.path.basename(self.target)

    def prepare(self, _: Event, meter: ProgressMeter) -> int:
        """Write the content beside the live one; return its inode."""
        copy = _Copy(self.user, meter, self.acls)
        with ExitStack() as stack:
            with acting_as(self.user):
                new = stack.enter_context(_directory(f"{self.aside}/{NEW}", PRIVATE_MODE))
            copy.entry(self.source, new, self._name)
            for end in self._sidecars(self.source):
                copy.entry(self.source + end, new, self._name + end)
            sync_disk(new)
            return os.lstat(self._name, dir_fd=new).st_ino

    def discard(self, prepared: int | None = None) -> None:
        """Remove the prepared content, but never the previous one.

        :param prepared: its inode, once :meth:`swap` may have been tried.
        """
        with acting_as(self.user), suppress(OSError), _directory(self.aside) as aside:
            if prepared is None or os.lstat(f"{NEW}/{self._name}", dir_fd=aside).st_ino == prepared:
                shutil.rmtree(f"/proc/self/fd/{aside}/{NEW}")
        with acting_as(self.user), suppress(OSError):
            os.rmdir(self.aside)
            os.rmdir(os.path.dirname(self.aside))

    def swap(self) -> bool:
        """Put the prepared content in place; return whether there was a previous one."""
        with (
            acting_as(self.user),
            _directory(os.path.dirname(self.target), PUBLIC_MODE) as live,
            _directory(self.aside) as aside,
            _directory(f"{self.aside}/{NEW}") as new,
        ):
            for path in self.spared:
                self._spare(path)
            if self.spared:
                sync_disk(new)
            name = self._name
            is_in_place = self._is_release_directory(name, live) and stat.S_ISDIR(_mode(name, new))
            if is_in_place:
                old, restored = self._own_entries(name, live, new)
            else:
                old = [name] if _mode(name, live) else []
                old += (name + end for end in self._sidecars(name, live))
                restored = os.listdir(new)
            old, restored = sorted(old), sorted(restored, reverse=True)
            if old == restored == [name] and exchange(new, name, live, name):
                _move_all([(name, new, aside)])
            else:  # a database leaves first and arrives last, so it never meets another's log
                moves = [(entry, live, aside) for entry in old]
                _move_all([*moves, *((entry, new, live) for entry in restored)])
            if is_in_place:  # what is left goes with discard()
                sync_disk(live)
            else:
                os.rmdir(NEW, dir_fd=aside)
            os.fsync(aside)
            os.fsync(live)
        return bool(old)

    def _is_release_directory(self, name: str, parent: int) -> bool:
        """Whether a directory takes the app's files, but is root's and so can't be moved."""
        mode = _mode(name, parent)
        is_sticky = stat.S_ISDIR(mode) and bool(mode & stat.S_ISVTX)
        return is_sticky and os.lstat(name, dir_fd=parent).st_uid != self.user.uid

    def _own_entries(self, top: str, live: int, new: int) -> tuple[list[str], list[str]]:
        """Return the paths that leave and enter a release's directory, whose code stays."""
        old, restored, left = list[str](), list[str](), [top]
        while left:
            path = left.pop()
            with _directory(path, top=live) as here, _directory(path, PRIVATE_MODE, new) as saved:
                present, wanted = os.listdir(here), set(os.listdir(saved))
                for name in present:
                    if os.lstat(name, dir_fd=here).st_uid == self.user.uid:
                        old.append(f"{path}/{name}")
                        continue
                    wanted.discard(name)
                    is_directory = stat.S_ISDIR(_mode(name, saved) or stat.S_IFDIR)
                    if is_directory and self._is_release_directory(name, here):
                        left.append(f"{path}/{name}")
                restored += (f"{path}/{name}" for name in wanted)
        return old, restored

    @staticmethod
    def _sidecars(path: str, directory: int | None = None) -> list[str]:
        """Return the suffixes of the SQLite logs beside a path."""
        ends = () if stat.S_ISDIR(_mode(path, directory)) else sqlite.SIDECAR_SUFFIXES
        return [end for end in ends if stat.S_ISREG(_mode(path + end, directory))]

    def _spare(self, path: str) -> None:
        """Hard-link live files into the prepared content, so that one step swaps everything."""
        parent, name = os.path.split(path)
        with suppress(FileNotFoundError), _directory(f"{self.target}/{parent}") as live:
            if _mode(name, live):
                with _directory(f"{self.aside}/{NEW}/{self._name}/{parent}", PUBLIC_MODE) as new:
                    if not _mode(name, new):
                        _link(name, live, new)


@dataclass(frozen=True)
class _Copy:
    """Copies files, reading as ood and writing as the app's user."""

    user: UserIdentity
    meter: ProgressMeter
    acls: Mapping[str, Acls]

    def entry(self, source: str, directory: int, name: str) -> None:
        status = os.lstat(source)
        link = os.readlink(source) if stat.S_ISLNK(status.st_mode) else ""
        with acting_as(self.user):
            copy = _create(name, directory, status.st_mode, link)
        if copy is None:
            return
        try:
            if stat.S_ISDIR(status.st_mode):
                for inner in os.listdir(source):
                    self.entry(f"{source}/{inner}", copy, inner)
            else:
                if unreserved_bytes(os.statvfs(copy)) < status.st_size:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                with open(source, "rb", buffering=0) as file:
                    copy_content(file.fileno(), copy, status.st_size)
                self.meter.files += 1
                self.meter.bytes += status.st_size
            with acting_as(self.user):
                os.chmod(copy, _own_mode(status.st_mode))
                write_acls(copy, self.acls.get(source, {}))
                os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))
        finally:
            os.close(copy)


def _create(name: str, directory: int, mode: int, link: str) -> int | None:
    """Create an entry; return a descriptor if it can have content."""
    if stat.S_ISDIR(mode):
        os.mkdir(name, PRIVATE_MODE, dir_fd=directory)
        return os.open(name, DIRECTORY_FLAGS, dir_fd=directory)
    if stat.S_ISREG(mode):
        return os.open(name, NEW_FILE_FLAGS, 0o600, dir_fd=directory)
    if link:
        os.symlink(link, name, dir_fd=directory)
    else:
        os.mkfifo(name, mode & 0o777, dir_fd=directory)
    return None


def _own_mode(mode: int) -> int:
    """Return a mode for the app's own file; it may have been in a read-only release."""
    return mode & 0o777 | (PRIVATE_MODE if stat.S_ISDIR(mode) else 0)


def _link(name: str, source: int, target: int) -> None:
    mode = _mode(name, source)
    if stat.S_ISREG(mode) or stat.S_ISLNK(mode):
        os.link(name, name, src_dir_fd=source, dst_dir_fd=target, follow_symlinks=False)
    elif stat.S_ISDIR(mode):
        with _directory(name, top=source) as old, _directory(name, _own_mode(mode), target) as new:
            for inner in os.listdir(old):
                _link(inner, old, new)


def _move_all(moves: Sequence[tuple[str, int, int]]) -> None:
    """Move paths from one open directory to another, all or none."""
    with ExitStack() as undo:
        for path, source, target in moves:
            _move(path, source, target)
            undo.callback(_move, path, target, source)
        undo.pop_all()


def _move(path: str, source: int, target: int) -> None:
    parent, name = os.path.split(path)
    with _directory(parent, top=source) as old, _directory(parent, PUBLIC_MODE, target) as new:
        os.rename(name, name, src_dir_fd=old, dst_dir_fd=new)


def _mode(name: str, directory: int | None) -> int:
    """Return the mode of an entry; 0 if there is none."""
    try:
        return os.lstat(name, dir_fd=directory).st_mode
    except OSError as error:
        if error.errno in {errno.ENOENT, errno.ENAMETOOLONG}:
            return 0
        raise


@contextmanager
def _directory(path: str, mode: int = 0, top: int | None = None) -> Iterator[int]:
    """Open a directory whose parents needn't be readable, and mustn't be symlinks.

    :param mode: if given, missing directories are created with it.
    :param top: where the path starts; by default, at the root.
    """
    with ExitStack() as stack:
        for name in filter(None, ("/" if top is None else "", *path.split("/"))):
            is_new = mode and not _mode(name, top)
            if is_new:
                os.mkdir(name, mode, dir_fd=top)
            top = os.open(name, PATH_FLAGS | os.O_DIRECTORY, dir_fd=top)
            stack.callback(os.close, top)
            if is_new:  # whatever the umask is
                os.chmod(f"/proc/self/fd/{top}", mode)
        opened = os.open(".", DIRECTORY_FLAGS, dir_fd=top)
        stack.callback(os.close, opened)
        yield opened
