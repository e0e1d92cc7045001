"""Deletes apps, and purges their data unless another app needs it."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

from ood.common.background import deferred
from ood.control.apps.lifecycle import AppLifecycle
from ood.control.dependencies import Parts
from ood.control.deploying.deployments import Deployments
from ood.control.housekeeping.nodejs_versions import NodejsVersions
from ood.control.machines import Machines
from ood.control.settings.checks import check_unused
from ood.errors import ConflictError, OodError
from ood.model.apps.types import PROXY


class Deletion:
    def __init__(
        self,
        parts: Parts,
        machines: Machines,
        deployments: Deployments,
        *,
        nodes: NodejsVersions,
        lifecycle: AppLifecycle,
    ) -> None:
        self._parts, self._store = parts, parts.store
        self._machines = machines
        self._deployments = deployments
        self._nodes = nodes
        self._lifecycle = lifecycle

    @deferred
    async def delete(self, name: str, *, purge: bool = False) -> None:
        names = (name, *self._store.document.parts(name))
        if purge:
            await self.check_purge(name)
        for app in names:
            await self.delete_alone(app, purge=purge)

    async def check_purge(self, name: str) -> None:
        """:raises ConflictError: another app needs the data of this app or its components."""
        names = (name, *self._store.document.parts(name))
        await self._check_databases_unshared(names)
        await self._check_directories_unshared(names)
        self._check_parts_have_moved(name)

    def _check_parts_have_moved(self, name: str) -> None:
        """Refuse to purge a moved app while one of its components is still on this server."""
        sites, document = self._parts.sites, self._store.document
        if document.app(name).type != PROXY or sites.former(name) is None:
            return
        for part in (part for part in document.parts(name) if document.apps[part].type != PROXY):
            raise ConflictError(
                f"{name} has moved, but its component {part} and its data are still on this server",
                f"move it (ood move {quote(part)} USER@SERVER), keep it here (ood config -a "
                f"{quote(part)} --unset partOf), or remove it (ood delete {quote(part)} --purge)",
            )

    async def _check_directories_unshared(self, names: Sequence[str]) -> None:
        sites = self._parts.sites
        for name in names:
            for other in (app for app in sites.tenants(name) if app not in names):
                directory = self._store.document.app(other).cwd
                raise ConflictError(
                    f"the files of {name} include {directory}, the directory of {other}",
                    f"move that directory elsewhere (ood config -a {quote(other)} -s cwd "
                    f"DIRECTORY), delete {other} first, or leave out --purge",
                )
            for point in sites.mounts(name):
                raise ConflictError(
                    f"the files of {name} include {point}, where a disk or directory is mounted",
                    "unmount it first, or leave out --purge",
                )
            for other, path in (await sites.users(name)).items():
                if other not in names:
                    raise ConflictError(
                        f"the files of {name} include {path}, which {other} uses",
                        f"move that path elsewhere, delete {other} first, or leave out --purge",
                    )

    async def _check_databases_unshared(self, names: Sequence[str]) -> None:
        databases, sites = self._parts.databases, self._parts.sites
        for name in names:
            for login in databases.of(name):
                others = [app for app in await sites.sharing(name, login) if app not in names]
                if others and not login.external:
                    raise ConflictError(
                        f"the database of {name} is also used by {', '.join(others)}",
                        "leave out --purge to keep it",
                    )

    async def delete_alone(self, name: str, *, purge: bool) -> None:
        """Delete an app without its components, even if other apps use its data."""
        async with self._deployments.locked(name):
            check_unused(self._store.document, name)
            try:
                self._parts.sites.remember(name, self._store.document.app(name))
            except OodError:
                if not purge:  # else its data goes, too
                    raise
            if self._store.document.app(name).running:
                await self._lifecycle.stop_alone(name)
            else:
                await self._parts.apps.find(
                    name
                ).settled()  # an earlier stop may still be under way
            user = self._store.document.app(name).user
            await self._machines.record_deletion(name, self._store.document.app(name), purge=purge)
            await self._store.update(lambda document: document.without_app(name))
            await self._parts.commands.end(name, f"{name} was deleted")
            if purge:
                await self._purge(name, user)
        await self._nodes.prune()

    async def _purge(self, name: str, user: str | None) -> None:
        await self.purge_here(name, user)
        await self._machines.purge(name)

    async def purge_here(self, name: str, user: str | None) -> None:
        """Remove everything that a deleted app has left on this server."""
        parts = self._parts
        await parts.releases.purge(name)
        await parts.sites.purge(name)
        if user is not None and all(app.user != user for app in self._store.document.apps.values()):
            await parts.data.remove_user(name, user)
        for logs in (parts.access, parts.logs):
            await logs.purge(name)
        await parts.databases.remove(name)
        parts.builds.purge(name)
