"""Remembers the apps that have answered ood's own request for their home page."""

from __future__ import annotations

from pathlib import Path

import msgspec

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.document import Document


class _Record(msgspec.Struct, frozen=True):
    sites: frozenset[str] = frozenset()


class HomePageHistory:
    """A persistent record of the apps whose home page has ever answered ood's check.

    Some apps never answer it, such as those that take only POST requests or WebSockets.
    """

    def __init__(self, path: Path) -> None:
        self._file = RecordFile(path, _Record, LIST_BYTES_MAX)

    def has_worked(self, name: str) -> bool:
        return name in self._file.record.sites

    def record(self, name: str, status: int | None) -> None:
        """Take the status of an app's home page; 0 or None if there was none."""
        if status and status < 500:
            self._file.change(sites=self._file.record.sites | {name})

    def converge(self, document: Document) -> None:
        renamed = document.former_names()
        names = frozenset(renamed.get(name, name) for name in self._file.record.sites)
        self._file.change(sites=names.intersection(document.apps))
