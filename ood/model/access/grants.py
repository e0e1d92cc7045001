"""Grants, which give a limited user or token access to specific apps.

A grant is a random ID, which the app keeps in its setting ``accessId`` as ``NAME/ID``. So it ends
with the app on every machine of a cluster, and returns with its backup. It passes neither to a new
app with the same name, nor to a copy of the settings under another name.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from msgspec.structs import replace

from ood.model.document import App, Document
from ood.model.project_config import escapes_release

NO_GRANT = "/"
"""The ``accessId`` of a clone of such an app: it runs developers' code, but they have no access."""
METRICS_GRANT = "metrics"
"""Opens ``/metrics`` to a token. No app has this ID."""


def grant_of(name: str, app: App) -> str | None:
    """Return the ID by which users and tokens are granted access to an app; None if unset."""
    owner, _, grant = app.access_id.partition("/")
    return grant if owner == name else None


def with_grant(name: str, app: App, grant: str) -> App:
    """Return ``app`` with an ID by which users and tokens are granted access to it.

    Admin-only settings that came from its release become the app's own.
    """
    origins = {
        key: origin
        for key, origin in app.origins.items()
        if not is_admin_only_setting(key, app.client_ca)
    }
    return replace(app, access_id=f"{name}/{grant}", origins=origins)


def with_grant_renamed(app: App, old: str, new: str) -> App:
    """Return the settings with which a renamed app keeps its users and tokens."""
    grant = grant_of(old, app)
    return replace(app, access_id=f"{new}/{grant}" if grant else app.access_id and NO_GRANT)


def is_admin_only_setting(key: str, value: Any) -> bool:
    """Whether a setting in ``ood.json`` would let developers choose a host name or an outside file.

    :param key: a key, or ``KEY.ENTRY``.
    :param value: only that of ``clientCa`` matters.
    """
    head, _, entry = key.partition(".")
    if head == "clientCa":
        return escapes_release(value)
    return head == "domains" or (head == "redirects" and not entry.startswith("/"))


def granted_apps(document: Document, grants: Collection[str]) -> tuple[str, ...]:
    """Return the present names of the apps that ``grants`` were given for."""
    apps = document.apps
    return tuple(sorted(name for name in apps if grant_of(name, apps[name]) in grants))


def covered_apps(document: Document, names: Collection[str]) -> frozenset[str]:
    """Return the named apps together with all their components, recursively."""
    covered = set(names)
    while more := {name for name, app in document.apps.items() if app.part_of in covered} - covered:
        covered |= more
    return frozenset(covered)
