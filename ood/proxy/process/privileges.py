"""Drops a proxy process's privileges, to limit the damage if it is compromised."""

from __future__ import annotations

import ctypes
import os
import pwd

from ood.common import landlock
from ood.common.system import PROXY_USER

NOBODY = "nobody"
"""Fallback user for proxy processes if ood's own user doesn't exist."""

_PR_SET_DUMPABLE = 4

_libc = ctypes.CDLL(None, use_errno=True)


def proxy_user() -> pwd.struct_passwd | None:
    """Return the proxy processes' user; None: the service's own."""
    if os.geteuid() != 0:
        return None
    for name in (PROXY_USER, NOBODY):
        try:
            return pwd.getpwnam(name)
        except KeyError:
            continue
    return None


def drop_privileges(user: pwd.struct_passwd | None) -> None:
    """Switch to ``user``, set no_new_privs, and forbid writing to files.

    :raises OSError: root's privileges can't be given up.
    """
    if user is not None:
        os.setgroups([])
        os.setresgid(user.pw_gid, user.pw_gid, user.pw_gid)
        os.setresuid(user.pw_uid, user.pw_uid, user.pw_uid)
        # Otherwise root would own /proc/self, which shows the paths of open files.
        _libc.prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0)
    landlock.forbid_new_privileges()
    if abi := landlock.version():
        landlock.Ruleset(abi, landlock.CHANGE).enforce()
