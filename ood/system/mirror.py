"""Copies files from anywhere on a server, and puts back those that are missing; blocks on the disk.

A mirror is a private directory that has each file below its real path, with its owner and mode.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from ood.common import userfiles
from ood.common.userfiles import DIRECTORY_FLAGS, FILE_FLAGS, LINKS_MAX, PATH_FLAGS

FILE_BYTES_MAX = 64 << 20
"""Largest file to add: configuration files, keys and lists of passwords are far smaller."""
PARTIAL = ".ood-partial"
"""Name of a file while it is written."""

MapOwner = Callable[[int, int], tuple[int, int]]


def _real_path(descriptor: int) -> str:
    return os.readlink(f"/proc/self/fd/{descriptor}")


def _give(target: int | Path, status: os.stat_result, owner: tuple[int, int]) -> None:
    """Set an owner, and a mode that lets no program run as that owner."""
    if os.geteuid() == 0:
        os.chown(target, *owner)
    os.chmod(target, status.st_mode & (0o3777 if stat.S_ISDIR(status.st_mode) else 0o777))


@dataclass
class Mirror:
    """Adds files to a mirror, as whoever can change their paths.

    Names, content and owners are all taken from open descriptors, so they can't be mixed up.

    :ivar spared: the real paths of directories to leave out.
    :ivar users: the owners of all that was added; likewise ``groups``.
    """

    top: Path
    spared: Collection[str] = ()
    users: set[int] = field(default_factory=set)
    groups: set[int] = field(default_factory=set)

    def add_file(self, path: str) -> None:
        """Add a file, and the way to it.

        :raises OSError: it is missing, unreadable or too large.
        """
        with open(userfiles.open_file(path, keys=True), "rb") as file:
            real, status = _real_path(file.fileno()), os.fstat(file.fileno())
            content = file.read(FILE_BYTES_MAX + 1)
        if len(content) > FILE_BYTES_MAX:
            raise OSError(errno.EFBIG, os.strerror(errno.EFBIG), path)
        self.add_way(path)
        if not os.path.lexists(copy := self._place(real)):
            copy.write_bytes(content)
            self._own(copy, status)
            os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))

    def add_way(self, path: str, links: int = 0) -> None:
        """Add the directories and links that lead to a path, as far as they exist."""
        for part in reversed((Path(path), *Path(path).parents)[:-1]):
            try:
                real, status, target = _inspect(part)
                is_new = not os.path.lexists(copy := self._place(real))
            except OSError:
                return
            if real in self.spared:
                return
            if is_new and stat.S_ISDIR(status.st_mode):
                copy.mkdir()
                self._own(copy, status)
            elif is_new and target and links < LINKS_MAX:
                copy.symlink_to(target)
                self._own(copy, status)
                self.add_way(os.path.join(os.path.dirname(real), target), links + 1)

    def _place(self, real: str) -> Path:
        """Return the place for a real path, to which no link in the mirror leads."""
        self.top.mkdir(mode=0o700, exist_ok=True)
        copy = self.top.resolve() / real.lstrip("/")
        if copy.parent.resolve() != copy.parent or not copy.parent.is_dir():
            raise OSError(errno.EAGAIN, "it was moved meanwhile", real)
        return copy

    def _own(self, copy: Path, status: os.stat_result) -> None:
        self.users.add(status.st_uid)
        self.groups.add(status.st_gid)
        if not copy.is_symlink():
            _give(copy, status, (status.st_uid, status.st_gid))
        elif os.geteuid() == 0:
            os.lchown(copy, status.st_uid, status.st_gid)


def _inspect(path: Path) -> tuple[str, os.stat_result, str]:
    """Return an entry's real path and status, and its target if it is a link."""
    with userfiles.open_parent(path, follow=False, keys=True) as (parent, name):
        entry = os.open(name, PATH_FLAGS, dir_fd=parent)
    try:
        status = os.fstat(entry)
        target = os.readlink("", dir_fd=entry) if stat.S_ISLNK(status.st_mode) else ""
        return _real_path(entry), status, target
    finally:
        os.close(entry)


@dataclass
class Merge:
    """Puts back the entries that a directory lacks. It replaces none, and follows no user's link.

    :ivar owners: maps a saved entry's owner and group to this server's.
    :ivar differing: the paths that exist, but aren't as they were saved.
    """

    owners: MapOwner = lambda uid, gid: (uid, gid)
    differing: list[str] = field(default_factory=list)

    def run(self, source: Path, path: str, base: Path = Path("/")) -> None:
        """Merge a private directory into ``path``, whose parent exists.

        :param base: the directory that stands for ``/``.
        :raises OSError: something can't be written; the entries before it stay.
        """
        with ExitStack() as stack:
            parent = os.open(base, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, parent)
            *above, name = path.strip("/").split("/")
            for inner in above:
                parent = stack.enter_context(_entered(parent, inner))
            if name:
                self._entry(source, parent, name)
            else:
                self._entries(source, parent)

    def _entries(self, source: Path, directory: int) -> None:
        for name in sorted(os.listdir(source)):
            self._entry(source / name, directory, name)

    def _entry(self, source: Path, parent: int, name: str) -> None:
        status = source.lstat()
        owner = self.owners(status.st_uid, status.st_gid)
        try:
            present = os.lstat(name, dir_fd=parent)
        except FileNotFoundError:
            present = None
        if stat.S_ISDIR(status.st_mode):
            if present is None:
                os.mkdir(name, 0o700, dir_fd=parent)
            try:
                with _entered(parent, name) as directory:
                    if present is None and not os.listdir(directory):  # or it was swapped
                        _give(directory, status, owner)
                    self._entries(source, directory)
            except NotADirectoryError:
                self.differing.append(os.path.join(_real_path(parent), name))
        elif present is not None:
            if not _is_same(source, parent, name, present):
                self.differing.append(os.path.join(_real_path(parent), name))
        elif stat.S_ISLNK(status.st_mode):
            os.symlink(source.readlink(), name, dir_fd=parent)
            _give_link(parent, name, owner)
        elif stat.S_ISREG(status.st_mode):
            _copy_file(source, parent, name, owner)


@contextmanager
def _entered(parent: int, name: str) -> Iterator[int]:
    """Yield an open subdirectory. A link is only followed if nobody but root has a say in it."""
    try:
        directory = os.open(name, DIRECTORY_FLAGS, dir_fd=parent)
    except NotADirectoryError:
        path = os.path.join(_real_path(parent), name)
        if not userfiles.is_directory(path) or userfiles.owner_of(path) != os.geteuid():
            raise
        with userfiles.open_directory(path) as followed:
            directory = os.dup(followed)
        if os.fstat(directory).st_uid != os.geteuid():
            os.close(directory)
            raise
    try:
        yield directory
    finally:
        os.close(directory)


def _is_same(source: Path, parent: int, name: str, present: os.stat_result) -> bool:
    status = source.lstat()
    if (stat.S_IFMT(status.st_mode), status.st_size) != (
        stat.S_IFMT(present.st_mode),
        present.st_size,
    ):
        return False
    if stat.S_ISLNK(status.st_mode):
        return os.readlink(source) == os.readlink(name, dir_fd=parent)
    if status.st_mtime_ns == present.st_mtime_ns or not stat.S_ISREG(status.st_mode):
        return True
    with open(os.open(name, FILE_FLAGS, dir_fd=parent), "rb") as file:
        is_small = status.st_size <= FILE_BYTES_MAX
        return is_small and file.read(status.st_size + 1) == source.read_bytes()


def _give_link(parent: int, name: str, owner: tuple[int, int]) -> None:
    link = os.open(name, PATH_FLAGS, dir_fd=parent)
    try:
        if os.geteuid() == 0 and stat.S_ISLNK(os.fstat(link).st_mode):
            os.chown(f"/proc/self/fd/{link}", *owner)  # this leads to the link, not its target
    finally:
        os.close(link)


def _copy_file(source: Path, parent: int, name: str, owner: tuple[int, int]) -> None:
    """Create a file, which has its name only once it is complete."""
    status, flags = source.lstat(), os.O_WRONLY | os.O_CREAT | os.O_EXCL | FILE_FLAGS
    with suppress(FileNotFoundError):
        os.unlink(PARTIAL, dir_fd=parent)
    with open(os.open(PARTIAL, flags, 0o600, dir_fd=parent), "wb") as copy:
        try:
            with source.open("rb") as file:
                shutil.copyfileobj(file, copy)
            copy.flush()
            _give(copy.fileno(), status, owner)
            os.utime(copy.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
            os.link(PARTIAL, name, src_dir_fd=parent, dst_dir_fd=parent, follow_symlinks=False)
        finally:
            os.unlink(PARTIAL, dir_fd=parent)
