"""Finds the files that the entries of ``backupExclude`` stand for."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping

from ood.model.values.placeholders import DATA
from ood.persistent_files.core.file_changes import SQLITE_SIDECARS


def resolve_excluded_paths(
    entries: Iterable[str], trees: Mapping[str, str], home: str, data: str, *, is_release: bool
) -> dict[str, tuple[str, ...]]:
    """Resolve entries of ``backupExclude`` to relative paths by directory tree; blocks.

    Excluding an SQLite database also excludes its -wal, -shm and -journal files.

    :param trees: the paths of the app's ``release``, ``cwd`` and ``data`` directories.
    :param home: the directory that entries are relative to; empty if the app has none.
    :param data: the app's data directory.
    :param is_release: whether ``home`` is in a release, from which an update may move files to
        ``data``.
    """
    paths = []
    for entry in entries:
        if entry.startswith(f"{DATA}/"):
            paths.append(data + entry.removeprefix(DATA))
        elif home:
            paths.append(f"{home}/{entry}")
            if is_release and not os.path.lexists(f"{data}/{entry}"):
                paths.append(f"{data}/{entry}")  # an update may move it there
    real = sorted({found for path in paths for found in _with_sidecars(os.path.realpath(path))})
    tops = {tree: f"{os.path.realpath(path)}/" for tree, path in trees.items()}
    inside = {
        tree: tuple(path.removeprefix(top) for path in real if path.startswith(top))
        for tree, top in tops.items()
    }
    return {tree: found for tree, found in inside.items() if found}


def _with_sidecars(path: str) -> Iterator[str]:
    """Keep an SQLite database and its logs together: restoring only one would corrupt it."""
    is_sidecar = path.endswith(SQLITE_SIDECARS) and os.path.isfile(path.rpartition("-")[0])
    if is_sidecar or path.encode(errors="replace").decode() != path:  # JSON couldn't record that
        return
    yield path
    if not os.path.isdir(path):
        yield from (path + end for end in SQLITE_SIDECARS if not os.path.isdir(path + end))
