"""The files with earlier settings: one for each app, and one for the server."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from msgspec.structs import asdict

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.settings_history import RecordedChange, SettingsRecord

SERVER = "@server"
"""The name of the server's record, which no app can have."""

RecordChange = Callable[[SettingsRecord], SettingsRecord]


class SettingsRecords:
    """Keeps records in files that only ood can read, like ``config.json``.

    :ivar changed: called with the name of a record that has changed.
    :ivar share: in a cluster, repeats a change on the members' common record.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._files: dict[str, RecordFile[SettingsRecord]] = {}
        self.changed: Callable[[str], None] = lambda _: None
        self.share: Callable[[str, RecordChange], None] = lambda _name, _change: None

    def names(self) -> set[str]:
        return {path.name for path in self._directory.glob("*")}

    def of(self, name: str) -> SettingsRecord:
        return self._file(name).record

    def applies(self) -> dict[str, dict[str, RecordedChange]]:
        """Return the changes that ``ood apply`` has made, by their ID and their record's name."""
        found: dict[str, dict[str, RecordedChange]] = {}
        for name in sorted(self.names()):
            for change in self.of(name).changes:
                if change.apply:
                    found.setdefault(change.id, {})[name] = change
        return found

    def update(self, name: str, change: RecordChange) -> None:
        if (record := change(self.of(name))) != self.of(name):
            self.share(name, change)
            self.accept(name, record)

    def accept(self, name: str, record: SettingsRecord) -> None:
        """Replace this server's copy of a record; an empty one is removed."""
        if record == SettingsRecord():
            self._file(name).forget()
            del self._files[name]
        else:
            self._file(name).change(**asdict(record))
        self.changed(name)

    def _file(self, name: str) -> RecordFile[SettingsRecord]:
        if name not in self._files:
            self._files[name] = RecordFile(self._directory / name, SettingsRecord, LIST_BYTES_MAX)
        return self._files[name]
