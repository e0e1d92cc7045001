"""Runs the cluster's apps on this machine, as soon as it has their releases.

A machine that was offline or has just joined first fetches the missing releases, and runs its
existing ones in the meantime.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from msgspec import structs
from twisted.internet.defer import DeferredLock, DeferredSemaphore
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.packages import PackageFollower, WantedPackages
from ood.cluster.features.provisioner import AppProvisioner
from ood.cluster.features.releases import SharedReleases
from ood.cluster.membership.standing import MemberState
from ood.common.background import BackgroundService
from ood.common.clock import Condition
from ood.control.machines import Machines
from ood.errors import NotFoundError, OodError
from ood.model.apps.types import PROXY
from ood.model.cluster.members import Machine, runs_on
from ood.model.deployment.verification import Verification
from ood.model.document import App, to_plain
from ood.procmon.baseapp import needs_new_workers

AT_ONCE = 3
"""Maximum number of releases to pack or fetch concurrently in the background: a new machine needs
all of them while it serves visitors.
"""
RETRY_SECONDS = 30.0
"""Pause before a failed transfer is tried again."""
DOCUMENT_SECONDS_MAX = 10.0
"""Time allowed for another machine's change of the document to arrive; usually milliseconds."""
TRIAL_SECONDS = 10.0
"""Time for which a trial continues after the last message of the machine that requested it."""
TRIAL_CHECK_SECONDS = 0.5
"""Interval of checks whether a document contains the candidate."""


@dataclass(eq=False)
class _Trial:
    """A candidate release that runs before it is committed to the document.

    :ivar machine: the machine that requested the trial.
    :ivar until: when the trial expires unless it is extended.
    """

    candidate: App
    machine: str
    until: float


class LocalApps(BackgroundService):
    """Runs the cluster's apps on this machine: fetches releases and executes members' commands.

    :ivar releases: the releases of the cluster.
    :ivar problems: why an app doesn't run here as configured, by app name.
    """

    log = Logger()

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, machines: Machines
    ) -> None:
        super().__init__()
        self._members = cluster.members
        self._standing, self._holds = cluster.standing, cluster.holds
        self._clock = deps.clock
        self._store = deps.store
        self._apps = deps.apps
        self._data = deps.data
        self._purge_here = deps.controller.deletion.purge_here
        self._is_switching = deps.controller.is_switching
        self._machines = machines
        self._caches = deps.proxies.caches
        self.releases = SharedReleases(
            cluster,
            deps,
            running=self._release,
            changed=self._recheck,
            removed=deps.controller.nodes.prune,
        )
        self.problems: dict[str, str] = {}
        self.packages = PackageFollower(deps.clock, self._background)
        self._provisioner = AppProvisioner(deps, self.releases)
        self._trials: dict[str, _Trial] = {}
        self._changes = Condition(deps.clock)
        self._generation = 0
        self._locks: dict[str, DeferredLock] = {}
        self._active: dict[str, App] = {}
        self._deleted: set[str] = set()  # their last release still has their files
        self._ready: dict[str, str] = {}
        self._linked: dict[str, str | None] = {}  # releases that may lack late writes
        self._busy: set[str] = set()
        self._transfers = DeferredSemaphore(AT_ONCE)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._store.subscribe(lambda _: self._follow()),
            self._members.subscribe(self._recheck),
            self._standing.subscribe(self._recheck),
        )
        self._follow()

    # -- placement

    def runs_here(self, app: App) -> bool:
        if self._standing.state is MemberState.REMOVED:
            return False
        me = self._members.me  # a machine that is leaving keeps its apps
        return runs_on(app, self._members.machines.get(me) or Machine(name=me, address=""))

    def runs_elsewhere(self, app: App) -> bool:
        """Whether another machine should run an app."""
        machines = self._members.machines.values()
        return any(runs_on(app, one) for one in machines if one.name != self._members.me)

    def _release(self, name: str) -> str | None:
        """Return the active release of an app on this machine, if any."""
        active = self._active.get(name)
        return None if active is None else active.release

    def local_settings(self, name: str, app: App) -> App:
        """Adapt an app's configuration to what this machine can run now."""
        if app.type == PROXY:
            return app
        if not self.runs_here(app):
            self._active.pop(name, None)
            return structs.replace(app, running=False)
        if self._holds(name):
            app = structs.replace(app, running=False)
        before = self._active.get(name)
        if name in self._deleted:
            self._deleted.discard(name)
            if before is not None and self._has_inherited(name, app, before):
                before = None
        if self._is_provisioned(name, app, before):
            self._active[name] = app
            return self._provisioner.with_node(name, app)
        if before is None or self.obstacle(name, app):
            return structs.replace(app, running=False)
        return self._provisioner.with_node(name, structs.replace(before, running=app.running))

    def _is_provisioned(self, name: str, app: App, before: App | None) -> bool:
        if app.release is None:
            return True
        if before is None:  # it is new here, or ran this release before the service started
            return self.releases.has(name, app.release)
        is_known = app.release in {before.release, self._ready.get(name)}
        return is_known or self._is_restored(name, app.release)

    def _has_inherited(self, name: str, app: App, deleted: App) -> bool:
        """Whether an app was added again here, so that its release has the deleted one's files."""
        release = app.release or ""
        return release > (deleted.release or "") and self.releases.has(name, release)

    def _is_restored(self, name: str, release: str) -> bool:
        """Whether a release comes with its own data, which must not give way to the present one."""
        return self._is_switching(name) and self.releases.has(name, release)

    def obstacle(self, name: str, app: App) -> str:
        """Return why this machine can't run an app's release; empty if it can."""
        return "" if app.release is None else self.releases.obstacle(name, app.release)

    # -- from the document

    def _recheck(self) -> None:
        """Check again after changes of machines or releases."""
        self._apps.reconverge()
        self._follow()

    def _follow(self) -> None:
        """Fetch releases that this machine lacks; offer those that others lack."""
        self._deleted |= self._active.keys() - self._store.document.apps.keys()
        self._generation += 1
        self._changes.notify()
        for name, app in self._store.document.apps.items():
            if app.system_packages or name in self.packages.errors:
                wanted = app.system_packages if self.runs_here(app) else ()
                self.packages.follow(name, WantedPackages(wanted))
            if name in self._busy or app.release is None:
                continue
            if self.lacks_release(name):
                self._busy.add(name)
                self._background.run(f"fetching {name}", self._keep_up(name))
            elif self.releases.is_unpublished(name, app.release) and self.releases.others(app):
                self._busy.add(name)
                self._background.run(f"publishing {name}", self._offer(name, app, app.release))

    def lacks_release(self, name: str) -> bool:
        """Whether this machine doesn't run the release in the document."""
        app = self._store.document.apps.get(name)
        if app is None or app.release is None or app.type == PROXY or not self.runs_here(app):
            return False
        active = self._active.get(name)
        if active is not None and active.release == app.release:
            return False
        return not (self._is_restored(name, app.release) or self.obstacle(name, app))

    async def _offer(self, name: str, app: App, release: str) -> None:
        """Offer a release that was created before the other machines joined."""
        try:
            async with self._transfers:
                await self.releases.offer(name, app, release)
        except OodError as error:  # retried on the next change
            self.log.warn("{name} can't be copied: {error}", name=name, error=str(error))
            self._busy.discard(name)
        else:
            self._busy.discard(name)
            self._follow()  # there may be another release by now

    async def _keep_up(self, name: str) -> None:
        try:
            while self.lacks_release(name):
                generation = self._generation
                try:
                    async with self._transfers:
                        await self.catch_up(name)
                    if self._linked.get(name) == self._release(name):
                        await self._finish_switch(name)
                except OodError as error:
                    self.problems[name] = error.message
                    deadline = self._clock.seconds() + RETRY_SECONDS
                    await self._changes.until(lambda: self._generation != generation, deadline)  # noqa: B023
        finally:
            self._busy.discard(name)

    async def catch_up(self, name: str) -> None:
        """Bring an app in line with the document.

        :raises OodError: the update failed; the current workers keep running.
        """
        async with self._lock(name):
            app = self._store.document.apps.get(name)
            if app is None or not self.lacks_release(name):
                return
            await self._provision(name, app)
            await self._link_data(name, app)
            self._ready[name] = str(app.release)
        self._apps.reconverge()
        status = self._apps.find(name).status()
        if status.running and status.pending_restart:
            await self._machines.restart_here(name, None)
        self.problems.pop(name, None)

    async def take_over(self, name: str, app: App) -> None:
        async with self._lock(name):
            await self._provisioner.take_over(name, app)

    async def _link_data(self, name: str, app: App) -> tuple[str, ...]:
        self._linked[name] = app.release
        return await self._provisioner.link_data(name, app, self._active.get(name))

    async def _provision(self, name: str, app: App) -> None:
        """Provision an app; report a delay if that takes long."""
        if app.release is not None and not self.releases.has(name, app.release):
            self.problems[name] = f"its release {app.release} is being copied to this server"
        try:
            await self._provisioner.provision(name, app)
            self.packages.errors.pop(name, None)
        finally:
            self.problems.pop(name, None)

    def _lock(self, name: str) -> DeferredLock:
        return self._locks.setdefault(name, DeferredLock())

    # -- commands on this machine

    async def execute(
        self, verb: str, name: str, app: App | None, body: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        """Execute a command of any machine; return the response.

        :param app: the app's current or proposed configuration.
        :param body: the command's arguments; ``machine`` is its sender.
        """
        match verb:
            case "prepare":
                assert app is not None, "there is nothing to prepare for a deleted app"
                obstacle = self.obstacle(name, app)
                written = () if obstacle else await self._prepare(name, app, body["machine"])
                return {"obstacle": obstacle, "written": written}
            case "settle":
                await self._settle(name, app, again=body["again"], now=body["now"])
            case "run":
                verification = Verification(body.get("verification", Verification.SKIP))
                await self._run(name, app, body["machine"], verification)
            case "hear":
                self._extend_trial(name, body["machine"])
            case "notify":
                await self._machines.send_signal_here(name, body["signal"])
            case "clear_cache":
                await self._caches.clear(name, body["path"])
            case "purge":
                await self.purge(name)
        return {}

    async def _prepare(self, name: str, app: App, machine: str) -> tuple[str, ...]:
        """Provision ``app``; return newly found data paths that its releases must share.

        :param machine: the machine that issued the command, which handles its own data.
        :raises OodError: provisioning failed.
        """
        async with self._lock(name):
            await self._provision(name, app)
            new: tuple[str, ...] = ()
            if machine != self._members.me:
                new = await self._link_data(name, app)
            # Workers that aren't replaced by a trial have to be when the document names it.
            if app.release is not None and (machine == self._members.me or not app.running):
                self._ready[name] = app.release
        self.problems.pop(name, None)
        return new

    async def _settle(self, name: str, expected: App | None, *, again: bool, now: bool) -> None:
        """Wait until an app runs here with the configuration that another machine expects.

        :raises OodError: the app can't run with that configuration.
        """
        await self._wait_for_document(name, expected)
        app = self._store.document.apps.get(name)
        if app is None or not self.runs_here(app):
            return
        if app.running or again:
            await self.catch_up(name)
        with suppress(NotFoundError):  # it was deleted meanwhile
            await self._machines.settled_here(name, again=again, now=now)
        if app.release is not None and self._linked.get(name) == app.release:
            await self._finish_switch(name)

    async def _finish_switch(self, name: str) -> None:
        """End a switch that another machine began: the document's release gets the app's files."""
        app = self._store.document.apps.get(name)
        if app is not None and not self.lacks_release(name) and self._linked.pop(name, None):
            _ = await self._data.gather(name, app)  # it logs its notes

    async def _wait_for_document(self, name: str, expected: App | None) -> None:
        wanted = None if expected is None else to_plain(expected)

        def known() -> bool:
            app = self._store.document.apps.get(name)
            return (None if app is None else to_plain(app)) == wanted

        deadline = self._clock.seconds() + DOCUMENT_SECONDS_MAX
        await self._changes.until(known, deadline)

    async def _run(
        self,
        name: str,
        candidate: App | None,
        machine: str,
        verification: Verification = Verification.SKIP,
    ) -> None:
        """Replace an app's workers.

        :param candidate: runs until it is committed or ``machine`` disappears; None to run the
            document's version.
        :raises OodError: a new worker doesn't start; the old ones continue.
        """
        had_trial = self._trials.pop(name, None) is not None
        if not self._apps.find(name).status().running:
            return
        if candidate is None:
            self._ready.pop(name, None)
            self._apps.reconverge()
            await self._machines.restart_here(name, None, verification)
            self.problems.pop(name, None)
            if had_trial:
                await self._finish_switch(name)
            return
        if self.obstacle(name, candidate):
            return  # it is stopped here once the change is committed
        try:
            await self._machines.restart_here(
                name, self._provisioner.with_node(name, candidate), verification
            )
        except OodError:
            await self._finish_switch(name)
            raise
        if candidate.release is not None:
            self._ready[name] = candidate.release
        if machine != self._members.me:
            trial = _Trial(candidate, machine, self._clock.seconds() + TRIAL_SECONDS)
            self._trials[name] = trial
            self._background.run(f"trying {name}", self._watch_trial(name, trial))

    async def restart(self, name: str) -> None:
        """Replace an app's workers, as requested while this machine was away."""
        with suppress(NotFoundError):  # it was deleted since
            await self._run(name, None, self._members.me)

    async def purge(self, name: str) -> None:
        """Remove all data of a deleted app from this machine."""
        await self._wait_for_document(name, None)
        if name in self._store.document.apps:
            return  # a new app has the name, and its data must stay
        await self._purge_here(name, self.releases.owner(name) or None)

    # -- trials

    def _extend_trial(self, name: str, machine: str) -> None:
        trial = self._trials.get(name)
        if trial is not None and trial.machine == machine:
            trial.until = self._clock.seconds() + TRIAL_SECONDS

    async def _watch_trial(self, name: str, trial: _Trial) -> None:
        """End a trial once the document has its candidate; roll back if its machine is gone."""
        while self._trials.get(name) is trial:
            app, answering = self._store.document.apps.get(name), self._members.answering
            gone = self._members.me in answering and trial.machine not in answering
            if app is None or not needs_new_workers(app, trial.candidate):
                del self._trials[name]
            elif gone or self._clock.seconds() > trial.until:
                try:
                    await self._run(name, None, self._members.me)  # this ends the trial
                except OodError as error:
                    self.problems[name] = error.message
            else:
                await deferLater(self._clock, TRIAL_CHECK_SECONDS)
