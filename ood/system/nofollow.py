"""Makes paths through which no program can follow a symlink, even one that appears later.

Linux follows at most 40 symlinks while it resolves a path; see path_resolution(7). If the beginning
of a path uses up all of them, any further one fails with ELOOP. Unlike a ``nosymfollow`` mount,
that needs no privilege. Unlike Landlock, it also protects the files that the program itself must
read, such as its password and SSH key.

The kernel may count links twice if it has to restart a lookup, so ELOOP can also be spurious.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path

from ood.common.userfiles import LINKS_MAX


def link_to(directory: str, link: Path) -> bool:
    """Create a link to a directory, beyond which no symlink is followed; return whether it works.

    This builds a chain of hidden links that uses up the kernel's limit of 40 for one path, so that
    any further symlink fails with ELOOP.

    :param directory: an absolute path without symlinks.
    :param link: the path to create, in a directory that only this user can change.
    """
    parent = link.parent.resolve()
    names = [link.name, *(f".{link.name}{number}" for number in range(1, LINKS_MAX))]
    one_more = f".{link.name}0"
    for name, target in zip((one_more, *names), (*names, directory), strict=True):
        os.symlink(target, parent / name)
    return _error_of(parent / link.name) == 0 and _error_of(parent / one_more) == errno.ELOOP


def _error_of(directory: Path) -> int | None:
    try:
        os.close(os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC))
    except OSError as error:
        return error.errno
    return 0
