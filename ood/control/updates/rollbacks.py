"""Records rollbacks in the setting ``rolledBack``, which backups and moves take along."""

from __future__ import annotations

from collections.abc import Iterable

from ood.control.dependencies import Dependencies, with_app_values
from ood.control.records.versions import VERSIONS_KEPT
from ood.model.document import Document
from ood.model.values.revisions import SKIPPED, WITHDRAWN


async def skip_later_releases(
    deps: Dependencies, name: str, *, regressed: str | None = None
) -> None:
    """Keep schedules and webhooks from deploying the versions that an app has gone back from.

    :param regressed: the release that was rolled back automatically. Its digest is recorded too,
        which also holds back ``ood update``.
    """
    app = deps.store.document.app(name)
    releases = deps.releases.listed(name, app.deployed)
    keys = {release.label for release in releases if release.name > (app.deployed or "")}
    keys |= {release.digest for release in releases if release.name == regressed}
    keys -= {key for each in releases if each.current for key in (each.label, each.digest)}
    await _record(deps, name, keys, SKIPPED)


async def stop_skipping(deps: Dependencies, name: str, release: str) -> None:
    """Let updates deploy the version of a release again, because it wasn't to blame."""
    listed = deps.releases.listed(name, release)
    keys = {key for each in listed if each.current for key in (each.label, each.digest)}
    await _record(deps, name, keys & deps.store.document.app(name).rolled_back.keys(), WITHDRAWN)


async def _record(deps: Dependencies, name: str, keys: Iterable[str], state: str) -> None:
    def change(document: Document) -> Document:
        earlier = [*document.app(name).rolled_back.items()][-VERSIONS_KEPT:]
        return with_app_values(document, name, rolled_back=dict(earlier) | added)

    if added := dict.fromkeys(sorted(filter(None, keys)), state):
        await deps.store.update(change)
