"""Carries files that an app added among its code when it was too late to stop its update.

Such a file follows the app once, and the next update asks about it before it changes anything.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from ood.persistent_files import records
from ood.persistent_files.core.file_changes import is_within
from ood.persistent_files.records import LateRecord
from ood.persistent_files.release_tree import ReleaseTree

CARRIED = "kept for now, because the migration has run; the next update will ask about"


def late_keys(release: ReleaseTree, predecessor: str | None = None) -> list[str]:
    """Return the paths that were carried into a release, from any other or from ``predecessor``."""
    record = records.read(release.late_record, LateRecord)
    return record.keys if record and predecessor in {None, record.predecessor} else []


class LateFiles:
    """The added files of the release ``old`` that the release ``new`` gets without a decision."""

    def __init__(self, old: ReleaseTree, new: ReleaseTree) -> None:
        self._old, self._new = old, new
        self._keys = late_keys(new, old.name)

    def add(self, keys: Collection[str]) -> None:
        self._keys = sorted({*self._keys, *keys})
        records.write(self._new.late_record, LateRecord(self._old.name, self._keys))

    def has_arrived(self, path: str) -> bool:
        old, new = self._old, self._new
        is_late = is_within(old.key(path), self._keys)
        return is_late and old.tree.is_same_file(path, new.tree, new.counterpart(path, old))

    def _places(self) -> dict[str, str]:
        old, new = self._old, self._new
        planted = old.changes.planted if self._keys else ()
        late = (path for path in planted if is_within(old.key(path), self._keys))
        places = {path: new.counterpart(path, old) for path in late if not path.endswith("/")}
        return {path: place for path, place in places.items() if place not in new.shipped}

    @contextmanager
    def carried(self) -> Iterator[None]:
        """Link the files after a block that hands the others over, and would set these aside."""
        old, new, places = self._old, self._new, self._places()
        for place in places.values():  # left by an earlier handover, or a worker without visitors
            new.tree.remove(place)
        yield
        for path, place in places.items():
            with suppress(FileNotFoundError):  # the app has deleted it
                new.tree.hard_link(old.tree, path, place, replace=True)
                old.note_carried(path, old.files[path], new.tree.status(place))
                new.note_carried(place, old.files[path], new.tree.status(place))
                old.app_files.add_note(CARRIED, old.key(path))
        if places:
            old.save()
            new.save()
