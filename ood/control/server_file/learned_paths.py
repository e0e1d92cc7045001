"""Separates the persistent paths that the administrator chose from those that ood added."""

from __future__ import annotations

from collections.abc import Iterator

from ood.control.server_file.state import AppState
from ood.control.settings.provenance import PERSISTENT_KEY
from ood.events.action_log import ITSELF
from ood.model.schema import APP_KEYS, parse_value


def chosen_paths(state: AppState) -> list[str]:
    added = {path.rstrip("/") for path in _added_paths(state)}
    return [path for path in state.app.shared if path.rstrip("/") not in added]


def _added_paths(state: AppState) -> Iterator[str]:
    listed = {path.rstrip("/") for path in state.app.shared}
    for place in state.written:  # it begins with the app's directory in the release
        parts = place.split("/")
        endings = ("/".join(parts[start:]) for start in range(len(parts)))
        yield next((path for path in endings if path in listed), place)
    for change in state.record.changes:  # other members of a cluster have only this
        if change.by == ITSELF:
            before = change.before.values.get(PERSISTENT_KEY, ())
            yield from {*change.after.values.get(PERSISTENT_KEY, ())} - {*before}
    release = state.current
    for supplied in (state.from_recipe, *((release.found, release.config) if release else ())):
        yield from parse_value(APP_KEYS, PERSISTENT_KEY, supplied.get(PERSISTENT_KEY, []))
