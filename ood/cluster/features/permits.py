"""Keeps a machine whose knowledge may be stale from starting jobs, and apps that have data on it.

``jobs/APP`` holds the start of a job's last run, and names its lock. A job that was given several
machines runs on each of them, with ``jobs/APP/MACHINE``. A cron job, which is called
``APP/cron.NAME`` here, has one key for all machines of its app: the first to ask runs it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta

from twisted.internet.task import deferLater

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.locks.leased import LockManager
from ood.cluster.membership.join import CLOCK_SECONDS_MAX
from ood.cluster.membership.standing import MemberState
from ood.common.background import BackgroundService
from ood.common.clock import wall_time
from ood.common.locks import ClusterLock, check_locks_held
from ood.common.paths import CLUSTER_DIRECTORY
from ood.databases.service import Databases
from ood.errors import OodError
from ood.interfaces import IStore
from ood.model.apps.types import JOB
from ood.model.document import App

JOBS = "jobs/"
RETRY_SECONDS = 2.0
"""Pause before a run is claimed again."""
QUORUM = "cluster quorum"


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Require the cluster's permit to start processes; stop all apps if this machine is removed."""
    deps.permit(ClusterPermits(cluster, deps))

    def follow() -> None:
        deps.withdraw(cluster.standing.state is MemberState.REMOVED)

    cluster.standing.subscribe(follow)
    follow()


def make_lock_manager(cluster: ClusterContext, deps: FeatureDependencies) -> LockManager:
    """Create a manager of cluster locks that stops with the service."""
    locks = LockManager(
        deps.reactor, deps.clock, cluster.shared, deps.home.path / CLUSTER_DIRECTORY
    )
    locks.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
    return locks


def has_local_data(databases: Databases, name: str, app: App) -> bool:
    """Whether an app has to wait for a quorum after this machine has booted."""
    return bool(len(app.machines) == 1 or app.shared or databases.stored(name))


class ClusterPermits:
    """Holds back jobs and stateful apps until the cluster confirms that they may run here.

    See :class:`~ood.procmon.permits.StartPermits`.
    """

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._me, self._holds = cluster.members.me, cluster.holds
        self._shared = cluster.shared
        self._standing = cluster.standing
        self._clock = deps.clock
        self._store = deps.store
        self._databases = deps.databases
        self._locks = make_lock_manager(cluster, deps)
        self._failures: dict[str, str] = {}

    def awaited(self, name: str) -> str:
        app, state = self._store.document.apps.get(name), self._standing.state
        if self._holds(name.partition("/")[0]):
            return "its database's leader"
        if "/" in name or (app is not None and app.type == JOB):
            is_ready = state is MemberState.MEMBER and self._shared.quorum
            return self._failures.get(name, "") if is_ready else QUORUM
        if app is None or state is MemberState.MEMBER:
            return ""
        has_data = has_local_data(self._databases, name, app)
        return "" if state is MemberState.WAITING and not has_data else QUORUM

    def _key(self, name: str) -> str:
        app = self._store.document.apps.get(name)
        is_single = app is None or len(app.machines) == 1
        return f"{JOBS}{name}" if is_single else f"{JOBS}{name}/{self._me}"

    def resume_run(self, name: str) -> ClusterLock:
        return self._locks.resume(self._key(name))

    async def claim_run(
        self, name: str, wanted: Callable[[datetime | None], bool]
    ) -> ClusterLock | None:
        while True:
            await self._standing.until_member()
            if self._shared.quorum and self._locks.running:  # else the next ood owes the run
                try:
                    lock = await self._claim(self._key(name), wanted)
                except OodError as error:
                    self._failures[name] = f"the cluster: {error.message}"
                else:
                    self._failures.pop(name, None)
                    return lock
            await deferLater(self._clock, RETRY_SECONDS)

    async def _claim(
        self, key: str, wanted: Callable[[datetime | None], bool]
    ) -> ClusterLock | None:
        lock, is_granted = await self._locks.acquire(key), False
        try:
            await self._standing.confirm()
            is_held = self._holds(key.split("/")[1])
            if not is_held and wanted(_last_run((await self._shared.read(key)).get(key))):
                await self._shared.put({key: wall_time().isoformat().encode()})
                check_locks_held([lock])
                is_granted = True
        finally:
            if not is_granted:
                lock.release()
        return lock if is_granted else None


class JobRecordCleaner(BackgroundService):
    """Removes the last-run records of deleted jobs from the cluster's store.

    :param exists: whether the document has an app, even one that this version can't read.
    """

    def __init__(
        self, cluster: ClusterContext, store: IStore, exists: Callable[[str], bool]
    ) -> None:
        super().__init__()
        self._cluster, self._shared, self._store = cluster, cluster.shared, store
        self._exists = exists
        self._keys: set[str] = set()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._shared.watch(JOBS, self._changed),
            self._shared.subscribe(self._prune_soon),
            self._store.subscribe(lambda _: self._prune_soon()),
        )

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        has_new = not self._keys.issuperset(values)
        self._keys -= values.keys()
        self._keys |= {key for key, value in values.items() if value is not None}
        if has_new:
            self._prune_soon()

    def _is_stale(self, key: str) -> bool:
        return not self._exists(key.removeprefix(JOBS).partition("/")[0])

    def _prune_soon(self) -> None:
        if self._shared.quorum and not len(self._background):
            self._background.run("forgetting deleted jobs", self._prune())

    async def _prune(self) -> None:
        with suppress(OodError):  # the next change tries again
            while key := next(filter(self._is_stale, self._keys), None):
                await self._cluster.catch_up()  # its job may be newer than this machine's document
                if self._is_stale(key):
                    await self._shared.put({key: None})
                    self._keys.discard(key)


def _last_run(value: bytes | None) -> datetime | None:
    """Decode the start of a run; one that a wrong clock has put into the future doesn't count."""
    last = None if value is None else datetime.fromisoformat(value.decode())
    return last if last and last < wall_time() + timedelta(seconds=CLOCK_SECONDS_MAX) else None
