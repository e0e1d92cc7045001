"""Gives an app that runs in its own directory the access rules of its ``ood.json``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from ood.control.settings.provenance import with_kept_rules
from ood.detect.directory import DiskFiles
from ood.errors import InvalidError
from ood.model.access.changes import admits_more
from ood.model.document import App
from ood.model.project_config import read_project_config
from ood.model.settings.key import keys_where

_OTHER_KEYS = keys_where(App, lambda key: not key.restricts_visitors)


def serves_own_directory(app: App) -> bool:
    """Whether an app has visitors and no release, so that its files may change at any time."""
    return bool(app.cwd) and app.serves_http and app.release is None


def rules_in_directory(name: str, app: App) -> Mapping[str, Any]:
    """Read the access rules from the project's settings file in ``cwd``.

    :raises InvalidError: the file is invalid.
    """
    if not serves_own_directory(app):
        return {}
    return read_project_config(name, DiskFiles(Path(app.cwd)).text, app, _OTHER_KEYS).config


def with_stricter_rules(name: str, app: App, rules: Mapping[str, Any]) -> App:
    """Return ``app`` with those of a project's rules that admit nobody who is refused now.

    :raises InvalidError: they conflict with its settings.
    """
    if not admits_more(app, whole := with_kept_rules(name, app, rules)):
        return whole
    for part in _parts(rules):
        with suppress(InvalidError):  # it needs another part
            changed = with_kept_rules(name, app, part)
            app = app if admits_more(app, changed) else changed
    return app


def _parts(rules: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield each rule by itself. Users stay with their paths, or they would lock the whole app."""
    login = {key: rules[key] for key in ("basicAuth", "basicAuthPaths") if key in rules}
    yield login
    yield from ({key: rules[key]} for key in rules if key not in {*login, "rules"})
    yield from ({"rules": {path: rule}} for path, rule in rules.get("rules", {}).items())
