"""Reduces a fetched backup to its databases or its files. SQLite counts as a database."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator
from shlex import quote
from urllib.parse import unquote_to_bytes

from msgspec.structs import replace

from ood.errors import DataLossRiskError
from ood.model.data.persistent_files import ASIDE, UNWATCHED
from ood.model.data.snapshots import DataGap
from ood.model.document import App
from ood.model.values import placeholders
from ood.snapshots.copying.sqlite import SIDECAR_SUFFIXES
from ood.snapshots.inventory import CWD, DATA, RELEASE
from ood.snapshots.saved_app import SavedAppDirectory


def sqlite_paths(saved: SavedAppDirectory) -> list[str]:
    """Return the paths of a saved app's SQLite databases, as ``ood restore --path`` takes them."""
    directory = saved.read_settings(saved.read_info().name).directory
    return [
        f"{placeholders.DATA}/{path}"
        if tree == DATA
        else posixpath.relpath(f"/{path}", f"/{directory}" if tree == RELEASE else "/")
        for tree, path in _sqlite_files(saved)
    ]


def _sqlite_files(saved: SavedAppDirectory) -> Iterator[tuple[str, str]]:
    """Yield the tree and path of each SQLite database, except in packages or if set aside."""
    for tree in (RELEASE, CWD, DATA):
        if (saved.path / f"{tree}.json").exists():
            summary = saved.tree_summary(tree)
            for key in sorted({*summary.digests, *summary.databases}):
                path = os.fsdecode(unquote_to_bytes(key))
                if {*UNWATCHED, ASIDE}.isdisjoint(path.split("/")):
                    yield tree, path


def sqlite_gaps(name: str, saved: SavedAppDirectory) -> list[DataGap]:
    """Return a warning for each SQLite database, which loading the dumps doesn't restore."""
    return [
        DataGap(
            app=name,
            text=f"the SQLite database {path}",
            hint=f"repeat the command with --path {quote(path)} instead of --only",
        )
        for path in sqlite_paths(saved)
    ]


def reduce_to_dumps(saved: SavedAppDirectory) -> None:
    """Make a restore of ``saved``, whose trees weren't fetched, leave all files as they are."""
    info = saved.read_info()
    saved.write(replace(info, partial=True), saved.read_settings(info.name))


def reduce_to_files(saved: SavedAppDirectory) -> None:
    """Make a restore of ``saved`` leave the live databases as they are; blocks on the disk."""
    info = saved.read_info()
    excluded = dict(info.excluded)
    for tree, path in _sqlite_files(saved):
        logs = [path + suffix for suffix in SIDECAR_SUFFIXES]
        excluded[tree] = (*excluded.get(tree, ()), path, *logs)
        top = saved.tree(tree).resolve()
        for log in (top / log for log in logs):  # it would corrupt the live database
            if log.parent.resolve().is_relative_to(top):
                log.unlink(missing_ok=True)
    reduced = replace(info, databases=(), borrowed={}, excluded=excluded, files_only=True)
    saved.write(reduced, saved.read_settings(info.name))


def require_same_release(name: str, app: App, saved: SavedAppDirectory) -> None:
    """Keep code from meeting another release's tables unasked; some ORMs alter them at startup.

    :raises DataLossRiskError: the app has databases, and was deployed since the backup.
    """
    info = saved.read_info()
    if info.release != (app.release or "") and (info.databases or sqlite_paths(saved)):
        raise DataLossRiskError(
            f"this backup of {name} is from another release, so the app's code may not match its "
            "database afterwards"
        )
