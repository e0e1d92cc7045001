"""The machines that run apps: this one and, in a cluster, others."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from signal import Signals
from typing import Any, TypeVar

import msgspec
from twisted.internet.defer import Deferred, succeed

from ood.common.locks import check_locks_held, hold_lock
from ood.control.cluster import ClusterOperations, RemoteRequest
from ood.control.dependencies import Dependencies, with_app_values
from ood.errors import OodError, Remedy
from ood.model.cluster.advice import move_command
from ood.model.cluster.standbys import StandbyStatus
from ood.model.data.snapshots import DataGap
from ood.model.deployment.verification import Verification
from ood.model.document import App
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.status import WorkerStatus
from ood.model.values.node_versions import SYSTEM, NodeChoice

T = TypeVar("T")


def keeps_node_version(app: App) -> bool:
    """Whether an app stays on the Node.js version that ood downloaded for its release.

    Choosing again could change the major version when its support ends, and break native modules.
    Other apps get a new choice: their ``node`` setting, their files or the machine's Node.js may
    have changed, or a failed download may work now.
    """
    choice = app.node_choice
    downloaded = choice is not None and choice.version != SYSTEM and not choice.lacking
    return downloaded and app.release is not None and app.node is None


class Machines:
    """Starts, restarts and signals an app's workers, wherever they run.

    :ivar cluster: None if there is only this machine.
    :ivar fault: why this machine can't take part in its cluster; normally empty.
    :ivar refusal: on a passive member, the error for any work on an app.
    :ivar check_startable: raises an error if an app would stay stopped.
    :ivar standby_warning: given an app before its update, says what its standby now misses.
    """

    def __init__(self, deps: Dependencies) -> None:
        self._store, self._apps = deps.store, deps.apps
        self._releases, self._data, self._nodes = deps.releases, deps.data, deps.nodes
        self._caches = deps.proxy.caches
        self.cluster: ClusterOperations | None = None
        self.fault = ""
        self.refusal: OodError | None = None
        self.standby: Callable[[str], StandbyStatus | None] = lambda _: None
        self.check_startable: Callable[[str], None] = lambda _: None
        self.standby_warning: Callable[[str, App], Awaitable[str]] = lambda *_: succeed("")

    # -- on all machines

    async def settled(self, name: str, *, again: bool = False, now: bool = False) -> None:
        """Wait until an app has converged on its configuration.

        :param again: start dead workers at once.
        :param now: run a job now.
        :raises WorkerError: a worker can't start.
        """
        if self.cluster is None:
            await self.settled_here(name, again=again, now=now)
        else:
            await self.cluster.settled(name, again=again, now=now)

    async def restart(
        self,
        name: str,
        candidate: App | None = None,
        verification: Verification = Verification.SKIP,
    ) -> None:
        """Replace an app's workers.

        :param candidate: configuration for the new workers instead of the document's.
        :raises WorkerError: a new worker doesn't start; the old ones continue.
        """
        if self.cluster is None:
            await self.restart_here(name, candidate, verification)
        else:
            if candidate not in (None, self._store.document.apps.get(name)):
                check_locks_held()
            await self.cluster.restart(name, candidate, verification)
            app = self._store.document.apps.get(name)
            if candidate is None and app is not None and app.cache:
                # A sleeping app announces no restart to the machines that only forward to it.
                await self.cluster.clear_cache(name, "")

    async def switch_node(
        self, name: str, node: NodeChoice | None, *, restart: bool, verify: bool = True
    ) -> None:
        """Store an app's choice of Node; with ``restart``, only once new workers run on it."""
        app = self._store.document.app(name)
        is_new = node != app.node_choice
        if restart:
            candidate = msgspec.structs.replace(app, node_choice=node) if is_new else None
            verification = Verification.COMPARE if verify else Verification.SKIP
            await self.restart(name, candidate, verification)
        if is_new:
            await self._store.update(
                lambda document: with_app_values(document, name, node_choice=node)
            )

    async def send_signal(self, name: str, signal: str) -> None:
        """Send a signal to the app's program in each worker.

        :raises ConflictError: there is none, or the signal would end it.
        """
        if self.cluster is None:
            await self.send_signal_here(name, signal)
        else:
            await self.cluster.send_signal(name, signal)

    async def clear_cache(self, name: str, path: str) -> None:
        """Clear an app's response cache on the other machines."""
        if self.cluster is not None:
            await self.cluster.clear_cache(name, path)

    async def prepare(self, name: str, app: App, warn: Callable[[str], None]) -> Sequence[str]:
        """Provision other machines for ``app``.

        :param app: the app as it will appear in the new document.
        :return: paths that it has written there, which its releases have to share.
        :raises OodError: it failed on one of them.
        """
        return () if self.cluster is None else await self.cluster.prepare(name, app, warn)

    async def wait_for_peers(self, name: str) -> None:
        """Wait until other machines have the document that describes what they run."""
        if self.cluster is not None:
            with suppress(OodError):  # a machine that can't start the app now ran it a moment ago
                await self.cluster.settled(name, again=False, now=False)

    @asynccontextmanager
    async def cluster_lock(self, name: str) -> AsyncIterator[None]:
        """Lock an app's releases on other machines; see :mod:`ood.common.locks`.

        :raises ConflictError: another machine already holds the lock.
        """
        if self.refusal:
            raise self.refusal
        with nullcontext() if self.cluster is None else hold_lock(await self.cluster.lock(name)):
            yield

    async def until_member(self) -> None:
        """Wait until this machine's data is known not to be left over from a cluster."""
        if self.refusal:
            await Deferred[None]()  # ood restarts when that ends
        if self.cluster is not None:
            await self.cluster.until_member()

    async def purge(self, name: str) -> None:
        """Remove all traces of a deleted app from other machines."""
        if self.cluster is not None:
            await self.cluster.purge(name)

    def trouble(self, name: str) -> Sequence[Finding]:
        """Return the reasons why an app doesn't run as configured on this machine."""
        if self.cluster is not None:
            return self.cluster.trouble(name)
        return (app_fault(self.fault, code="cluster_unusable"),) if self.fault else ()

    def others(self) -> Sequence[str]:
        """Return the other machines that respond."""
        return () if self.cluster is None else self.cluster.others()

    def has_one_version(self) -> bool:
        """Whether all machines run the same ood, and so can read every setting."""
        return self.cluster is None or self.cluster.has_one_version()

    def unreached(self, name: str) -> Sequence[Finding]:
        """Return the machines that a command didn't reach."""
        return () if self.cluster is None else self.cluster.missed(name)

    # -- on this machine

    async def choose_node(self, name: str, app: App) -> NodeChoice | None:
        """Choose the Node that ``app`` requires, and install it if necessary.

        :raises OodError: it isn't available.
        """
        if not app.is_program:
            return None
        return await self._nodes.choose(self._releases.placed(name, app))

    async def provide_node(self, name: str, app: App) -> NodeChoice | None:
        """Choose an app's Node, keeping its release's version if that is still installed."""
        version = app.node_version()
        if not keeps_node_version(app) or version not in self._nodes.present():
            return await self.choose_node(name, app)
        await self.choose_node(name, msgspec.structs.replace(app, node=version))  # checks nodeArgs
        return app.node_choice

    async def settled_here(self, name: str, *, again: bool, now: bool) -> None:
        """Wait until an app's workers on this machine have converged; see :meth:`settled`."""
        app, wanted = self._apps.find(name), self._store.document.apps.get(name)
        if wanted is not None and not wanted.running:
            await app.settled()
        # While a restart is pending, old workers still use the files.
        if wanted is not None and not app.status().pending_restart:
            await self._data.settle(name, wanted)
        if again:
            app.retry()
        if now:
            app.run_now()
        await app.settled()

    async def restart_here(
        self, name: str, candidate: App | None, verification: Verification = Verification.SKIP
    ) -> None:
        """Replace an app's workers on this machine; see :meth:`restart`."""
        app = self._store.document.app(name) if candidate is None else candidate
        placed = None if candidate is None else self._releases.placed(name, candidate)
        # Old workers keep their files until they have ended; see deploying/handover.py.
        is_deferred = bool(self._with_former_user(name, app))
        old_user = None if is_deferred else await self._data.lend(name, app)
        has_new_owner, converted = is_deferred or old_user is not None, False
        try:
            converted = not has_new_owner and await self._data.seal(name, app)
            await self._apps.find(name).restart(placed, verification)
        except BaseException:
            if old_user is not None:
                await self._data.take_back(name, old_user)
            if converted:  # the old workers stay
                await self._data.seal(name, msgspec.structs.replace(app, confine=not app.confine))
            raise
        if has_new_owner:
            await self._data.settle(name, app)
        await self._caches.clear(name, "")  # a sleeping app announces no restart

    def _with_former_user(self, name: str, app: App) -> Sequence[WorkerStatus]:
        """Return the workers that would lose their files to the user of ``app``."""
        is_changed = app.has_workers and app.running and self._data.has_other_owner(name, app)
        return self._apps.find(name).status().workers if is_changed else ()

    async def apply_user(self, name: str) -> None:
        """Restart an app that has a new user, before work that gives its files to that one.

        :raises WorkerError: it doesn't start as that user.
        """
        app = self._store.document.apps.get(name)
        if app and any(worker.state == "online" for worker in self._with_former_user(name, app)):
            await self.restart(name, None, Verification.COMPARE)

    async def send_signal_here(self, name: str, signal: str) -> None:
        """Send a signal to an app's workers on this machine."""
        await self._apps.find(name).send_signal(Signals[signal])

    def runs_here(self, app: App) -> bool:
        return self.cluster is None or self.cluster.runs_here(app)

    def has_files(self, name: str, app: App) -> bool:
        """Whether an app's release is unpacked here; other machines keep only its archive."""
        if self.cluster is None or app.release is None:
            return True
        return self.cluster.has_release(name, app.release)

    async def record_deletion(self, name: str, app: App, *, purge: bool) -> None:
        if self.cluster is not None:
            keeps_data = app.is_program and not purge
            await self.cluster.deleted.record(name, app.machines if keeps_data else ())

    def of_deleted_app(self, name: str) -> Sequence[str]:
        """Return the machines to which a deleted app was pinned, and which may have its data."""
        return () if self.cluster is None else self.cluster.deleted.machines(name)

    def may_run_on_several(self, app: App) -> bool:
        """Whether an app may run on several machines."""
        return self.cluster is not None and len(app.machines) != 1

    def leads(self, app: App) -> bool:
        """Whether this machine runs the app's tasks that only one machine may run."""
        return not self.refusal if self.cluster is None else self.cluster.leads(app)

    def pinned(self, app: App) -> App:
        """Restrict a new app to this machine, unless it specifies machines."""
        return app if self.cluster is None else self.cluster.pinned(app)

    # -- on a machine that has the app

    async def execute(
        self,
        name: str,
        here: Callable[[], Awaitable[T]],
        request: RemoteRequest,
        response_type: type[T],
    ) -> T:
        """Execute one app's share of a command for several, which may run on different machines.

        Commands for a single app arrive on its machine; see :class:`~ood.api.operation.RunsOn`.

        :param here: executes it locally.
        :param request: the equivalent request to another machine.
        :param response_type: the type of that machine's response.
        """
        machine = None if self.cluster is None else self.cluster.placement.of_app(name)
        if machine is None:
            return await here()
        return msgspec.convert(await self.ask(machine, request), response_type)

    async def ask(self, machine: str, request: RemoteRequest) -> Any:
        """Have another machine of the cluster execute a command."""
        assert self.cluster is not None, "there is no other server"
        return await self.cluster.ask(machine, request)

    def check_here(self, name: str) -> None:
        """Check that this machine runs an app, before work on its files or data.

        :raises OodError: it doesn't.
        """
        if self.refusal:
            raise self.refusal
        if self.cluster is not None:
            self.cluster.placement.check_here(name)

    def deployment_machine(self, name: str) -> str | None:
        """Return the machine on which an app has to be deployed; None for this one."""
        return None if self.cluster is None else self.cluster.placement.of_data(name)

    def check_restorable(self, name: str) -> None:
        """Check that this machine runs an app, or may take it over because no other does."""
        if not self._is_orphan(name):
            self.check_here(name)

    async def prepare_restore(self, name: str) -> None:
        """Check that an app is restored here; provide its user if this machine takes it over."""
        self.check_restorable(name)
        if self.cluster is not None and name not in self._store.document.apps:
            self.cluster.check_purged(name)
        if self.cluster is not None and self._is_orphan(name):
            await self.cluster.take_over(name, self._store.document.app(name))

    async def check_restored_files(self, name: str, origin: str) -> None:
        """Check that another member's backup wouldn't replace files that only this one has."""
        app = self._store.document.apps.get(name)
        if self.cluster is not None and app is not None:
            await self.cluster.relocation.check_restore(name, app, origin)

    def _is_orphan(self, name: str) -> bool:
        app = self._store.document.apps.get(name)
        return bool(self.cluster and app and self.cluster.relocation.is_orphan(app))

    def adopted(self, app: App, is_new: bool) -> App:
        """Return an app whose data is being restored on this machine, so that it runs here."""
        return app if self.cluster is None else self.cluster.relocation.adopted(app, is_new=is_new)

    def updates_here(self, name: str) -> bool:
        """Whether this is the one machine that updates an app automatically."""
        if self.cluster is None:
            return not self.refusal
        return self.cluster.placement.updates_here(name)

    async def files_elsewhere(self, name: str) -> list[DataGap]:
        """Return an app's files on other machines, which replacing its data here doesn't reach."""
        app = self._store.document.apps.get(name)
        if self.cluster is None or app is None:
            return []
        found = await self.cluster.relocation.files_elsewhere(name, app)
        return [
            DataGap(
                app=name,
                text=f"its files on {machine} ({', '.join(paths)}), which stay as they are",
                remedies=(Remedy("to run it on one server", move_command(name, machine)),),
            )
            for machine, paths in found.items()
        ]
