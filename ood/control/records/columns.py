"""Remembers the columns that each release ran with, so that a rollback knows which it needs."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

import msgspec

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.data.tables import is_migrations_table
from ood.snapshots.loss_detection.detector import LossWatch

FILE = "columns.json"
"""In the app's directory, with which it is renamed and purged."""


class MissingColumns(msgspec.Struct, frozen=True):
    """Columns that a release needs, and that its user has agreed to run it without.

    :ivar cause: the command, such as ``a rollback``.
    :ivar undo: the arguments of ``ood rollback APP`` that undo it.
    """

    release: str
    columns: frozenset[str]
    cause: str
    undo: tuple[str, ...]


class _Record(msgspec.Struct, frozen=True):
    """The columns by release; an empty name stands for the app's own directory.

    :ivar removed: the tables and columns that each release's deployment has removed.
    """

    releases: Mapping[str, frozenset[str]] = {}
    removed: Mapping[str, tuple[str, ...]] = {}
    missing: MissingColumns | None = None


def columns_in(watch: LossWatch) -> frozenset[str] | None:
    """Return ``TABLE.COLUMN`` for all of an app's databases; None if one is unreadable."""
    found = (key for stats in watch.before.values() for key in stats.columns)
    names = (f"{table}.{column}" for table, column in found if not is_migrations_table(table))
    return None if watch.faults else frozenset(names)


class ColumnRecords:
    """Stores the columns of apps' releases.

    :param apps: the directory with all apps' files.
    """

    def __init__(self, apps: Path) -> None:
        self._apps = apps

    def _file(self, name: str) -> RecordFile[_Record]:
        return RecordFile(self._apps / name / FILE, _Record, LIST_BYTES_MAX)

    def of(self, name: str, release: str) -> frozenset[str] | None:
        return self._file(name).record.releases.get(release)

    def record(self, name: str, release: str, watch: LossWatch, kept: Collection[str]) -> None:
        """Note the columns as an app leaves a release for the first time, before any migration.

        :param kept: the app's releases; others are forgotten.
        """
        file, columns = self._file(name), columns_in(watch)
        if columns and (self._apps / name).is_dir():
            known = {release: columns, **file.record.releases}
            file.change(
                releases={key: known[key] for key in known if key in {"", *kept}},
                removed={key: names for key, names in file.record.removed.items() if key in kept},
            )

    def removed_by(self, name: str, release: str) -> tuple[str, ...]:
        return self._file(name).record.removed.get(release, ())

    def record_removed(self, name: str, release: str, names: Collection[str]) -> None:
        if names:
            file = self._file(name)
            file.change(removed={**file.record.removed, release: tuple(names)})

    def missing(self, name: str, release: str) -> MissingColumns | None:
        missing = self._file(name).record.missing
        return missing if missing and missing.release == release else None

    def record_missing(self, name: str, missing: MissingColumns | None) -> None:
        if (file := self._file(name)).record.missing != missing:
            file.change(missing=missing)
