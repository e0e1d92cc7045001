"""Adds a batch's files to an app's own, without replacing any. All of this blocks."""

from __future__ import annotations

import os
import posixpath
import shutil
import stat
from pathlib import Path

from ood.cluster.features.unsynced.keeping import DATA, trees_in
from ood.common import userfiles
from ood.model.cluster.recovery import MergedFiles
from ood.model.data.persistent_files import UNWATCHED
from ood.model.document import App
from ood.persistent_files.core.file_changes import LOCKS, SQLITE_SIDECARS
from ood.persistent_files.parking import lock_parked_files
from ood.persistent_files.release_tree import AppFiles, ReleaseTree
from ood.system.filecopy import copy_content, sync_disk
from ood.system.usertree import BLOCKED, UserTree

CONFLICTS = "conflicts"
"""Directory in ``unsynced`` for the files that couldn't be added."""
TEMPORARY = ".ood-merging.tmp"


def merge_batch(home: Path, app: App, batch: Path) -> MergedFiles:
    """Add the files that an app lacks, keep the conflicting ones, and delete the batch.

    :param home: the directory ``apps/APP``.
    :param batch: a directory in its ``unsynced``.
    """
    added = conflicts = 0
    with (
        lock_parked_files(home),
        AppFiles.of(home, app) as files,
        UserTree(batch.parent, files.account) as kept,
    ):
        release = files.current(app)
        for tree in sorted(trees_in(batch), reverse=True):  # the newest release first
            with UserTree(batch / tree, files.account) as source:
                for path in [e.path for e in source.entries() if stat.S_ISREG(e.status.st_mode)]:
                    target, place = _destination(release, tree, path)
                    if target.has_same_content(place, source, path):
                        continue
                    if _add(source, path, target, place):
                        added += 1
                    else:
                        kept.hard_link(source, path, kept.unused_path(f"{CONFLICTS}/{path}"))
                        conflicts += 1
    for directory in (home, home / DATA):
        with userfiles.open_directory(directory) as handle:
            sync_disk(handle)
    shutil.rmtree(batch)
    return MergedFiles(added=added, conflicts=conflicts)


def _destination(release: ReleaseTree, tree: str, path: str) -> tuple[UserTree, str]:
    """Return where the app now looks for a file; an update may have moved its directory."""
    data = release.app_files.data
    if tree != DATA:
        return release.resolve(path)
    return release.resolve(release.places(path)[0]) if data.first_link(path) else (data, path)


def _add(source: UserTree, path: str, target: UserTree, place: str) -> bool:
    """Copy a file as the app's user; return False if it doesn't belong there."""
    # Another copy's journal would corrupt a database, and its lock would block the app.
    is_harmful = path.endswith((*SQLITE_SIDECARS, *LOCKS)) or UNWATCHED & {*path.split("/")}
    if is_harmful or target.status(place):
        return False
    temporary = posixpath.join(posixpath.dirname(place), TEMPORARY)
    with source.opened(path) as file:
        assert file is not None, "only root can change a batch"
        status = os.fstat(file)
        if status.st_uid == 0 != target.owner.uid and not status.st_mode & stat.S_IROTH:
            return False  # root may have kept it from the app
        try:
            target.remove(temporary)
            try:
                with target.created(temporary) as copy:
                    copy_content(file, copy.fileno(), status.st_size)
                    os.fchmod(copy.fileno(), status.st_mode & 0o777)
                    os.utime(copy.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
                target.hard_link(target, temporary, place)
            finally:
                target.remove(temporary)
        except OSError as error:
            if error.errno not in BLOCKED and not isinstance(error, PermissionError):
                raise
            return False
    return True
