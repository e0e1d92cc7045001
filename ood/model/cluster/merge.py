"""The part of a document that a cluster shares, and merging of concurrent changes."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec

from ood.model.document import Document, Settings
from ood.model.settings.key import fields_where

S = TypeVar("S", bound=msgspec.Struct)

_MACHINE_FIELDS = fields_where(Settings, lambda key: key.per_machine)


def without_machine_settings(document: Document) -> Document:
    """Return the document without the settings of this machine."""
    return with_machine_settings(document, Settings())


def with_machine_settings(document: Document, local: Settings) -> Document:
    """Return the document with the machine-specific settings from ``local``."""
    values: dict[str, Any] = {name: getattr(local, name) for name in _MACHINE_FIELDS}
    settings = msgspec.structs.replace(document.settings, **values)
    return msgspec.structs.replace(document, settings=settings)


def merge_documents(before: Document, edited: Document, now: Document) -> Document:
    """Merge three ways: apply the difference between ``before`` and ``edited`` to ``now``.

    If both changed the same key, the edit wins.
    """
    apps = {
        name: app
        for name, app in now.apps.items()
        if name in edited.apps or name not in before.apps
    }
    for name, app in edited.apps.items():
        base, present = before.apps.get(name), now.apps.get(name)
        if base is None or present is None:
            if app != base:
                apps[name] = app
        else:
            apps[name] = _merged_fields(base, app, present)
    return msgspec.structs.replace(
        now,
        settings=_merged_fields(before.settings, edited.settings, now.settings),
        apps=apps,
        services=now.services if edited.services == before.services else edited.services,
    )


def _merged_fields(before: S, edited: S, now: S) -> S:
    changed: dict[str, Any] = {
        name: getattr(edited, name)
        for name in edited.__struct_fields__
        if getattr(edited, name) != getattr(before, name)
    }
    return msgspec.structs.replace(now, **changed) if changed else now
