"""Linux's system calls with which a process restricts itself and its descendants: landlock(7)."""

from __future__ import annotations

import ctypes
import os
import stat
import struct

VERSION_VARIABLE = "OOD_LANDLOCK_ABI"
"""Makes ood use an older version of Landlock than the kernel's, to test older kernels."""

EXECUTE, WRITE_FILE, READ_FILE, READ_DIRECTORY = 1, 2, 4, 8
MAKE_DEVICES = 1 << 6 | 1 << 11
REFER, TRUNCATE = 1 << 13, 1 << 14
ALL_FIRST = (1 << 13) - 1
"""The permissions of the first version."""

READ = READ_FILE | READ_DIRECTORY
RUN = READ | EXECUTE
WRITE = (ALL_FIRST | REFER | TRUNCATE) & ~(EXECUTE | MAKE_DEVICES)
"""Includes reading."""
CHANGE = ALL_FIRST & ~RUN
"""The permissions of the first version that change something."""

REFER_SINCE, TRUNCATE_SINCE, SCOPES_SINCE = 2, 3, 6
"""Versions of Landlock, which came with Linux 5.19, 6.2 and 6.12."""

_OF_FILES = EXECUTE | WRITE_FILE | READ_FILE | TRUNCATE
_SCOPE_ABSTRACT_SOCKETS = 1
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_ASK_VERSION = _PATH_BENEATH = 1
_PR_SET_NO_NEW_PRIVS = 38

_libc = ctypes.CDLL(None, use_errno=True)


def version() -> int:
    """Return the version of Landlock to use; 0 if the kernel has none."""
    available = max(int(_libc.syscall(_CREATE_RULESET, None, 0, _ASK_VERSION)), 0)
    wanted = os.environ.get(VERSION_VARIABLE, "")
    return min(available, int(wanted)) if wanted.isdecimal() else available


def forbid_new_privileges() -> None:
    """Make set-user-id bits and file capabilities ineffective; Landlock requires that.

    :raises OSError: the kernel refused.
    """
    check_libc_result(_libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "PR_SET_NO_NEW_PRIVS")


class Ruleset:
    """A Landlock ruleset that denies the file operations in ``access``, except where allowed.

    Operations that Landlock version ``abi`` doesn't know stay unrestricted.

    :param scoped: whether to refuse other processes' abstract Unix sockets, too.
    :raises OSError: the kernel refused; also from the methods.
    """

    def __init__(self, abi: int, access: int, *, scoped: bool = False) -> None:
        known = ALL_FIRST | REFER * (abi >= REFER_SINCE) | TRUNCATE * (abi >= TRUNCATE_SINCE)
        self._handled = access & known
        scopes = _SCOPE_ABSTRACT_SOCKETS * (scoped and abi >= SCOPES_SINCE)
        attributes = struct.pack("=QQQ", self._handled, 0, scopes)
        created = _libc.syscall(_CREATE_RULESET, attributes, len(attributes), 0)
        self._descriptor = check_libc_result(created, "landlock_create_ruleset")

    def allow(self, descriptor: int, access: int) -> None:
        """Grant permissions on an open file, or on all that is below an open directory."""
        if not stat.S_ISDIR(os.fstat(descriptor).st_mode):
            access &= _OF_FILES
        rule = struct.pack("=Qi", access & self._handled, descriptor)
        added = _libc.syscall(_ADD_RULE, self._descriptor, _PATH_BENEATH, rule, 0)
        check_libc_result(added, "landlock_add_rule")

    def enforce(self) -> None:
        """Restrict this thread and its future children, for good."""
        try:
            check_libc_result(
                _libc.syscall(_RESTRICT_SELF, self._descriptor, 0), "landlock_restrict_self"
            )
        finally:
            os.close(self._descriptor)


def check_libc_result(result: int, call: str) -> int:
    """Return the result of a C library call, or raise its errno if the result is negative.

    :raises OSError: a function of the C library has failed.
    """
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")
    return result
