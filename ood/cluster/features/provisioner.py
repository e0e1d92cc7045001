"""Prepares this machine for an app that was deployed on another one."""

from __future__ import annotations

from contextlib import suppress

from msgspec import structs

from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.releases import SharedReleases
from ood.errors import OodError
from ood.model.data.persistent_files import WrittenPaths
from ood.model.document import App
from ood.model.values.node_versions import SYSTEM
from ood.system.accounts import find_account
from ood.system.packages import install_packages
from ood.system.users.app_users import home_of
from ood.system.users.usernames import PREFIX as OWN_USERS


class AppProvisioner:
    """Provides what an app needs on this machine besides its release: user, Node and data."""

    def __init__(self, deps: FeatureDependencies, releases: SharedReleases) -> None:
        self._data = deps.data
        self._nodes = deps.nodes
        self._releases = releases

    def with_node(self, name: str, app: App) -> App:
        """Return an app with the Node for its release on this machine."""
        if app.release is None or app.node_version() != SYSTEM:
            return app
        node = self._releases.node_of(name, app.release)
        return app if node is None else structs.replace(app, node_choice=node)

    async def provision(self, name: str, app: App) -> None:
        """Provision an app's release, user, system packages and Node.

        :raises OodError: something isn't available.
        """
        await install_packages(app.system_packages)  # first: a release starts once it is here
        await self._provision_release(name, app)

    async def _provision_release(self, name: str, app: App) -> None:
        if app.release is not None and not self._releases.has(name, app.release):
            await self._make_user(name, app)
            await self._releases.fetch(name, app, app.release)
        version = app.node_version()
        if app.is_program and version not in {SYSTEM, *self._nodes.present()}:
            _ = await self._nodes.choose(structs.replace(app, node=version, node_args=()))

    async def take_over(self, name: str, app: App) -> None:
        """Provision what is left of an app whose machines are gone; a backup brings the rest.

        A failover must not depend on apt, so standbys and restores install packages themselves.
        """
        await self._make_user(name, app)
        with suppress(OodError):
            await self._provision_release(name, app)

    async def _make_user(self, name: str, app: App) -> None:
        """Create the user of an app, as ``ood init`` does.

        :raises WorkerError: an administrator has to create it.
        """
        if app.user and app.user.startswith(OWN_USERS) and home_of(app.user) is None:
            _ = await self._data.make_user(name, app.user)
        _ = find_account(app.user, app.group)

    async def link_data(self, name: str, app: App, before: App | None) -> tuple[str, ...]:
        """Link this machine's data into a release; return newly found paths to share.

        :param before: the app as it runs here now, if it does.
        """
        if not app.is_program or app.release is None:
            return ()
        if before is not None and not (before.release and self._releases.has(name, before.release)):
            before = None
        wrote = WrittenPaths() if before is None else await self._data.written(name, before)
        new = tuple(path for path in wrote.persistent if path not in app.shared)
        app = structs.replace(app, shared=(*app.shared, *new))
        await self._data.share(name, app, before)
        return new
