"""What an existing app needs before its next release is built."""

from __future__ import annotations

import os

from msgspec.structs import replace

from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.control.records.versions import with_parents_paths
from ood.control.settings.provenance import without_release
from ood.events.action_log import on_own_initiative
from ood.model.deployment.release import DeployOrder, Release
from ood.model.document import FOUND, App
from ood.recipes.revisions import with_newer_recipe


async def prepare_build(
    deps: Dependencies, machines: Machines, name: str, order: DeployOrder
) -> App:
    """Make an app ready for a build; return the user's settings, without those of its release."""
    await deps.snapshots.resumed(name)
    await _ensure_user(deps, name)
    await machines.apply_user(name)
    own = without_release(deps.store.document.app(name))
    own = with_newer_recipe(name, own) if order.new_recipe else own
    return with_parents_paths(deps.store.document, own)


async def _ensure_user(deps: Dependencies, name: str) -> None:
    """Create a user for a static site, so that root doesn't build its sources."""
    app = deps.store.document.app(name)
    if os.geteuid() == 0 and not app.is_program and app.user is None:
        user = await deps.data.make_user(name)
        with on_own_initiative():
            await deps.change_app(name, user=user)


async def add_local_files(deps: Dependencies, name: str, release: Release) -> None:
    """Add the app's env files and root's edits to the fetched sources of a release."""
    app = deps.store.document.app(name)
    following = replace(app, release=release.name)
    if app.origins.get("directory") == FOUND:  # it is detected again
        following = replace(following, directory="")
    await deps.data.prepare_build(name, app, following, release)
