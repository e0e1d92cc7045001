"""Finds the data that ood has set aside and nobody has dealt with yet. This blocks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ood.model.document import App
from ood.persistent_files import records
from ood.persistent_files.parking import is_sqlite_database
from ood.persistent_files.release_tree import AppFiles


class SetAsideFile(NamedTuple):
    """A file or directory that an app wrote, and no longer sees.

    :ivar name: its path in the app's directory.
    :ivar path: where it is now.
    :ivar directory: has it, and all else that was set aside from the same release.
    :ivar target: where the app would find it; None if moving it there won't work.
    :ivar is_taken: whether the app has another file there.
    """

    name: str
    path: Path
    directory: Path
    target: Path | None
    is_taken: bool


def find_set_aside_data(home: Path, app: App) -> Iterator[SetAsideFile]:
    """Yield the recorded files that are still in ``.set-aside``.

    :param home: the directory ``apps/APP``.
    """
    recorded = records.read_set_aside(home)
    if not recorded or not (home / "data").is_dir():
        return
    with AppFiles.of(home, app) as app_files:
        data = app_files.data
        waiting = [*filter(data.is_real, recorded)]
        is_usable = waiting and app.is_program and app_files.has_release(app.release)
        release = app_files.current(app) if is_usable else None
        for path in waiting:
            target, status = None, None
            # A database would meet the log of the one that it replaces.
            if release is not None and not is_sqlite_database(data, path):
                tree, inner = release.resolve(release.places(recorded[path])[0])
                if tree.is_same_file(inner, data, path):  # a rollback has brought it back
                    continue
                status = tree.status(inner)
                if status is None or status.st_uid == app_files.account.uid:
                    target = tree.path / inner
            directory = data.path.joinpath(*path.split("/")[:2])
            yield SetAsideFile(
                recorded[path], data.path / path, directory, target, status is not None
            )
