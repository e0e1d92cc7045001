"""The first steps of ood's programs: choosing the encoding, and dropping root's rights.

This module imports very little, because programs import it first.
"""

from __future__ import annotations

import codecs
import os
import sys

ENCODINGS = ("cp437", "cp850", "windows-1252", "idna")
"""Encodings of names in archives and of hosts. Python loads them on first use from files that the
app's user may be unable to read.
"""


def use_utf8() -> None:
    """Re-execute this process with the same arguments, unless it already uses UTF-8.

    ``LANG=en_US`` without ``.UTF-8`` means Latin-1: Python would then look for a directory
    ``bücher`` under the wrong bytes, and pass those to apps. ``LANG=C`` doesn't have this problem.
    """
    if sys.getfilesystemencoding() != "utf-8":
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])  # noqa: S606


def become(user: str) -> None:
    """Switch to a site's user, given as ``UID:GID:GROUP,GROUP``, before reading its data."""
    for name in ENCODINGS:
        codecs.lookup(name)
    uid, gid, groups = user.split(":")
    os.setgroups([int(group) for group in groups.split(",") if group])
    os.setgid(int(gid))
    os.setuid(int(uid))
