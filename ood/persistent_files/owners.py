"""Finds and repairs an app's data that belongs to another user, as after a copy by root.

Mount points and hard-linked files are left alone: others may depend on their owner.
"""

from __future__ import annotations

import os
import posixpath
import stat
from collections import deque
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from ood.common import userfiles
from ood.model.data.persistent_files import ASIDE
from ood.model.document import App
from ood.persistent_files.core.file_changes import is_within
from ood.persistent_files.release_tree import AppFiles
from ood.system.mounts import mounts_below
from ood.system.redaction import is_env_file
from ood.system.usertree import TreeEntry, UserTree

ENTRIES_MAX = 1000
"""Entries that a search looks at, breadth first. A copy shows at its top."""
DIRECTORY_ENTRIES_MAX = 100
"""The same in one directory, so that uploads don't use them up."""
_NOT_THE_APPS = (ASIDE, ".ood-", "lost+found")


class ForeignFile(NamedTuple):
    """Another user's file or directory that an app can't write.

    :ivar path: relative to the data directory.
    :ivar is_needed: whether it is a directory at a persistent path, where the app saves files.
    """

    path: str
    uid: int
    is_needed: bool


class _Place(NamedTuple):
    """A path with an app's data.

    :ivar key_of: names its files.
    :ivar shipped: the files that came with a release; ood itself makes those read-only.
    """

    tree: UserTree
    top: str
    key_of: Callable[[str], str]
    shipped: Container[str]


def find_foreign_files(home: Path, app: App) -> list[ForeignFile]:
    """Return the outermost of an app's files that it can't write because of their owner.

    :param home: the app's directory in the state directory, ``apps/APP``.
    """
    found: dict[str, ForeignFile] = {}
    persistent = {path.rstrip("/") for path in app.shared}
    with AppFiles.of(home, app) as app_files:
        account = app_files.account
        for tree, top, key_of, shipped in _places(app_files, app):
            for entry in islice(_walk(tree, top, DIRECTORY_ENTRIES_MAX), ENTRIES_MAX):
                key, is_directory = key_of(entry.path), stat.S_ISDIR(entry.status.st_mode)
                is_right = entry.status.st_uid == account.uid or entry.path in shipped
                if is_right or is_env_file(key) or is_within(key, found):
                    continue
                with userfiles.acting_as(account.identity):
                    if _is_unwritable(entry):
                        is_needed = is_directory and is_within(key, persistent)
                        found[key] = ForeignFile(key, entry.status.st_uid, is_needed)
    return [*found.values()]


def _is_unwritable(entry: TreeEntry) -> bool:
    if not (stat.S_ISDIR(entry.status.st_mode) or stat.S_ISREG(entry.status.st_mode)):
        return False
    needed = os.R_OK | os.W_OK
    return not os.access(entry.name, needed, dir_fd=entry.directory, effective_ids=True)


def take_ownership(home: Path, app: App) -> int:
    """Give an app's data to its user; return the number of changed files and directories."""
    changed = 0
    with AppFiles.of(home, app) as app_files:
        account = app_files.account
        for place in _places(app_files, app):
            for entry in _walk(place.tree, place.top, None):
                if entry.status.st_uid != account.uid:
                    with suppress(FileNotFoundError):  # the app is running
                        changed += _give(entry, account.uid, account.gid)
    return changed


def _give(entry: TreeEntry, uid: int, gid: int) -> bool:
    descriptor = os.open(entry.name, userfiles.PATH_FLAGS, dir_fd=entry.directory)
    try:
        if _is_hard_linked(os.fstat(descriptor)):  # the name may refer to another file by now
            return False
        os.chown(f"/proc/self/fd/{descriptor}", uid, gid)
        return True
    finally:
        os.close(descriptor)


def _is_hard_linked(status: os.stat_result) -> bool:
    return status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode)


def _places(app_files: AppFiles, app: App) -> Iterator[_Place]:
    yield _Place(app_files.data, "", str, ())
    if app.shared and app_files.has_release(app.release):
        release = app_files.current(app)
        release.limit_to(())  # its manifest has what places() needs, and packages have many files
        for path in app.shared:
            for place in filter(release.tree.is_real, release.places(path.rstrip("/"))):
                yield _Place(release.tree, place, release.key, release.shipped)


def _walk(tree: UserTree, top: str, entries_max: int | None) -> Iterator[TreeEntry]:
    """Yield ``top``, unless it is the tree itself, and all below it, breadth first."""
    real = os.path.realpath(tree.path)
    mounts = {os.path.relpath(point, real) for point in mounts_below(real)}
    parent, name = posixpath.split(top)
    waiting = deque([(parent, name)])
    while waiting:
        directory, only = waiting.popleft()
        with suppress(OSError), tree.parent(posixpath.join(directory, ".")) as (handle, _):
            for name in [only] if only else _names(handle, entries_max):
                path = posixpath.join(directory, name)
                if path in mounts or name.startswith(_NOT_THE_APPS):
                    continue
                with suppress(FileNotFoundError):
                    status = os.lstat(name, dir_fd=handle)
                    if stat.S_ISDIR(status.st_mode):
                        waiting.append((path, ""))
                    if not (_is_hard_linked(status) or stat.S_ISLNK(status.st_mode)):
                        yield TreeEntry(path, handle, name, status)


def _names(directory: int, entries_max: int | None) -> list[str]:
    with os.scandir(directory) as entries:
        return [entry.name for entry in islice(entries, entries_max)]
