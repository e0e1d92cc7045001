"""Deletes apps, and purges their data unless another app needs it."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

from ood import actions
from ood.common.background import deferred
from ood.control.apps.lifecycle import AppLifecycle
from ood.control.dependencies import Dependencies
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.locks import AppLocks
from ood.control.machines import Machines
from ood.control.settings.checks import check_unreferenced
from ood.errors import ConflictError, LossyRemedy, OodError, Remedy
from ood.model.apps.types import PROXY
from ood.recipes.exposure import check_stays_protected

KEEP_DATA = "keep its data (leave out --purge)"


class AppDeleter:
    """Implements ``ood delete``: removes an app, its components and optionally their data."""

    def __init__(
        self,
        deps: Dependencies,
        machines: Machines,
        locks: AppLocks,
        *,
        nodes: NodejsCommands,
        lifecycle: AppLifecycle,
    ) -> None:
        self._deps, self._store = deps, deps.store
        self._machines = machines
        self._locks = locks
        self._nodes = nodes
        self._lifecycle = lifecycle

    @deferred
    async def delete(self, name: str, *, purge: bool = False) -> None:
        names = (name, *self._store.document.components(name))
        if others := [each for each in self._store.document.companions(name) if each not in names]:
            reason = f"{', '.join(others)} would lose the releases of {name}"
            raise ConflictError(reason, "delete those apps first")
        if purge:
            await self.check_purge(name)
        for app in names:
            await self.delete_single(app, purge=purge)

    async def check_purge(self, name: str) -> None:
        """Check that an app's data can be removed.

        :raises ConflictError: another app needs the data of this app or its components.
        """
        names = (name, *self._store.document.components(name))
        await self.check_unshared(names)
        self._check_components_have_moved(name)

    async def check_unshared(self, names: Sequence[str]) -> None:
        """Raise :class:`ConflictError` if another app uses the data of these, even deleted ones."""
        await self._check_databases_unshared(names)
        await self._check_directories_unshared(names)

    def _check_components_have_moved(self, name: str) -> None:
        """Refuse to purge a moved app while one of its components is still on this server."""
        snapshots, document = self._deps.snapshots, self._store.document
        if document.app(name).type != PROXY or snapshots.former_settings(name) is None:
            return
        for component in (
            component
            for component in document.components(name)
            if document.apps[component].type != PROXY
        ):
            raise ConflictError(
                f"{name} has moved, but its component {component} and its data are "
                "still on this server",
                (
                    Remedy("move it", f"ood move {quote(component)} USER@SERVER"),
                    Remedy("keep it here", actions.configure(component, {"partOf": None})),
                    LossyRemedy(
                        "remove it with its data", f"ood delete {quote(component)} --purge"
                    ),
                ),
            )

    async def _check_directories_unshared(self, names: Sequence[str]) -> None:
        snapshots = self._deps.snapshots
        for name in names:
            for other in (app for app in snapshots.tenants(name) if app not in names):
                directory = self._store.document.app(other).cwd
                raise ConflictError(
                    f"the files of {name} include {directory}, the directory of {other}",
                    (
                        KEEP_DATA,
                        Remedy(
                            "or move that directory elsewhere, then",
                            actions.configure(other, {"cwd": "DIRECTORY"}),
                        ),
                    ),
                )
            for point in snapshots.mounts(name):
                raise ConflictError(
                    f"the files of {name} include {point}, where a disk or directory is mounted",
                    f"unmount it first, or {KEEP_DATA}",
                )
            for other, path in (await snapshots.users(name)).items():
                if other not in names:
                    raise ConflictError(
                        f"the files of {name} include {path}, which {other} uses",
                        f"move that path elsewhere, delete {other} first, or {KEEP_DATA}",
                    )

    async def _check_databases_unshared(self, names: Sequence[str]) -> None:
        databases, snapshots = self._deps.databases, self._deps.snapshots
        for name in names:
            for login in databases.of(name):
                others = [app for app in await snapshots.sharing(name, login) if app not in names]
                if others and not login.external:
                    raise ConflictError(
                        f"the database of {name} is also used by {', '.join(others)}",
                        KEEP_DATA,
                    )

    async def delete_single(self, name: str, *, purge: bool) -> None:
        """Delete an app without its components, even if other apps use its data."""
        async with self._locks.locked(name):
            check_unreferenced(self._store.document, name)
            check_stays_protected(self._store.document, self._store.document.without_app(name))
            try:
                self._deps.snapshots.record_settings(name, self._store.document.app(name))
            except OodError:
                if not purge:  # else its data goes, too
                    raise
            if self._store.document.app(name).running:
                await self._lifecycle.stop_single(name)
            else:
                await self._deps.apps.find(name).settled()  # an earlier stop may still be under way
            user = self._store.document.app(name).user
            await self._machines.record_deletion(name, self._store.document.app(name), purge=purge)
            await self._store.update(lambda document: document.without_app(name))
            await self._deps.commands.end(name, f"{name} was deleted")
            if purge:
                await self._purge(name, user)
        await self._nodes.prune()

    async def purge_deleted(self, name: str) -> None:
        """Remove the data that an app has kept at its deletion.

        :raises OodError: another app needs it.
        """
        async with self._locks.locked(name):
            if name in self._store.document.apps:
                raise ConflictError(f"{name} has been added again")
            await self.check_unshared([name])
            await self.purge_kept(name)

    async def purge_kept(self, name: str) -> None:
        """Remove a deleted app's data, which no other app uses. The caller holds its lock."""
        former = self._deps.snapshots.former_settings(name)
        await self._purge(name, former.user if former else None)
        if former is not None:
            await self._machines.record_deletion(name, former, purge=True)

    async def _purge(self, name: str, user: str | None) -> None:
        await self.purge_here(name, user)
        await self._machines.purge(name)

    async def purge_here(self, name: str, user: str | None) -> None:
        """Remove everything that a deleted app has left on this server."""
        deps = self._deps
        await deps.releases.purge(name)
        await deps.snapshots.purge(name)
        if user is not None and all(app.user != user for app in self._store.document.apps.values()):
            await deps.data.remove_user(name, user)
        for logs in (deps.records.access_logs, deps.records.logs):
            await logs.purge(name)
        await deps.databases.remove(name)
        deps.records.builds.purge(name)
