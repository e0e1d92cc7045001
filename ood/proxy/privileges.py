"""Drops all rights that an edge doesn't need, to limit the damage if it is compromised.

Uses stable system calls that Python's library lacks: prctl(2), landlock(7).
"""

from __future__ import annotations

import ctypes
import os
import pwd
import struct

from ood.common.system import EDGE_USER

NOBODY = "nobody"
"""Fallback user for edges if ood's own user doesn't exist."""

_PR_SET_DUMPABLE, _PR_SET_NO_NEW_PRIVS = 4, 38
_LANDLOCK_CREATE_RULESET, _LANDLOCK_RESTRICT_SELF = 444, 446
_LANDLOCK_CREATE_RULESET_VERSION = 1
_WRITES = 0x1FF2
"""Every access right of Landlock's first version that changes something."""

_libc = ctypes.CDLL(None, use_errno=True)


def edge_user() -> pwd.struct_passwd | None:
    """Return the edges' user; None: the service's own."""
    if os.geteuid() != 0:
        return None
    for name in (EDGE_USER, NOBODY):
        try:
            return pwd.getpwnam(name)
        except KeyError:
            continue
    return None


def give_up_privileges(user: pwd.struct_passwd | None) -> None:
    """Switch to ``user``, set no_new_privs, and forbid writing to files.

    :raises OSError: root's rights can't be given up.
    """
    if user is not None:
        os.setgroups([])
        os.setresgid(user.pw_gid, user.pw_gid, user.pw_gid)
        os.setresuid(user.pw_uid, user.pw_uid, user.pw_uid)
        # Otherwise root would own /proc/self, which shows the paths of open files.
        _libc.prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0)
    if _libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "PR_SET_NO_NEW_PRIVS")
    _write_nothing()


def _write_nothing() -> None:
    """Forbid this process every change to files, with Landlock (Linux 5.13)."""
    if _libc.syscall(_LANDLOCK_CREATE_RULESET, None, 0, _LANDLOCK_CREATE_RULESET_VERSION) < 1:
        return
    handled = ctypes.create_string_buffer(struct.pack("Q", _WRITES))
    ruleset = _libc.syscall(_LANDLOCK_CREATE_RULESET, handled, 8, 0)
    if ruleset >= 0:
        _libc.syscall(_LANDLOCK_RESTRICT_SELF, ruleset, 0)
        os.close(ruleset)
