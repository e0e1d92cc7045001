"""Changes the user of a helper program, which can still import modules afterwards."""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

import ood

PR_SET_PDEATHSIG = 1


def drop_root(user: str) -> None:
    """Switch this process permanently to a user, given as ``UID:GID:GROUP,GROUP``.

    Imports keep working even if that user can't reach Python's directories. From then on, the
    process is killed when its parent exits.
    """
    uid, gid, groups = user.split(":")
    parent = os.getppid()
    with _keeping_imports():
        os.setgroups([int(group) for group in groups.split(",") if group])
        os.setgid(int(gid))
        os.setuid(int(uid))
    end_with(parent)  # ood's next run may undo this program's work


def end_with(parent: int) -> None:
    """Have this process killed when its parent ends; a later change of user cancels that."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(1)


@contextmanager
def _keeping_imports() -> Iterator[None]:
    """Keep imports working from directories that the block makes inaccessible.

    Python and its libraries import on demand, and may be installed below a private directory such
    as ``/root``. A descriptor only skips the path that leads to its directory: the kernel still
    checks the user's permissions from there on. Other processes can't use the descriptors, because
    they close on exec, and a process that has changed its user can't be inspected.
    """
    descriptors = {}
    for directory in {*sys.path, *ood.__path__}:
        with suppress(OSError):
            descriptors[directory] = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    yield
    aliases = {}
    for directory, descriptor in descriptors.items():
        if os.access(directory, os.X_OK):
            os.close(descriptor)
        else:
            aliases[directory] = f"/proc/self/fd/{descriptor}"
    if aliases:
        for search_path in _search_paths():
            search_path[:] = [_aliased(directory, aliases) for directory in search_path]


def _search_paths() -> Iterator[list[str]]:
    """Yield the lists of directories for imports; namespace packages derive theirs from these."""
    yield sys.path
    for module in [*sys.modules.values()]:
        if isinstance(path := getattr(module, "__dict__", {}).get("__path__"), list):
            yield path


def _aliased(directory: str, aliases: Mapping[str, str]) -> str:
    parents = (parent for parent in aliases if f"{directory}/".startswith(f"{parent}/"))
    nearest = max(parents, key=len, default="")
    return aliases.get(nearest, "") + directory.removeprefix(nearest)
