"""Tells programs from other files that an app has written."""

from __future__ import annotations

import hashlib
import os
import re
import stat
from dataclasses import dataclass

from ood.system.usertree import UserTree

HEAD_BYTES = 64 << 10
"""Bytes that identify a program together with its size; reading all could take seconds."""
_ELF, _SHEBANG = b"\x7fELF", b"#!"
_NOT_STARTED = re.compile(r"\.(?:node|so(?:\.\d+)*)$|(?:^|/)hooks/[\w-]+\.sample$")
"""Libraries, and the examples in each git repository: they have the mode, but nobody runs them."""


@dataclass(frozen=True)
class Executable:
    """A binary or script found among an app's files.

    :ivar fingerprint: the size and a hash of the first 64 KiB, which survive a move or restore.
    """

    fingerprint: str
    is_script: bool
    status: os.stat_result


def has_execute_bit(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and bool(status.st_mode & 0o111)


def identify_executable(tree: UserTree, path: str) -> Executable | None:
    """Fingerprint the binary or script at ``path``; return None for any other file.

    The file needs an execute bit, and an ELF header, a shebang or the suffix ``.sh``: pictures from
    archives and Windows disks often have the bit, too. Shared libraries and git's sample hooks
    don't count.

    :raises OSError: it can't be read.
    """
    status = tree.status(path)
    if status is None or not has_execute_bit(status) or _NOT_STARTED.search(path):
        return None
    head = tree.head(path, HEAD_BYTES)
    if not head.startswith((_ELF, _SHEBANG)) and not path.endswith(".sh"):
        return None
    digest = hashlib.sha256(head).hexdigest()[:32]
    return Executable(f"{digest}-{status.st_size}", not head.startswith(_ELF), status)
