"""Finds the links that lead an app to files that its snapshots and backups don't contain."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection

from ood.common.userfiles import UserIdentity, acting_as

SYSTEM_DIRECTORIES = (
    *(f"{top}/{name}" for top in ("", "/usr", "/usr/local") for name in ("bin", "sbin", "lib")),
    *("/lib64", "/usr/lib64", "/usr/libexec", "/usr/include", "/usr/local/include", "/snap"),
    *(f"/usr/share/{name}" for name in ("ca-certificates", "fonts", "nodejs", "zoneinfo")),
    *("/etc/ssl/certs", "/proc", "/sys"),
)
"""Places whose files come with the system if root owns them, so that links to them lose nothing."""


def outside_link_target(
    directory: int, name: str, user: UserIdentity, roots: Collection[str]
) -> str | None:
    """Return the real path of a symlink's target if it is data outside ``roots``, else None.

    Unreachable targets, special files and root's files in system directories don't count.

    :param directory: a descriptor of the open directory.
    :param user: the app's user, with whose permissions the link is followed.
    :param roots: the directories that are being saved.
    """
    try:
        with acting_as(user):
            found = os.open(name, os.O_PATH | os.O_CLOEXEC, dir_fd=directory)
    except OSError:  # its target is missing, or the app can't reach it
        return None
    try:
        status, path = os.fstat(found), os.readlink(f"/proc/self/fd/{found}")
    finally:
        os.close(found)
    has_content = stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)
    is_systems = status.st_uid == 0 and _is_within(path, SYSTEM_DIRECTORIES)
    return path if has_content and not is_systems and not _is_within(path, roots) else None


def _is_within(path: str, directories: Collection[str]) -> bool:
    return any(f"{path}/".startswith(f"{directory}/") for directory in directories)
