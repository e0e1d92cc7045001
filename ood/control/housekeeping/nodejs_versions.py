"""Lists, updates and removes versions of Node."""

from __future__ import annotations

from functools import partial

from ood.common.background import deferred
from ood.control.cluster import RemoteRequest
from ood.control.dependencies import Dependencies
from ood.control.locks import AppLocks
from ood.control.machines import Machines
from ood.errors import OodError
from ood.model.values.node_versions import SYSTEM, NodeUpdate, NodeUse


class NodejsCommands:
    """Implements ``ood node``: lists, updates and prunes the Node.js versions of apps."""

    def __init__(self, deps: Dependencies, machines: Machines, locks: AppLocks) -> None:
        self._store, self._releases, self._versions = deps.store, deps.releases, deps.nodes
        self._machines = machines
        self._locks = locks

    @deferred
    async def update(self, name: str | None) -> list[NodeUpdate]:
        """Update apps to the newest version of their major.

        :param name: the app to update; None means all.
        """
        names = [name] if name else sorted(self._store.document.apps)
        done: list[NodeUpdate] = []
        failures: list[OodError] = []
        for app in names:
            ask = RemoteRequest("POST", "/node/update", {"app": app})
            here = partial(self._update_one, app)
            kind = dict[str, list[NodeUpdate]]
            try:
                answer = await (here() if name else self._machines.execute(app, here, ask, kind))
            except OodError as error:  # the others still get their patches
                failures.append(error)
            else:
                done += answer["updates"]
        if failures:
            raise failures[0].with_details(*(error.message for error in failures[1:]))
        await self.prune()
        return done

    async def _update_one(self, name: str) -> dict[str, list[NodeUpdate]]:
        """Update one app; return the results for the API."""
        self._machines.check_here(name)
        before = self._store.document.app(name).node_version()
        if before != SYSTEM:
            async with self._locks.locked(name):
                app = self._store.document.app(name)
                node = await self._versions.newest(self._releases.placed(name, app))
                if node != app.node_choice:
                    await self._machines.switch_node(name, node, restart=app.running)
        after = self._store.document.app(name).node_version()
        return {"updates": [NodeUpdate(app=name, before=before, after=after)]}

    @deferred
    async def select_version(self, name: str) -> None:
        """Choose and store the Node of an app whose workers are about to start."""
        node = await self._machines.provide_node(name, self._store.document.app(name))
        await self._machines.switch_node(name, node, restart=False)

    def listed(self) -> list[NodeUse]:
        """Return the installed versions, the machine's own first, and the apps that use them."""
        apps = self._store.document.apps
        users: dict[str, list[str]] = {one: [] for one in (SYSTEM, *self._versions.present())}
        for name, app in sorted(apps.items()):
            if app.is_program:
                users.setdefault(app.node_version(), []).append(name)
        return [
            NodeUse(version=one, apps=tuple(names), shortcoming=self._versions.shortcoming(one))
            for one, names in users.items()
        ]

    @deferred
    async def prune(self) -> None:
        """Remove the versions that no app and no release uses."""
        if self._locks.busy:
            return  # its requirements aren't known yet
        apps = self._store.document.apps
        used = {app.node_version() for app in apps.values()}
        for name in apps:
            made = (one.node for one in self._releases.listed(name, None))
            used |= {node.version for node in made if node is not None}
        await self._versions.prune(used)
