"""Looks up the records of an app's releases."""

from __future__ import annotations

from ood.control.dependencies import Dependencies
from ood.control.deploying.rollback_target import release_hint
from ood.errors import NotFoundError
from ood.interfaces import IReleases
from ood.model.deployment.release import Release


def releases_of(deps: Dependencies, name: str) -> list[Release]:
    """Return an app's releases, newest first."""
    return deps.releases.listed(name, deps.store.document.app(name).deployed)


def release_record(releases: IReleases, name: str, release: str) -> Release:
    """Return the record of a release.

    :raises NotFoundError: there is none.
    """
    for record in releases.listed(name, None):
        if record.name == release:
            return record
    raise NotFoundError(f"{name} has no release {release}", release_hint(name, []))


def releases_in_use(deps: Dependencies, name: str) -> set[str]:
    """Return the releases that must stay, although they may not be current."""
    app = deps.store.document.apps.get(name)
    return {
        *deps.data.ungathered(name),
        *deps.commands.releases(name),
        *deps.snapshots.releases_in_use(name),
        *([app.installed] if app and app.installed else ()),
    }
