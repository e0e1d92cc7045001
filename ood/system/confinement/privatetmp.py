"""Gives a process its app's own /tmp, /var/tmp and /dev/shm, in a mount namespace.

Only root can change the names that are mounted here. That is why an app that needs a path in one
of these directories keeps the host's: the path's mount point would lie among the app's own files.
"""

from __future__ import annotations

import ctypes
import glob
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from itertools import islice, product
from pathlib import Path

from ood.common import landlock
from ood.common.landlock import checked
from ood.model.security.sandbox import (
    NO_LANDLOCK,
    NO_MOUNTS,
    NO_PROPAGATION,
    NOT_ROOT,
    SHARED_TEMPORARY,
)
from ood.system.confinement.policy import Confinement, is_within, overlaps

SOCKETS = ("*.sock", "*.socket", "*/*.sock", ".s.PGSQL.*", ".X11-unix/X*")
"""Servers' sockets that stay reachable. With any name, other users could occupy an app's paths."""
SOCKETS_MAX = 64
"""Sockets to link for each pattern: every user can create them."""

_CLONE_NEWNS = 0x20000
_NOSUID, _NODEV, _NOEXEC, _REMOUNT = 2, 4, 8, 32
_BIND, _RECURSIVE, _SLAVE = 1 << 12, 1 << 14, 1 << 19
_PR_CAPBSET_DROP, _CAP_SYS_ADMIN = 24, 21
_PROPAGATING_ROOT = re.compile(rb"^(?:\S+ ){4}/ \S+ (?:shared|master):", re.MULTILINE)

_libc = ctypes.CDLL(None, use_errno=True)


@cache
def fault() -> str:
    """Return why this service can't give apps private directories; empty if it can."""
    if os.geteuid() != 0:
        return NOT_ROOT
    if not landlock.version():  # apps can use the host's directories then, and may rely on that
        return NO_LANDLOCK
    if not _can_mount():
        return NO_MOUNTS
    propagates = _PROPAGATING_ROOT.search(Path("/proc/self/mountinfo").read_bytes())
    return "" if propagates else NO_PROPAGATION


def _can_mount() -> bool:
    """Try it in a child: seccomp or AppArmor may refuse what the capability allows."""
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        _unshare()
        _bind("/dev", "/dev", _NOEXEC)
        os._exit(0)
    finally:
        os._exit(1)


def mount(confinement: Confinement) -> None:
    """Mount the private directories, and withhold that capability from programs; needs root.

    :raises OSError: the kernel refused.
    """
    if confinement.private:
        _unshare()
    for shared, own in confinement.private.items():
        os.makedirs(_host_view(own), exist_ok=True)
        _mount(shared, _host_view(own), _BIND | _RECURSIVE)
        _bind(own, shared, 0 if overlaps(own, confinement.run) else _NOEXEC)
    _libc.prctl(_PR_CAPBSET_DROP, _CAP_SYS_ADMIN, 0, 0, 0)  # a container may lack CAP_SETPCAP


def may_be_socket(path: str) -> bool:
    """Whether a path in the host's temporary directories is a socket, or doesn't exist yet."""
    return is_within(path, SHARED_TEMPORARY) and (
        not os.path.exists(path) or Path(path).is_socket()
    )


def host_sockets(confinement: Confinement) -> Iterator[tuple[Path, Path]]:
    """Yield other users' sockets that :func:`mount` has covered, each with the app's path to it."""
    for (shared, own), path in product(confinement.private.items(), confinement.sockets):
        if is_within(path, (shared,)):
            name = os.path.relpath(path, shared)
            yield Path(_host_view(own), name), Path(own, name)
    for own, pattern in product(confinement.private.values(), SOCKETS):
        for name in islice(glob.iglob(pattern, root_dir=_host_view(own)), SOCKETS_MAX):
            socket = Path(_host_view(own), name)
            with suppress(OSError):
                if socket.is_socket() and socket.stat().st_uid != os.getuid():
                    yield socket, Path(own, name)


def link(socket: Path, path: Path) -> None:
    """Link to a socket. A mount would go stale when its server restarts."""
    with suppress(OSError):  # the app has a file in the way
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)  # a link dangles if the app's directory has moved
            path.symlink_to(socket)


def _host_view(own: str) -> str:
    """Return the mount point of the directory that ``own`` covers. Landlock refuses its files."""
    return f"{own}.host"


def _unshare() -> None:
    """Enter a namespace that receives the host's later mounts, and passes none back."""
    checked(_libc.unshare(_CLONE_NEWNS), "unshare")
    _mount("none", "/", _SLAVE | _RECURSIVE)


def _bind(source: str, target: str, flags: int) -> None:
    inherited = os.statvfs(source).f_flag & (os.ST_RDONLY | os.ST_NOEXEC)
    _mount(source, target, _BIND | _RECURSIVE)
    _mount("none", target, _REMOUNT | _BIND | _NOSUID | _NODEV | inherited | flags)


def _mount(source: str, target: str, flags: int) -> None:
    paths = os.fsencode(source), os.fsencode(target)
    checked(_libc.mount(*paths, None, ctypes.c_ulong(flags), None), f"mount {target}")
