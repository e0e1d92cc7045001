"""Finds the live files that a saved app has left out, so that a restore leaves them to the app.

Each goes from where the live app finds it to where the restored app will. These places differ if
the release changes, or if an update has moved the files to the data directory. All of this blocks.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePosixPath

from ood.model.data.persistent_files import UNWATCHED
from ood.persistent_files.core.file_changes import OUTPUT, database_of_sidecar
from ood.persistent_files.release_tree import path_below
from ood.snapshots.inventory import DATA, RELEASE
from ood.snapshots.replaceable_directory import open_app_directory, open_parent
from ood.snapshots.restore_journal import PreservedPath, TreePath
from ood.snapshots.saved_app import SavedAppDirectory


@dataclass(frozen=True)
class TreeLayout:
    """The locations of an app's release, data directory and working directory.

    :ivar trees: the paths under the keys ``release``, ``cwd`` and ``data``.
    :ivar directory: the app's subdirectory in the release.
    """

    trees: Mapping[str, str]
    directory: str

    def resolve(self, path: str, content: str = "") -> TreePath:
        """Return where a path in the release leads, given its links into the data directory.

        :param content: where the release's files are, if they aren't in place yet.
        """
        release, data = self.trees[RELEASE], self.trees[DATA]
        for link in map(str, (path, *PurePosixPath(path).parents)):
            with (
                suppress(OSError),
                open_app_directory(content or release) as top,
                open_parent(top, link) as fd,
            ):
                text = os.readlink(posixpath.basename(link), dir_fd=fd)
                target = posixpath.normpath(posixpath.join(release, posixpath.dirname(link), text))
                if key := path_below(target, data):
                    return data, key + path.removeprefix(link)
        return release, path


def paths_to_preserve(
    saved: SavedAppDirectory, live: TreeLayout, restored: TreeLayout
) -> tuple[PreservedPath, ...]:
    """Return the moves that carry live files across a restore if the backup excludes them.

    Paths that don't exist are included.

    :param live: the app's directories before the restore.
    :param restored: the app's directories afterwards.
    """
    excluded = {
        (restored.trees[tree], path)
        for tree, paths in saved.read_info().excluded.items()
        for path in paths
        if tree in restored.trees
    }
    moved = [pair for pair in _through_releases(saved, live, restored) if pair[1] in excluded]
    # What an earlier release still has in such a place is outdated.
    staying = excluded - {place for _, place in moved if place[0] == restored.trees[RELEASE]}
    found: list[PreservedPath] = []
    for source, target in dict.fromkeys((*moved, *((place, place) for place in sorted(staying)))):
        if not any(
            move.inode and (move.source == source or move.target == target) for move in found
        ):
            found.append(PreservedPath(source, target, _inode(source)))
    return tuple(sorted(found, key=lambda move: move.target))  # a directory before its content


def _through_releases(
    saved: SavedAppDirectory, live: TreeLayout, restored: TreeLayout
) -> Iterator[tuple[TreePath, TreePath]]:
    """Yield where both releases find each excluded path, except for a release's own build."""
    if not all({RELEASE, DATA} <= layout.trees.keys() for layout in (live, restored)):
        return
    saved_app = saved.read_info()
    linked = (posixpath.join(restored.directory, key) for key in saved_app.excluded.get(DATA, ()))
    paths = (*saved_app.excluded.get(RELEASE, ()), *linked)
    for whole in paths:
        path = (
            database_of_sidecar(whole, paths) or whole
        )  # SQLite's logs lie beside the link's target
        end, inner = whole.removeprefix(path), path_below(path, restored.directory)
        source = live.resolve(path if inner is None else posixpath.join(live.directory, inner))
        target = restored.resolve(path, str(saved.tree(RELEASE)))
        is_built = not (OUTPUT | UNWATCHED).isdisjoint(path.split("/"))
        has_shortcut = os.path.islink(posixpath.join(live.trees[DATA], inner or path))
        if not is_built or has_shortcut or live.trees[DATA] in {source[0], target[0]}:
            yield (source[0], source[1] + end), (target[0], target[1] + end)


def _inode(place: TreePath) -> int:
    directory, path = place
    try:
        with open_app_directory(directory) as top, open_parent(top, path) as parent:
            return os.lstat(posixpath.basename(path), dir_fd=parent).st_ino
    except (FileNotFoundError, NotADirectoryError):
        return 0
