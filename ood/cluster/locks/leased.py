"""Cluster locks backed by an etcd lease, and given up well before the lease can expire."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.cluster.locks import fence
from ood.common.background import BackgroundService, deferred
from ood.common.clock import PeriodicCall
from ood.common.daemons import start_daemon
from ood.errors import OodError
from ood.interfaces import IReplicatedStore, Lease

LOCK_LEASE_SECONDS = 20
"""Time after a machine's failure until another one can take its locks. It is long enough that an
election, or a restart of etcd, ends no work.
"""
STOP_SECONDS = 5.0
"""A lock is lost this long before its lease can expire, so that its processes can stop."""
KILL_SECONDS = 1.5
"""Processes that are left this long before the lease can expire are killed."""
CHECK_SECONDS = 0.5
"""Interval of checks of the lease."""
UPGRADE_SECONDS = 80.0
"""Time for which processes that outlive this ood may wait for the next version."""
RESUME_SECONDS = 2.0 * LOCK_LEASE_SECONDS
"""Time allowed to regain the lock of an earlier ood, whose lease may have to expire first."""
FENCES_DIRECTORY = "fences"


class LeasedLock:
    """A cluster lock backed by an etcd lease; processes tied to it are ended if it is lost.

    See :class:`~ood.common.locks.ClusterLock`.

    :param path: the file with the deadline for :mod:`.fence`.
    :param lease: None while the lock of an earlier ood is being regained.
    :param released: called on release.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        path: Path,
        lease: Lease | None,
        released: Callable[[LeasedLock], None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._path = path
        self.lease = lease
        self._released = released
        self._grace = clock.seconds() + RESUME_SECONDS
        self._is_lost = self._is_over = False
        self._tied: dict[int, Callable[[], None]] = {}
        self._checks = PeriodicCall(clock, CHECK_SECONDS, self._check)
        self._checks.start()

    @property
    def _ends(self) -> float:
        return self._grace if self.lease is None else self.lease.ends

    @property
    def lost(self) -> bool:
        if not self._is_over and self._ends - self._clock.seconds() < STOP_SECONDS:
            self._is_lost = True
        return self._is_lost and not self._is_over

    def tie_process(self, pid: int, lost: Callable[[], None]) -> Callable[[], None]:
        if self._is_over:  # background work that began under the lock
            return lambda: None
        self._tied[pid] = lost
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not self._path.exists():
                self._path.touch()
            self._set_deadline(self._ends - KILL_SECONDS)
            command = [sys.executable, "-I", "-S", fence.__file__, str(self._path), str(pid)]
            environment = {"PATH": os.defpath}
            start_daemon(self._reactor, command, environment, Path("/")).close()
        except (OSError, OodError) as error:  # a full disk must not block work that frees it
            self.log.warn(
                "process {pid} will keep running if ood crashes: {error}", pid=pid, error=error
            )

        def ended() -> None:
            self._tied.pop(pid, None)

        return ended

    def _set_deadline(self, deadline: float) -> None:
        with suppress(OSError):  # no process was tied to the lock yet
            os.utime(self._path, (deadline, deadline))

    def _check(self) -> None:
        if not self.lost:
            self._set_deadline(self._ends - KILL_SECONDS)
            return
        self._checks.stop()
        if self.lease is not None and not self.lease.held:
            self._set_deadline(0)
        for lost in list(self._tied.values()):
            lost()

    def hand_over(self) -> None:
        """Leave the tied processes to the next version of ood."""
        self._checks.stop()
        if not self._is_lost:
            self._set_deadline(self._clock.seconds() + UPGRADE_SECONDS)

    def release(self) -> None:
        if self._is_over:
            return
        self._is_over = True
        self._checks.stop()
        with suppress(OSError):
            self._path.unlink()
        if self.lease is not None:
            self.lease.release()
        self._released(self)


class LockManager(BackgroundService):
    """Acquires cluster-wide locks, and hands them over to the next ood on an upgrade.

    :param directory: ``$OOD_HOME/cluster``.
    """

    def __init__(
        self, reactor: Any, clock: IReactorTime, shared: IReplicatedStore, directory: Path
    ) -> None:
        super().__init__()
        self._reactor = reactor
        self._clock = clock
        self._shared = shared
        self._directory = directory / FENCES_DIRECTORY
        self._held: dict[LeasedLock, Deferred[None] | None] = {}

    def stopService(self) -> Deferred[None]:
        for lock in self._held:
            lock.hand_over()
        return super().stopService()

    @deferred
    async def acquire(self, what: str) -> LeasedLock:
        """Acquire the cluster lock for a task. Cancel the Deferred to stop waiting."""
        return self._new_lock(what, await self._shared.acquire_lease(what, LOCK_LEASE_SECONDS))

    def resume(self, what: str) -> LeasedLock:
        """Return the lock for work that an earlier ood began; it is lost unless regained soon."""
        lock = self._new_lock(what, None)

        async def regain() -> None:
            lock.lease = await self._shared.acquire_lease(what, LOCK_LEASE_SECONDS)

        regaining = self._background.start(regain())
        self._held[lock] = regaining.addErrback(lambda _: None)  # then the lock is lost
        return lock

    def _new_lock(self, what: str, lease: Lease | None) -> LeasedLock:
        path = self._directory / sha256(what.encode()).hexdigest()
        lock = LeasedLock(self._reactor, self._clock, path, lease, self._released)
        self._held[lock] = None
        return lock

    def _released(self, lock: LeasedLock) -> None:
        regaining = self._held.pop(lock)
        if regaining is not None:
            regaining.cancel()
