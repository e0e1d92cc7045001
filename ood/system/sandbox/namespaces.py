"""Linux's system calls for mount namespaces. They need root, and raise :class:`OSError`."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Callable

from ood.common.landlock import check_libc_result

READ_ONLY, NOSUID, NODEV, NOEXEC = 1, 2, 4, 8
"""Flags of a mount, as in ``statvfs``."""

_CLONE_NEWNS, _DETACH = 0x20000, 2
_REMOUNT, _BIND, _RECURSIVE, _SLAVE = 32, 1 << 12, 1 << 14, 1 << 19
_PR_CAPBSET_DROP, _CAP_SYS_ADMIN = 24, 21

_libc = ctypes.CDLL(None, use_errno=True)


def works_in_namespace(attempt: Callable[[], object]) -> bool:
    """Whether ``attempt`` succeeds in a child process with its own mount namespace.

    Seccomp or AppArmor may refuse what the capability allows.
    """
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        unshare()
        attempt()
        os._exit(0)
    finally:
        os._exit(1)


def unshare() -> None:
    """Enter a new mount namespace that sees the host's later mounts, but passes none back."""
    check_libc_result(_libc.unshare(_CLONE_NEWNS), "unshare")
    mount("none", "/", _SLAVE | _RECURSIVE)


def bind(source: str, target: str) -> None:
    """Bind-mount ``source``, with all mounts below it, at ``target``."""
    mount(source, target, _BIND | _RECURSIVE)


def bind_restricted(source: str, target: str, flags: int) -> None:
    """Bind-mount ``source`` at ``target`` with nosuid, nodev and further ``flags``."""
    inherited = os.statvfs(source).f_flag & (READ_ONLY | NOEXEC)
    bind(source, target)
    mount("none", target, _REMOUNT | _BIND | NOSUID | NODEV | inherited | flags)


def mount(source: str, target: str, flags: int, kind: str = "", options: str = "") -> None:
    """Call mount(2); ``kind`` is the file system type."""
    names = map(os.fsencode, (source, target, kind))
    check_libc_result(
        _libc.mount(*names, ctypes.c_ulong(flags), options.encode() or None), f"mount {target}"
    )


def change_root(directory: str) -> None:
    """Make ``directory`` the root with pivot_root, and drop all mounts outside it.

    After a chroot, Chromium's sandbox wouldn't start.
    """
    os.chdir(directory)
    check_libc_result(_libc.pivot_root(b".", b"."), "pivot_root")
    check_libc_result(_libc.umount2(b".", _DETACH), "umount")
    os.chdir("/")


def drop_mount_capability() -> None:
    """Keep the programs that this process starts from mounting."""
    _libc.prctl(_PR_CAPBSET_DROP, _CAP_SYS_ADMIN, 0, 0, 0)  # a container may lack CAP_SETPCAP
