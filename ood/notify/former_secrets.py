"""Remembers apps' old secrets, which may still appear in their logs."""

from __future__ import annotations

from pathlib import Path

import msgspec

from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.model.document import App, Document
from ood.model.secrecy.settings import secrets_of

VALUES_MAX = 100
"""Values to keep for one app: all of its variables may be replaced at once."""

KeyAndSecret = tuple[str, str]


class _Record(msgspec.Struct, frozen=True):
    apps: dict[str, tuple[KeyAndSecret, ...]] = {}


class FormerSecrets:
    """Remembers apps' replaced secrets, so that notifications can mask them in old log lines.

    :param path: a file that only ood can read.
    """

    def __init__(self, path: Path, document: Document) -> None:
        self._file = RecordFile(path, _Record, LIST_BYTES_MAX)
        self._document = document

    def of(self, name: str) -> tuple[KeyAndSecret, ...]:
        return self._file.record.apps.get(name, ())

    def converge(self, document: Document) -> None:
        before, self._document = self._document, document
        for name, app in before.apps.items():
            self.remember(name, app)
        renamed = document.former_names()
        kept = {renamed.get(name, name): own for name, own in self._file.record.apps.items()}
        self._file.change(apps={name: kept[name] for name in kept if name in document.apps})

    def remember(self, name: str, settings: App) -> None:
        """Keep the secrets among an app's settings that differ from its saved ones."""
        app = self._document.apps.get(name)
        if app is None or app == settings:
            return
        saved = set(secrets_of(app))
        other = [pair for pair in secrets_of(settings) if pair not in saved]
        if other:
            kept = (*(pair for pair in self.of(name) if pair not in other), *other)
            self._file.change(apps={**self._file.record.apps, name: kept[-VALUES_MAX:]})
