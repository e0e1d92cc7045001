"""What a deployment hands to the release watch. It is stored, so it contains no secrets."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256

import msgspec

from ood.model.data.tables import is_migrations_table
from ood.model.document import App, Document, to_plain
from ood.model.settings.key import Group, keys_where
from ood.snapshots.loss_detection.detector import LossWatch

RISKY_GROUPS = (Group.REQUESTS, Group.RESOURCES, Group.SANDBOX)
"""Settings that can make a route fail, besides those that need a restart."""


class Switch(msgspec.Struct, frozen=True, kw_only=True):
    """A completed deployment. Its mappings have the app, then its components.

    :ivar previous: the releases that ran before; empty for an app's own directory.
    :ivar may_have_migrated: whether it had new migrations, or ran a command that may change data.
    :ivar schemas: the :func:`schema_digest` before any of the new code ran.
    :ivar settings: the :func:`settings_digest` after the deployment.
    """

    name: str
    previous: Mapping[str, str]
    releases: Mapping[str, str]
    is_security_update: bool
    is_rebuild: bool
    may_have_migrated: bool
    schemas: Mapping[str, str | None]
    settings: Mapping[str, str]

    @property
    def changed(self) -> list[str]:
        """The apps that got a new release."""
        return [app for app, release in self.releases.items() if release != self.previous[app]]

    def is_current(self, document: Document) -> bool:
        apps = document.apps
        return all(
            name in apps and (apps[name].release or "") == release
            for name, release in self.releases.items()
        )


def schema_digest(watch: LossWatch) -> str | None:
    """Hash the tables, columns and numbers of applied migrations; None if some are unreadable."""
    found: set[object] = set()
    for stats in watch.before.values():
        applied = (item for item in stats.rows.items() if is_migrations_table(item[0]))
        found.update(stats.tables, stats.columns.items(), applied)
    return None if watch.faults else _digest(sorted(map(repr, found)))


def settings_digest(app: App) -> str:
    """Hash the settings that can make a route fail."""
    keys = keys_where(App, lambda key: key.needs_restart or key.group in RISKY_GROUPS)
    return _digest({key: value for key, value in to_plain(app).items() if key in keys})


def _digest(value: object) -> str:
    return sha256(msgspec.json.encode(value, order="deterministic")).hexdigest()
