"""Safe access to files on paths that other users can change.

The owner of a directory can replace any entry by a symbolic link or another file, at any moment. So
root resolves a path by open directories. Before following a link, or accessing the entry found,
this thread takes the file-system identity of the user who could have placed it there, and can only
access what that user can.

Linux has a separate identity for each thread, so other threads aren't affected. Operations in a
``with`` block must end within it: no ``await`` and no new thread.

If ood doesn't run as root, its own permissions apply, and the identity stays the same.
"""

from __future__ import annotations

import ctypes
import errno
import grp
import os
import pwd
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import cache, lru_cache
from pathlib import Path
from threading import Event
from typing import NamedTuple

LINKS_MAX = 40
"""Maximum number of symbolic links on one path, as in the kernel."""
NOBODY = 65534
"""Id of a user and group that own nothing, on every Linux."""
READ_ONLY_MODE = 0o1570
"""Mode of a read-only release (``ood.system.readonly``). It is root's, but its app has chosen every
name and link in it, so it counts as the app's here. Nobody uses this mode for anything else.
"""

PATH_FLAGS = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
"""Open an entry without side effects, even if it is a pipe or a device."""
DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
FILE_FLAGS = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC

_WRITABLE_BY_OTHERS = stat.S_IWGRP | stat.S_IWOTH  # the group's bits include access control lists
_PR_SET_DUMPABLE, _CAP_SETUID = 4, 7
_libc = ctypes.CDLL(None, use_errno=True)
_libc.setfsuid.restype = _libc.setfsgid.restype = ctypes.c_uint32
_SETGROUPS = (
    {"x86_64": 116, "ppc64le": 81, "s390x": 206}.get(os.uname().machine, 159)
    if sys.maxsize > 1 << 32
    else 206
)
"""System call numbers. The raw call affects one thread; the C library's wrapper affects the whole
process.
"""


class UserIdentity(NamedTuple):
    """User and groups whose permissions apply to file access."""

    uid: int
    gid: int
    groups: tuple[int, ...]


def identity_of(uid: int) -> UserIdentity:
    """Return a user's identity, with all groups."""
    return _identity_of(uid, _accounts_changed())


def _accounts_changed() -> tuple[int, ...]:
    return tuple(os.stat(path).st_mtime_ns for path in ("/etc/passwd", "/etc/group"))


@lru_cache(maxsize=64)
def _identity_of(uid: int, _changed: tuple[int, ...]) -> UserIdentity:
    try:
        user = pwd.getpwuid(uid)
    except KeyError:  # as for files from another machine
        return UserIdentity(uid, NOBODY, ())
    return UserIdentity(uid, user.pw_gid, tuple(os.getgrouplist(user.pw_name, user.pw_gid)))


def user_of_group(gid: int) -> int:
    """Return the ID of the user whose same-named primary group is ``gid``; else nobody's ID."""
    return _user_of_group(gid, _accounts_changed())


@lru_cache(maxsize=1024)
def _user_of_group(gid: int, _changed: tuple[int, ...]) -> int:
    with suppress(KeyError):
        user = pwd.getpwnam(grp.getgrgid(gid).gr_name)
        if user.pw_gid == gid and user.pw_uid != 0:
            return user.pw_uid
    return NOBODY


def is_read_only_release(status: os.stat_result) -> bool:
    """Whether this is the directory of a read-only release."""
    return status.st_mode == stat.S_IFDIR | READ_ONLY_MODE and status.st_uid == 0 != status.st_gid


def effective_owner(status: os.stat_result) -> int:
    """Return the owner of a file, or the app's user if it is a read-only release."""
    return user_of_group(status.st_gid) if is_read_only_release(status) else status.st_uid


class _ThreadPrivileges:
    """The identity of this thread; restored at the end of the block.

    :ivar is_root: whether it is still root's.
    """

    def __init__(self) -> None:
        # an invalid id just returns the current one
        self.is_root = _libc.setfsuid(-1) == 0 and _can_switch_user()
        self._before: UserIdentity | None = None

    def __enter__(self) -> _ThreadPrivileges:
        return self

    def __exit__(self, *_: object) -> None:
        if self._before is not None:
            _set(self._before)
            # Keeps /proc of this process accessible to root's other processes.
            _libc.prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0)

    def switch_to(self, identity: UserIdentity) -> None:
        """Take the identity of a user."""
        self._before = UserIdentity(0, _libc.setfsgid(-1), tuple(os.getgroups()))
        self.is_root = False
        _set(identity)


@cache
def _can_switch_user() -> bool:
    """Whether this process can act as other users, as it must to run apps as them."""
    with open("/proc/self/status", encoding="ascii", errors="replace") as file:
        lines = dict(line.split(":", 1) for line in file)
    return bool(int(lines["CapEff"], 16) >> _CAP_SETUID & 1)


def _set(identity: UserIdentity) -> None:
    groups = (ctypes.c_uint32 * len(identity.groups))(*identity.groups)
    failed = _libc.syscall(_SETGROUPS, len(groups), groups)
    _libc.setfsgid(identity.gid)
    _libc.setfsuid(identity.uid)
    if failed or _libc.setfsgid(-1) != identity.gid or _libc.setfsuid(-1) != identity.uid:
        raise PermissionError(errno.EPERM, f"can't act as user {identity.uid}")


@contextmanager
def acting_as(identity: UserIdentity) -> Iterator[None]:
    """Access files as a user within the block, if ood runs as root."""
    with _ThreadPrivileges() as privileges:
        if privileges.is_root and identity.uid != 0:
            privileges.switch_to(identity)
        yield


@contextmanager
def open_parent(
    path: str | os.PathLike[str], *, follow: bool = True, keys: bool = False
) -> Iterator[tuple[int, str]]:
    """Yield the open directory that really contains ``path``, and the name there.

    Within the block this thread has the permissions of the user who can change the path. Use the
    name with ``dir_fd``, and never follow links: a file may have been replaced by one.

    :param follow: whether to follow ``path`` itself if it is a link.
    :param keys: whether to allow root's own files and links in users' directories, such as a key
        that ``sudo`` has created in an app's directory. A user may have moved them there, so their
        content must not be revealed.
    :raises OSError: the directory doesn't exist, or that user can't access it.
    """
    with _resolve(path, follow=follow, keys=keys) as walk:
        walk.drop_privileges()
        yield walk.directory, walk.name


@contextmanager
def _resolve(path: str | os.PathLike[str], *, follow: bool, keys: bool = False) -> Iterator[_Walk]:
    asked = os.fspath(path)
    with _ThreadPrivileges() as privileges:
        walk = _Walk("/" if asked.startswith("/") else ".", privileges, keys=keys)
        try:
            walk.go(asked, follow=follow)
            yield walk
        except OSError as error:
            if error.filename is not None and error.filename2 is None:
                error.filename = asked  # a bare name would be useless in an error
            raise
        finally:
            os.close(walk.directory)


class _Walk:
    """Resolves a path.

    :ivar directory: the open directory that was reached.
    :ivar name: the entry's name in it.
    :ivar uid: the user who could have changed the entry; 0 if only root.
    """

    def __init__(self, start: str, privileges: _ThreadPrivileges, *, keys: bool) -> None:
        self.directory = os.open(start, PATH_FLAGS)
        self.name = "."
        self.privileges = privileges
        self.uid = 0
        self._status = os.fstat(self.directory)
        self._keys = keys
        self._release_gid = 0

    def go(self, path: str, *, follow: bool) -> None:
        """Resolve ``path`` up to the directory that contains it."""
        names, links = _names(path), 0
        while names:
            self.name = names.pop()
            try:
                found = self.open(self.name)
            except FileNotFoundError:
                if names:
                    raise
                self._note_owner(None)
                return
            status = os.fstat(found)
            try:
                self._note_owner(status)
                if stat.S_ISLNK(status.st_mode) and (names or follow):
                    self.drop_privileges()
                    links += 1
                    if links > LINKS_MAX:
                        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
                    target = os.readlink("", dir_fd=found)
                    names += _names(target)
                    self.name = "."
                    if not target.startswith("/"):
                        continue
                    status = os.stat("/")
                    found, link = os.open("/", PATH_FLAGS), found
                    os.close(link)
                elif not names:
                    return
                found, self.directory = self.directory, found
                self._status = status
            finally:
                os.close(found)

    def open(self, name: str) -> int:
        """Open a subdirectory, which needn't be readable."""
        try:
            return os.open(name, PATH_FLAGS, dir_fd=self.directory)
        except PermissionError:
            if not self.privileges.is_root or self._status.st_uid == 0:
                raise
        self.privileges.switch_to(identity_of(self._status.st_uid))  # NFS denies root access
        return os.open(name, PATH_FLAGS, dir_fd=self.directory)

    def keeper(self, directory: os.stat_result) -> int:
        """Return whose directory this is, and remember a read-only release on the way."""
        if is_read_only_release(directory):
            self._release_gid = directory.st_gid
        return effective_owner(directory)

    def _note_owner(self, status: os.stat_result | None) -> None:
        """Determine who can change an entry of the directory.

        In a directory of root that others can write to, such as /tmp, it is the entry's owner. A
        user may have moved root's files into the user's own directory.
        """
        uid = self.keeper(self._status)
        is_roots = status is not None and status.st_uid == 0 and status.st_nlink == 1
        if is_roots and self._keys and not self._release_gid:
            self.uid = 0
            return
        if uid == 0 and status is not None and self._status.st_mode & _WRITABLE_BY_OTHERS:
            uid = status.st_uid
        self.uid = uid or self.uid

    def drop_privileges(self) -> None:
        """Switch to the permissions of the user who can change the found entry."""
        if self.privileges.is_root and self.uid != 0:
            gid = self._release_gid
            is_orphan = gid and self.uid == NOBODY  # as in a backup from another machine
            self.privileges.switch_to(
                UserIdentity(NOBODY, gid, ()) if is_orphan else identity_of(self.uid)
            )


def _names(path: str) -> list[str]:
    return [name for name in reversed(path.split("/")) if name not in {"", "."}]


@contextmanager
def open_directory(path: str | os.PathLike[str]) -> Iterator[int]:
    """Yield the open directory ``path``.

    Within the block this thread has the permissions of the user who can change its content.

    :raises OSError: it doesn't exist, or that user can't read it.
    """
    with _resolve(path, follow=True) as walk:
        handle = walk.open(walk.name)
        try:
            status = os.fstat(handle)
            walk.uid = walk.keeper(status) or walk.uid
            walk.drop_privileges()
            if walk.privileges.is_root and status.st_mode & _WRITABLE_BY_OTHERS:
                walk.privileges.switch_to(UserIdentity(NOBODY, status.st_gid, (status.st_gid,)))
            opened = os.open(".", DIRECTORY_FLAGS, dir_fd=handle)
        finally:
            os.close(handle)
        try:
            yield opened
        finally:
            os.close(opened)


def open_file(
    path: str | os.PathLike[str],
    flags: int = os.O_RDONLY,
    mode: int = 0o600,
    *,
    keys: bool = False,
) -> int:
    """Open a regular file as the user who controls its path; return the descriptor.

    :param keys: as for :func:`open_parent`.
    :raises OSError: the user who can change the path may not open it, or it isn't a regular file.
    """
    with open_parent(path, keys=keys) as (above, name):
        descriptor = os.open(name, flags | FILE_FLAGS, mode, dir_fd=above)
        found = os.fstat(descriptor).st_mode
        if stat.S_ISREG(found):
            return descriptor
        os.close(descriptor)
        if stat.S_ISDIR(found):
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), name)
        raise OSError(errno.EINVAL, "it is not a file", name)


@contextmanager
def replacing(file: str) -> Iterator[int]:
    """Provide a new file that takes the place of ``file`` once it is on the disk."""
    directory, final = os.path.split(file)
    new = os.path.join(directory, f".ood-{os.urandom(8).hex()}")
    output = open_file(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    try:
        yield output
        os.fsync(output)
        with open_parent(new, follow=False) as (above, name):
            os.replace(name, final, src_dir_fd=above, dst_dir_fd=above)
            listing = os.open(".", DIRECTORY_FLAGS, dir_fd=above)
        try:
            os.fsync(listing)
        finally:
            os.close(listing)
    finally:
        os.close(output)
        with suppress(OSError), open_parent(new, follow=False) as (above, name):
            os.unlink(name, dir_fd=above)


def read_file(path: str | os.PathLike[str], bytes_max: int) -> bytes:
    """Read the beginning of a regular file, as the user who controls its path.

    :param bytes_max: maximum size to read; -1 for all.
    :raises OSError: as for :func:`open_file`.
    """
    with open(open_file(path), "rb") as file:
        return file.read(bytes_max)


def status(path: str | os.PathLike[str]) -> os.stat_result:
    """Return ``os.stat`` of ``path``, accessed as the user who controls the path.

    :raises OSError: it doesn't exist, or the user who can change the path can't access it.
    """
    with open_parent(path) as (above, name):
        return os.stat(name, dir_fd=above, follow_symlinks=False)


def exists(path: str | os.PathLike[str]) -> bool:
    """Whether ``path`` exists, following links."""
    return _is(path, lambda _: True)


def is_file(path: str | os.PathLike[str]) -> bool:
    """Whether ``path`` is a regular file, or a link to one."""
    return _is(path, stat.S_ISREG)


def is_directory(path: str | os.PathLike[str]) -> bool:
    """Whether ``path`` is a directory, or a link to one."""
    return _is(path, stat.S_ISDIR)


def _is(path: str | os.PathLike[str], kind: Callable[[int], bool]) -> bool:
    try:
        return kind(status(path).st_mode)
    except OSError:
        return False


def names_in(path: str | os.PathLike[str]) -> list[str]:
    """Return the names in a directory.

    :raises OSError: as :func:`open_directory` does.
    """
    with open_directory(path) as handle:
        return os.listdir(handle)


def owner_of(path: str | os.PathLike[str]) -> int:
    """Return the user who can change ``path``, or files in that directory; 0 if only root can.

    :raises OSError: it doesn't exist.
    """
    with _resolve(path, follow=True) as walk:
        handle = walk.open(walk.name)
        found = os.fstat(handle)
        os.close(handle)
        if not walk.privileges.is_root:
            return int(_libc.setfsuid(-1))
        first, second = effective_owner(found), walk.uid
        return first or second if stat.S_ISDIR(found.st_mode) else second or first


@contextmanager
def as_user_of(path: str | os.PathLike[str]) -> Iterator[None]:
    """Run the block with the file permissions of the user who can change ``path``.

    :raises OSError: the path doesn't exist.
    """
    user = user_of(path)
    with nullcontext() if user is None else acting_as(user):
        yield


def user_of(path: str | os.PathLike[str]) -> UserIdentity | None:
    """Return the user who can change a file, and as whom to run it.

    :return: None means this process's user.
    :raises OSError: there is no such file.
    """
    uid = owner_of(path)
    if uid == os.geteuid():
        return None
    user = identity_of(uid)
    try:
        with acting_as(user):
            os.stat(path)
    except PermissionError:  # that user can't access it either, as below /root
        return None
    return user


def user_exists(name: str) -> bool:
    try:
        pwd.getpwnam(name)
    except KeyError:
        return False
    return True


def directory_owner(path: str) -> str | None:
    """Return the user who can change a directory's files; None if root only, or it is missing."""
    try:
        owner = owner_of(path)
    except (OSError, ValueError):
        return None
    try:
        return pwd.getpwuid(owner).pw_name if owner else None
    except KeyError:
        return str(owner)


def remove_tree(directory: str | Path, interrupt: Event) -> None:
    """An interruptible :func:`shutil.rmtree`, for trees so large that removal takes minutes.

    :param interrupt: set this to interrupt the removal, leaving part of the directory.
    """
    for _, directories, files, handle in os.fwalk(directory, topdown=False):
        for name in files:
            if interrupt.is_set():
                return
            os.unlink(name, dir_fd=handle)
        for name in directories:
            if interrupt.is_set():
                return
            try:
                os.rmdir(name, dir_fd=handle)
            except NotADirectoryError:  # a link to one
                os.unlink(name, dir_fd=handle)
    if not interrupt.is_set():
        os.rmdir(directory)
