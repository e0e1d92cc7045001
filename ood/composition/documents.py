"""Derives the effective document, and keeps a copy of one that works."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common.background import Retries
from ood.errors import StoreError
from ood.interfaces import IStore
from ood.model.document import App, Document
from ood.model.schema import changed_settings
from ood.store.file import WorkingDocument


class DocumentInForce:
    """:param overrides: command line options that replace settings, by their key.
    :param placed: returns an app with its real working directory.
    """

    def __init__(self, overrides: Mapping[str, int], placed: Callable[[str, App], App]) -> None:
        self._overrides = overrides
        self._placed = placed
        self._known: dict[str, tuple[App, App]] = {}

    def of(self, document: Document) -> Document:
        """Return the document with the options' ports and each app's real working directory."""
        settings = changed_settings(document.settings, self._overrides)
        before, self._known = self._known, {}
        for name, app in document.apps.items():
            known = before.get(name)
            if known is None or known[0] is not app:
                known = (app, self._placed(name, app))
            self._known[name] = known  # same identity, so consumers see that nothing has changed
        apps = {name: placed for name, (_, placed) in self._known.items()}
        return msgspec.structs.replace(document, settings=settings, apps=apps)


def keep_saved(home: Path, store: IStore, retries: Retries) -> None:
    """Keep a known-good copy of each new document, and retry saving it if that failed."""
    working, started_with = WorkingDocument(home), store.document.settings

    async def save() -> bool:
        with suppress(StoreError):
            await store.update(lambda document: document)
        return not store.unsaved

    def changed(document: Document) -> None:
        working.keep(document, started_with)
        if store.unsaved:
            retries.add("saving the configuration", save)

    store.subscribe(changed)
