"""Decides between the two copies of an app's data: in its own directory, and in its releases.

The copy that the app leaves replaces the other one, unless that has changed since they were equal.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from time import time_ns

import msgspec

from ood.common.userfiles import acting_as
from ood.model.data.persistent_files import FileVersion
from ood.persistent_files import records
from ood.persistent_files.checkout import is_same_content, list_entries
from ood.persistent_files.core.file_changes import SQLITE_SIDECARS, is_link, is_within
from ood.persistent_files.release_tree import AppFiles

DIVERGED = "the app's own directory and its releases have different versions"


class _SyncRecord(msgspec.Struct):
    """When the two copies were last made equal, except for the paths in ``diverged``."""

    synced_ns: int = 0
    diverged: list[str] = []


class TwinData:
    """The record of how far an app's two copies of its data agree."""

    def __init__(self, app_files: AppFiles) -> None:
        self._file, self._identity = app_files.home / "synced.json", app_files.account.identity
        self._record = records.read(self._file, _SyncRecord) or _SyncRecord()

    def are_equal(self, first: Path, second: Path) -> bool:
        with acting_as(self._identity):
            one, other = data_files(first), data_files(second)
            return one.keys() == other.keys() and all(
                one[end] == other[end]
                or is_same_content(Path(f"{first}{end}"), Path(f"{second}{end}"))
                for end in one
            )

    def has_changed(self, copy: Path) -> bool:
        """Whether a copy was written since the app last changed between the two."""
        with acting_as(self._identity):
            return any(time >= self._record.synced_ns for time, _ in data_files(copy).values())

    def may_replace(self, key: str, unused: Path) -> bool:
        """Whether the copy that the app hasn't been using has nothing of its own."""
        with acting_as(self._identity):
            is_empty = not data_files(unused)
        is_diverged = any(
            is_within(key, [path]) or is_within(path, [key]) for path in self._record.diverged
        )
        return is_empty or not (is_diverged or self.has_changed(unused))

    def note_diverged(self, keys: Iterable[str], reunited: Iterable[str]) -> None:
        diverged = sorted({*self._record.diverged, *keys}.difference(reunited))
        if diverged != self._record.diverged:
            self._record.diverged = diverged
            records.write(self._file, self._record)

    def note_synced(self) -> None:
        self._record.synced_ns = time_ns()
        records.write(self._file, self._record)


def data_files(path: Path) -> dict[str, FileVersion]:
    """Return a directory's files, or a file and its database logs, by what they add to ``path``."""
    found = {f"/{inner}": version for inner, version in list_entries(path)}
    for end in () if os.path.isdir(path) else ("", *SQLITE_SIDECARS):
        with suppress(OSError):
            status = os.stat(os.path.realpath(path) + end)
            found[end] = status.st_mtime_ns, status.st_size
    return {
        end: version
        for end, version in found.items()
        if not (end.endswith(("/", "-shm")) or is_link(version))
        if version[1] or not end.endswith(SQLITE_SIDECARS)
    }
