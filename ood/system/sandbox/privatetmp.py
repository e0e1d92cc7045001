"""Gives a process its app's own /tmp, /var/tmp and /dev/shm, in a mount namespace.

Only root can change the names that are mounted here. That is why an app that needs a path in one
of these directories keeps the host's: the path's mount point would lie among the app's own files.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from itertools import islice, product
from pathlib import Path

from ood.common import landlock
from ood.model.security.sandbox import (
    NO_LANDLOCK,
    NO_MOUNTS,
    NO_PROPAGATION,
    NOT_ROOT,
    SHARED_TEMPORARY,
)
from ood.system.sandbox import namespaces
from ood.system.sandbox.policy import Sandbox, is_within, overlaps

SOCKETS = ("*.sock", "*.socket", "*/*.sock", ".s.PGSQL.*", ".X11-unix/X*")
"""Servers' sockets that stay reachable. With any name, other users could occupy an app's paths."""
SOCKETS_MAX = 64
"""Sockets to link for each pattern: every user can create them."""

_PROPAGATING_ROOT = re.compile(rb"^(?:\S+ ){4}/ \S+ (?:shared|master):", re.MULTILINE)


@cache
def unavailable_reason() -> str:
    """Return why this service can't give apps a private /tmp; empty if it can."""
    if os.geteuid() != 0:
        return NOT_ROOT
    if not landlock.version():  # apps can use the host's directories then, and may rely on that
        return NO_LANDLOCK
    if not namespaces.works_in_namespace(
        lambda: namespaces.bind_restricted("/dev", "/dev", namespaces.NOEXEC)
    ):
        return NO_MOUNTS
    propagates = _PROPAGATING_ROOT.search(Path("/proc/self/mountinfo").read_bytes())
    return "" if propagates else NO_PROPAGATION


def mount(sandbox: Sandbox) -> None:
    """Mount an app's private temporary directories in this process's mount namespace.

    :raises OSError: the kernel refused.
    """
    for shared, own in sandbox.private.items():
        if not sandbox.own_sockets:
            os.makedirs(_host_view(own), exist_ok=True)
            namespaces.bind(shared, _host_view(own))
        flags = 0 if overlaps(own, sandbox.run) else namespaces.NOEXEC
        namespaces.bind_restricted(own, shared, flags)


def may_be_socket(path: str) -> bool:
    """Whether a path in the host's temporary directories is a socket, or doesn't exist yet."""
    return is_within(path, SHARED_TEMPORARY) and (
        not os.path.exists(path) or Path(path).is_socket()
    )


def host_sockets(sandbox: Sandbox) -> Iterator[tuple[Path, Path]]:
    """Yield each host socket that a private /tmp hides, and where to link it for the app."""
    for (shared, own), path in product(sandbox.private.items(), sandbox.sockets):
        if is_within(path, (shared,)):
            name = os.path.relpath(path, shared)
            yield Path(_host_view(own), name), Path(own, name)
    for own, pattern in product(sandbox.private.values(), SOCKETS):
        for name in islice(glob.iglob(pattern, root_dir=_host_view(own)), SOCKETS_MAX):
            socket = Path(_host_view(own), name)
            with suppress(OSError):
                if socket.is_socket() and socket.stat().st_uid != os.getuid():
                    yield socket, Path(own, name)


def link(socket: Path, path: Path) -> None:
    """Create a symbolic link at ``path`` to one of the host's Unix sockets.

    A bind mount would go stale when the socket's server restarts.

    Nothing happens if ``path`` exists or can't be created.
    """
    with suppress(OSError):  # the app has a file in the way
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)  # a link dangles if the app's directory has moved
            path.symlink_to(socket)


def _host_view(own: str) -> str:
    """Return the mount point of the directory that ``own`` covers. Landlock refuses its files."""
    return f"{own}.host"
