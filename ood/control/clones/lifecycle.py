"""Creates, refreshes and removes the clone of an app and its components."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from shlex import quote

from msgspec.structs import replace
from twisted.logger import Logger

from ood import actions
from ood.common.background import RetryService, run_shielded
from ood.control.apps.deletion import AppDeleter
from ood.control.clones.cloner import Cloner
from ood.control.clones.database_mover import DatabaseMover
from ood.control.clones.rehearsal_coverage import add_connection_advice
from ood.control.clones.settings import CloneBlueprint, source_digest
from ood.control.clones.unfinished import UnfinishedClones
from ood.control.deploying.progress import DeploymentProgress
from ood.control.settings.checks import check_unreferenced
from ood.errors import (
    ConflictError,
    DeletedAppError,
    LossyRemedy,
    OodError,
    Remedy,
    SourcesChangedError,
    WorkerError,
)
from ood.events.consent import require_consent
from ood.model.deployment.adoption import checkout_refusal
from ood.model.deployment.clones import CloneOrder, check_isolated
from ood.model.deployment.release import NO_SNAPSHOT_WANTED, DeployOrder
from ood.model.deployment.side_effects import Loss
from ood.model.deployment.tunnels import tunnel_notes
from ood.model.document import App
from ood.model.http.passwords import SALT_BYTES, make_hash
from ood.model.schema import check_app

USER = "staging"
"""The user of a clone's generated password."""


class CloneLifecycle:
    """Creates, refreshes and removes the clone of an app and its components.

    :param unfinished: records incomplete clones, so that they are removed even after a crash.
    :param retries: repeats a removal that has failed.
    """

    log = Logger()

    def __init__(
        self,
        deletion: AppDeleter,
        cloner: Cloner,
        unfinished: UnfinishedClones,
        relocation: DatabaseMover,
        retries: RetryService,
    ) -> None:
        self._deletion, self._cloner, self._unfinished = deletion, cloner, unfinished
        self._store, self._deployments = cloner.deps.store, cloner.deployments
        self._relocation, self._retries = relocation, retries
        self._active: dict[str, int] = {}  # the clones of running commands, with their ports

    @asynccontextmanager
    async def created(
        self,
        original: str,
        order: CloneOrder,
        progress: DeploymentProgress,
        *,
        password: str,
        keep: bool,
    ) -> AsyncIterator[Mapping[str, str]]:
        """Create a stopped clone, and yield the clones' names by their originals.

        :param keep: whether it stays if the block succeeds.
        """
        names, visitors = self._names(original, order.name), {}
        if password:
            hashing = self._cloner.deps.in_thread
            visitors[USER] = await hashing(make_hash, password.encode(), os.urandom(SALT_BYTES))
        reserved: list[str] = []
        try:
            async with self._deployments.locks.locked(*names.values()):
                await self._make_room(names, order)
                for name in names.values():
                    self._active[name] = self._free_port()
                    reserved.append(name)
                blueprints = await self._cloner.blueprints(names, self._active, order, visitors)
                self._check_settings(blueprints)
                for name in names.values():
                    self._unfinished.add(name)
                stale = await self._fill(blueprints, progress)
            if order.data:
                await self._build(order, stale, progress, deploys=order.ref is not None)
            yield names
            for name in reversed(reserved) if keep else ():  # the app's mark decides
                self._unfinished.discard(name)
        except WorkerError as error:
            add_connection_advice(error)
            raise
        finally:
            await run_shielded(self._release(reserved))

    async def refresh(self, original: str, order: CloneOrder, progress: DeploymentProgress) -> None:
        """Copy the release and data again; then deploy the clone's own branch, if it has one."""
        names = self._names(original, order.name)
        async with self._deployments.locks.locked(*names.values()):
            for source, name in names.items():
                self._cloner.check_target(source, name, exists=True)
                self._check_here(name)
            apps = self._store.document.apps
            if apps[order.name].cloned_secrets and not order.secrets:
                raise ConflictError(
                    f"{order.name} was cloned with secrets, and a refresh keeps its environment "
                    "variables",
                    LossyRemedy(
                        "remove it with its data, and clone again",
                        f"ood delete {quote(order.name)} --purge",
                    ),
                )
            order = replace(order, secrets=apps[order.name].cloned_secrets)
            for name in names.values():
                try:
                    await self._relocation.move(name)
                except OodError as error:  # a refresh must still mend a damaged database
                    progress.note(f"warning: {name} stays on its database server: {error.message}")
            ports = {name: apps[name].port for name in names.values()}
            blueprints = await self._cloner.blueprints(names, ports, order, {})
            stale = await self._fill(blueprints, progress)
        clone = self._store.document.app(order.name)
        is_own = source_digest(clone) != clone.cloned_source
        try:
            await self._build(order, stale, progress, deploys=bool(order.ref) or is_own)
        except OodError as error:
            if isinstance(error, WorkerError):
                add_connection_advice(error)
            progress.note(
                f"warning: {order.name} was refreshed, but is now on the release of {original} "
                "instead of its own"
            )
            raise

    def _names(self, original: str, name: str) -> dict[str, str]:
        """Map an app, then its components, to their clones' names. Jobs aren't cloned."""
        document = self._store.document
        existing = {
            document.apps[component].clone_of: component for component in document.components(name)
        }
        names = {original: name}
        for component in document.components(original):
            if (
                document.apps[component].serves_http
                and document.apps[component].release is not None
            ):
                suffix = _undotted(component).removeprefix(f"{_undotted(original)}-")
                names[component] = existing.get(component, f"{_undotted(name)}-{suffix}")
        if document.app(original).stays_in_checkout:
            raise checkout_refusal(original, "can't be cloned")
        if (main := document.deployed_with(original)) != original:
            raise ConflictError(f"{original} runs in the releases of {main}", f"clone {main}")
        if document.app(original).release is None:
            raise ConflictError(
                f"{original} has no release to clone",
                Remedy("to create one from its directory", actions.deploy(original))
                if document.app(original).cwd
                else "clone the app to which it forwards",
            )
        for source, clone in names.items():
            check_app(clone, {"source": "/", "port": 1})  # the name is about to be used in paths
            self._check_here(source)
        return names

    def _check_here(self, name: str) -> None:
        databases = self._cloner.databases
        self._cloner.machines.check_here(name)
        if len(databases.engines(name)) > len(databases.of(name)):
            raise ConflictError(
                f"{name} can't be cloned here, because it has a database on another server",
                Remedy("to see where it is", "ood database list"),
            )

    async def _make_room(self, names: Mapping[str, str], order: CloneOrder) -> None:
        """Check that the names are free; with consent, remove what deleted clones have left."""
        cloner, former = self._cloner, []
        for original, name in names.items():
            if name in self._unfinished:
                raise ConflictError(f"{name} is being created or removed", "try again afterwards")
            cloner.check_target(original, name, exists=False)
            await cloner.machines.prepare_restore(name)
            if cloner.archives.has_traces(name) or cloner.machines.of_deleted_app(name):
                app = cloner.deps.snapshots.former_settings(name)
                if app is None or not app.clone_of:
                    raise DeletedAppError(name)
                former.append(name)
        if not order.unisolated:
            check_isolated(cloner.deps.security.sandboxer.isolation_fault())
        await self._deletion.check_unshared(former)
        text = "the data that was kept of the deleted clone of this name is removed for good"
        require_consent([Loss(name, "data", text) for name in former])
        for name in former:
            await self._deletion.purge_kept(name)

    def _free_port(self) -> int:
        document = self._store.document
        for name, port in self._active.items():
            document = document.with_app(name, App(port=port))
        return self._cloner.configuration.free_port(document)

    def _check_settings(self, blueprints: Iterable[CloneBlueprint]) -> None:
        document = self._store.document
        for blueprint in blueprints:
            document = document.with_app(blueprint.name, blueprint.settings())
        self._cloner.configuration.checked(document)

    async def _fill(
        self, blueprints: Sequence[CloneBlueprint], progress: DeploymentProgress
    ) -> list[str]:
        """Give clones their releases and data; return those that have to be built again."""
        stale = []
        for blueprint in reversed(blueprints):  # an app routes to its components
            if blueprint.order.data:
                async with self._unfinished.scratch(blueprint.name) as directory:
                    if await self._cloner.restore_as_clone(blueprint, directory, progress):
                        stale.append(blueprint.name)
            else:
                await self._cloner.create_empty(blueprint, progress)
            for text in () if blueprint.order.refresh else self._omissions(blueprint):
                progress.note(f"warning: {text}")
        return stale

    def _omissions(self, blueprint: CloneBlueprint) -> Iterable[str]:
        app, original = blueprint.app, blueprint.original
        routed = (route.app for route in app.routes.values())
        linked = {*self._store.document.components(original), *routed, *app.depends_on}
        if others := sorted({*linked, *app.allow_connect} - blueprint.names.keys()):
            yield f"unlike {original}, the clone isn't linked to {', '.join(others)}"
        if app.forward_auth and not blueprint.settings().forward_auth:
            yield f"unlike {original}, the clone has no forward authentication"
        hosts = blueprint.settings().hosts(blueprint.name)
        yield from tunnel_notes(self._store.document.settings, app.hosts(original), hosts)
        if variables := ", ".join(blueprint.disconnected):
            yield f"the clone has no copy of the database in {variables}, and can't use it"
        if app.is_program and self._cloner.deps.security.sandboxer.isolation_fault():
            yield "the clone isn't isolated: with production's credentials, it can change its data"
        elif app.is_program and not blueprint.settings().confine:
            yield "the clone has no sandbox, so it can reach production's databases by Unix socket"

    async def _build(
        self, order: CloneOrder, stale: list[str], progress: DeploymentProgress, *, deploys: bool
    ) -> None:
        deploy = self._deployments.deploy
        copied = self._store.document.apps
        if deploys:
            wanted = DeployOrder(ref=order.ref, snapshot=NO_SNAPSHOT_WANTED)
            await deploy(order.name, wanted, progress.forward_step)
        for name in stale:
            try:
                if self._store.document.app(name).release == copied[name].release:
                    same = DeployOrder(repeat=True, snapshot=NO_SNAPSHOT_WANTED)
                    await deploy(name, same, progress.forward_step)
            except SourcesChangedError as error:
                progress.note(
                    f"warning: the build of {name} contains the original app's addresses, and "
                    f"{error.message}; to rebuild it: ood deploy {quote(name)} SOURCE"
                )

    # -- removing

    async def remove(self, name: str) -> None:
        """Purge a clone that no other app uses. If that is interrupted, it is finished later."""
        await self._deletion.check_purge(name)
        check_unreferenced(self._store.document, name)
        try:
            self._unfinished.add(name)
        except OSError:  # a full disk is one more reason to remove it
            await self._deletion.delete(name, purge=True)
        await self.clean_up()

    async def _release(self, names: Iterable[str]) -> None:
        for name in names:
            del self._active[name]
        await self.clean_up()

    async def clean_up(self) -> None:
        """Remove what failed, temporary and interrupted clones have left, now or later."""
        if not await self._remove_leftovers():
            self._retries.add("removing unfinished clones", self._remove_leftovers)

    async def _remove_leftovers(self) -> bool:
        unfinished, is_done = self._unfinished, True
        apps = self._store.document.apps
        for name, app in apps.items():
            if app.clone_of and app.part_of in unfinished and name not in unfinished:
                unfinished.add(name)
        names = unfinished.names | unfinished.with_saved_data()
        for name in sorted(names, key=lambda name: bool(apps.get(name, App()).part_of)):
            is_refreshing = name not in unfinished and self._deployments.locks.is_locked(name)
            if name in self._active or is_refreshing:
                continue
            self._active[name] = 0
            try:
                await self._remove(name)
            except (OodError, OSError) as error:
                self.log.warn("can't remove the clone {name}: {why}", name=name, why=str(error))
                is_done = False
            finally:
                del self._active[name]
        return is_done

    async def _remove(self, name: str) -> None:
        await self._cloner.archives.settled(name)  # an interrupted restore may still add the app
        present = self._store.document.apps.get(name)
        if name in self._unfinished and present is not None and present.clone_of:
            await self._deletion.delete_single(name, purge=True)
        async with self._deployments.locks.housekeeping_lock(name):
            await self._unfinished.remove_saved_data(name)
            former = self._cloner.deps.snapshots.former_settings(name)
            is_other = name in self._store.document.apps or (former and not former.clone_of)
            if name in self._unfinished and not is_other:
                await self._deletion.purge_here(name, None)
            self._unfinished.discard(name)


def _undotted(name: str) -> str:
    return name.replace(".", "-")
