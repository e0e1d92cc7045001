"""Keeps a clone from the Unix sockets of other programs, which Landlock doesn't govern.

The kernel finds a listener by the inode of its file, and an overlay mount has inodes of its own.
So a clone sees the server's files through read-only overlays, with the same paths and permissions,
and every socket there refuses it. Only the places where it may write are the real ones.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Collection, Iterable
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path

from ood.common.userfiles import UserIdentity, acting_as
from ood.model.security.sandbox import NO_MOUNTS, NO_OVERLAYS, NOT_ROOT
from ood.system.accounts import SystemUser
from ood.system.mounts import mounts_below, remote_mounts
from ood.system.sandbox import namespaces
from ood.system.sandbox.namespaces import NODEV, NOEXEC, NOSUID, READ_ONLY
from ood.system.sandbox.paths import descriptor_path, open_without_links, resolve_trusted_links
from ood.system.sandbox.policy import Sandbox, is_within, overlaps

KERNEL = ("/proc", "/sys")
"""These have no sockets, and don't work through an overlay."""
SOURCE = "ood-clone"
"""The overlays' name in the mount table."""
_SCRATCH = "/etc"
"""Covered while the new root is assembled: every system has it, and only root can rename it."""
_ROOT, _EMPTY = f"{_SCRATCH}/root", f"{_SCRATCH}/empty"


@cache
def unavailable_reason() -> str:
    """Return why overlay mounts can't block clones from Unix sockets here; empty if they can."""
    if os.geteuid() != 0:
        return NOT_ROOT
    if not namespaces.works_in_namespace(lambda: None):
        return NO_MOUNTS
    return "" if namespaces.works_in_namespace(_check_refusal) else NO_OVERLAYS


def _check_refusal() -> None:
    namespaces.mount(SOURCE, "/dev", 0, "tmpfs")
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind("/dev/probe")
        server.listen()
        _change_root(["/dev"], KERNEL, UserIdentity(0, 0, ()))
        if client.connect_ex("/dev/probe") != errno.ECONNREFUSED:
            raise OSError(NO_OVERLAYS)


def is_missing(pid: int) -> bool:
    """Whether a running process lacks the overlay root that isolates clones' sockets."""
    try:
        return f"{SOURCE} / overlay ".encode() not in Path(f"/proc/{pid}/mounts").read_bytes()
    except OSError:
        return False


def enter(sandbox: Sandbox, account: SystemUser) -> None:
    """Switch this process to an overlay root that blocks other programs' Unix sockets.

    The process must have its own mount namespace. It keeps its working directory.

    :raises OSError: the kernel refused.
    """

    def real(paths: Iterable[str]) -> set[str]:
        with acting_as(account.identity):
            return {
                resolve_trusted_links(path, account.uid if account.other else -1) for path in paths
            }

    directory, own = os.getcwd(), (*sandbox.own_sockets, *sandbox.write)
    granted = {*own, *sandbox.read, *sandbox.run}
    granted |= real(granted)
    readable = {*granted, *sandbox.system, *real(sandbox.system)}
    # An overlay keeps its disk busy, and a remote file system may hang.
    unused = [point for point in remote_mounts() if not overlaps(point, granted)]
    points = (point for point in mounts_below("/") if not is_within(point, unused))
    overlaid = [point for point in points if overlaps(point, readable)]
    _change_root(overlaid, {*KERNEL, *real(own)}, account.identity)
    with acting_as(account.identity):
        os.chdir(directory)


def _change_root(overlaid: Iterable[str], bound: Collection[str], identity: UserIdentity) -> None:
    """Assemble a root directory from overlays and bind mounts, and switch to it.

    :param overlaid: mount points; the others appear empty.
    :param bound: paths that stay as they are, with all mounts below them.
    """
    paths = (path for path in {"/", *overlaid, *bound} if not is_within(path, {*bound} - {path}))
    with ExitStack() as stack:
        with acting_as(identity):
            sources = {
                path: stack.enter_context(open_without_links(path)) for path in sorted(paths)
            }
        namespaces.mount(SOURCE, _SCRATCH, 0, "tmpfs")
        os.mkdir(_ROOT)
        os.mkdir(_EMPTY)
        for path, source in sources.items():
            with open_without_links(_ROOT + path.rstrip("/")) as target:
                if source is not None and target is not None:
                    _attach(
                        descriptor_path(source), descriptor_path(target), is_bound=path in bound
                    )
    namespaces.change_root(_ROOT)


def _attach(source: str, target: str, *, is_bound: bool) -> None:
    status = os.stat(source)
    mode = status.st_mode
    if stat.S_ISCHR(mode) and status.st_rdev == os.stat(target).st_rdev:
        return  # devices work through an overlay, whereas a bound /dev/ptmx doesn't
    if stat.S_ISDIR(mode) and not is_bound:
        with suppress(OSError):  # overlayfs refuses a few file systems, such as FAT
            flags = READ_ONLY | os.statvfs(source).f_flag & (NOSUID | NODEV | NOEXEC)
            layers = f"lowerdir={source}:{_EMPTY},xino=off"  # without an upper one, it needs two
            namespaces.mount(SOURCE, target, flags, "overlay", layers)
    elif not stat.S_ISLNK(mode) and (is_bound or not stat.S_ISSOCK(mode)):
        namespaces.bind(source, target)
