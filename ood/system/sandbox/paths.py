"""Finds granted paths without following the symbolic links that an app could have made."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress

LINKS_MAX = 40
"""Symbolic links to follow in one path, as in the kernel."""


def resolve_trusted_links(path: str, distrusted: int) -> str:
    """Resolve the symbolic links in a path, except those that an app could have planted.

    These are the links of the user ``distrusted``, and those that a user has left in somebody
    else's directory, such as /tmp.
    """
    done, names, links = "/", path.split("/")[::-1], 0
    while names:
        step = os.path.normpath(os.path.join(done, names.pop()))
        with suppress(OSError):
            status = os.lstat(step)
            is_link = stat.S_ISLNK(status.st_mode) and links < LINKS_MAX
            if is_link and status.st_uid in {0, os.stat(done).st_uid} - {distrusted}:
                target = os.readlink(step)
                names += target.split("/")[::-1]
                step, links = "/" if target.startswith("/") else done, links + 1
        done = step
    return done


@contextmanager
def open_path(path: str) -> Iterator[int | None]:
    """Yield an ``O_PATH`` descriptor for ``path`` itself; None if it can't be opened."""
    descriptor = None
    with suppress(OSError):
        descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        if descriptor is not None:
            os.close(descriptor)


@contextmanager
def open_without_links(path: str) -> Iterator[int | None]:
    """Yield an ``O_PATH`` descriptor; None if ``path`` is inaccessible or behind a link."""
    with open_path(path) as descriptor:
        is_direct = descriptor is not None and os.readlink(descriptor_path(descriptor)) == path
        yield descriptor if is_direct else None


def descriptor_path(descriptor: int) -> str:
    return f"/proc/self/fd/{descriptor}"
