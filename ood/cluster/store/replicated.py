"""Shared values of all machines, and cluster-wide leases."""

from __future__ import annotations

from collections.abc import Callable, Collection, Coroutine, Mapping
from typing import Any, TypeVar

from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import EtcdRefusedError, NoAnswerError
from ood.cluster.etcd.writer import CHANGE_SECONDS
from ood.cluster.store.values import EncryptedValues, VersionedValue
from ood.common.background import PendingWork
from ood.errors import UnavailableError
from ood.interfaces import IReplicatedStore, Lease

SHARED = "shared/"
"""Prefix of these values among those of the cluster."""
LOCKS = "locks/"
PAUSE_SECONDS = 1.0
"""Pause after a failed attempt."""

T = TypeVar("T")
LEASE_SECONDS = 9
"""Time after a machine's failure until its leased keys are deleted."""
KEPT_ALIVE_SECONDS = 3.0
"""Interval of renewals: one may fail before the lease expires."""

FAILURES = (UnavailableError, NoAnswerError, EtcdRefusedError)


class ISwappingStore(IReplicatedStore):
    """Replicated values that several members may change at once."""

    def swap(
        key: str, old: bytes | None, new: bytes | None, more: Mapping[str, bytes] | None = None
    ) -> Deferred[bool]:
        """Set a value if it is still ``old``, or absent for None; fire with whether it was set.

        Fails as :meth:`put` does.

        :param more: other values to set in the same write.
        """

    def catch_up(prefix: str) -> Deferred[None]:
        """Fire when local watchers have seen the present values below ``prefix``.

        Fails as :meth:`read` does, also if the watch is stalled.
        """


@implementer(ISwappingStore)
class ReplicatedStore(Service):
    """The cluster's key-value store with watches and leases, backed by etcd.

    It runs as a child service of ``values``. Stopping it releases this machine's leases.
    """

    log = Logger()

    def __init__(self, values: EncryptedValues) -> None:
        self._values = values
        self._pending = PendingWork()
        self._running: set[Deferred[Any]] = set()
        self.setServiceParent(values)  # type: ignore[no-untyped-call]

    def stopService(self) -> Deferred[None]:
        """Release all leases; the Deferred fires once etcd confirms, or proves unreachable."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        for work in [*self._running]:
            work.cancel()
        return self._pending.ended()

    def _run(self, work: Coroutine[Deferred[Any], Any, T]) -> Deferred[T]:
        """Return ``work`` as a Deferred that this service cancels when it stops."""
        running = Deferred.fromCoroutine(work)
        self._running.add(running)

        def ended(result: T) -> T:
            self._running.discard(running)
            return result

        return self._pending.track(running.addBoth(ended))

    def _run_detached(self, work: Coroutine[Deferred[Any], Any, None]) -> Callable[[], None]:
        """Run a coroutine in the background; return a function that cancels it."""

        def failed(failure: Failure) -> None:
            if not isinstance(failure.value, CancelledError):
                self.log.failure("sharing data with the other servers failed", failure)

        return self._run(work).addErrback(failed).cancel

    # -- values

    @property
    def quorum(self) -> bool:
        return self._values.mirror.has_quorum

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        return self._values.mirror.subscribe(changed)

    def read(self, prefix: str) -> Deferred[Mapping[str, bytes]]:
        return self._run(self._read(prefix))

    async def _read(self, prefix: str) -> Mapping[str, bytes]:
        end = self._values.clock.seconds() + CHANGE_SECONDS
        values = await self._values.read(SHARED + prefix, end)
        return {name.removeprefix(SHARED): value.content for name, value in values.items()}

    def catch_up(self, prefix: str) -> Deferred[None]:
        return self._run(self._catch_up(prefix))

    async def _catch_up(self, prefix: str) -> None:
        end = self._values.clock.seconds() + CHANGE_SECONDS
        values = await self._values.read(SHARED + prefix, end)
        newest = max((value.revision for value in values.values()), default=0)
        if not await self._values.mirror.wait_for_revision(newest):
            raise UnavailableError("it has yet to receive the latest changes")

    def watch(
        self, prefix: str, changed: Callable[[Mapping[str, bytes | None]], None]
    ) -> Callable[[], None]:

        def decoded(values: Mapping[str, VersionedValue | None]) -> None:
            changed(
                {
                    name.removeprefix(SHARED): None if value is None else value.content
                    for name, value in values.items()
                }
            )

        return self._values.watch(SHARED + prefix, decoded)

    def put(self, values: Mapping[str, bytes | None]) -> Deferred[None]:
        """Set the values atomically; local watchers have seen them when the Deferred fires."""
        return self._run(self._put(values))

    async def _put(self, values: Mapping[str, bytes | None]) -> None:
        if values:
            done = await self._values.change({SHARED + name: one for name, one in values.items()})
            assert isinstance(done, int)
            await self._values.mirror.wait_for_revision(done)

    def swap(
        self,
        key: str,
        old: bytes | None,
        new: bytes | None,
        more: Mapping[str, bytes] | None = None,
    ) -> Deferred[bool]:
        values = {SHARED + name: value for name, value in {**(more or {}), key: new}.items()}
        return self._run(self._swap(SHARED + key, old, values))

    async def _swap(self, name: str, old: bytes | None, values: Mapping[str, bytes | None]) -> bool:
        end = self._values.clock.seconds() + CHANGE_SECONDS
        found = (await self._values.read(name, end)).get(name, VersionedValue())
        if (found.content if found.revision else None) != old:
            return False
        done = await self._values.change(values, {name: found.revision}, end)
        if isinstance(done, int):
            await self._values.mirror.wait_for_revision(done)
        return isinstance(done, int)

    # -- leases

    def announce(self, key: str, value: bytes) -> Callable[[], None]:
        return self._run_detached(self._announce(SHARED + key, value))

    async def _announce(self, name: str, value: bytes) -> None:
        while True:
            try:
                lease = await self._set(name, value, LEASE_SECONDS)
                if lease is not None:
                    await lease.keep()
            except CancelledError:
                raise
            except Exception:  # without its announcement, the others consider a machine dead
                self.log.failure("announcing {name} failed; retrying", name=name)
            await deferLater(self._values.clock, PAUSE_SECONDS)

    def acquire_lease(self, what: str, seconds: int | None = None) -> Deferred[Lease]:
        return self._run(self._acquire(LOCKS + what, seconds or LEASE_SECONDS))

    async def _acquire(self, name: str, seconds: int) -> Lease:
        while True:
            await self._until_free(self._values.key(name))
            lease = await self._set(
                name, b"", seconds, m.revision_equals(self._values.key(name), 0)
            )
            if lease is not None:
                _ = self._run_detached(lease.keep())
                return lease
            await deferLater(self._values.clock, PAUSE_SECONDS)

    async def _set(
        self, name: str, value: bytes, seconds: int, *conditions: dict[str, Any]
    ) -> EtcdLease | None:
        values, key = self._values, self._values.key(name)
        encrypted = values.encrypt(name, value)
        return await _set_with_lease(
            values.client, values.clock, key, encrypted, conditions, seconds=seconds
        )

    async def _until_free(self, key: bytes) -> None:
        free: Deferred[None] = Deferred()

        def check(_: object) -> None:
            if key not in self._values.mirror.values and not free.called:
                free.callback(None)

        stop = self._values.mirror.watch(key, check)
        try:
            await free
        finally:
            stop()


class EtcdLease:
    """A lease that is kept alive; a :class:`~ood.interfaces.Lease`.

    :param number: the lease's ID in etcd.
    :param seconds: its time to live.
    :param requested: on the monotonic clock; the lease expires here no later than in etcd.
    """

    def __init__(
        self, client: EtcdClient, clock: IReactorTime, number: int, seconds: int, requested: float
    ) -> None:
        self._client = client
        self._clock = clock
        self._number = number
        self._seconds = seconds
        self._ends = requested + seconds
        self._pause: Deferred[None] | None = None

    @property
    def ends(self) -> float:
        return self._ends

    @property
    def held(self) -> bool:
        """Whether the lease's keys are guaranteed to still exist."""
        return self._clock.seconds() < self._ends

    def release(self) -> None:
        """Revoke the lease, which deletes its keys."""
        self._ends = 0.0
        if self._pause is not None:
            self._pause.cancel()

    async def keep(self) -> None:
        """Renew the lease until it is released or lost, or this call is cancelled."""
        try:
            while self.held:
                self._pause = deferLater(self._clock, KEPT_ALIVE_SECONDS)
                await self._pause
                await self._keep_alive(self._clock.seconds())
        finally:
            self._ends = 0.0
            await self.end()

    async def _keep_alive(self, now: float) -> None:
        try:
            alive = await self._client.keep_alive(self._number)
        except FAILURES:
            return  # there is time for another attempt, or the lease ends
        if self.held:  # else it was released meanwhile
            self._ends = now + self._seconds if alive else 0.0

    async def end(self) -> None:
        """Revoke the lease in etcd; if that fails, it expires by itself."""
        try:
            await self._client.revoke(self._number)
        except FAILURES:
            return


async def _set_with_lease(
    client: EtcdClient,
    clock: IReactorTime,
    key: bytes,
    value: bytes,
    conditions: Collection[dict[str, Any]],
    *,
    seconds: int,
) -> EtcdLease | None:
    """Set ``key`` with a lease; return the lease, None if the key can't be set now.

    :param conditions: the conditions under which the key is set.
    """
    requested = clock.seconds()
    try:
        number = await client.grant(seconds)
    except FAILURES:
        return None
    lease, done = EtcdLease(client, clock, number, seconds, requested), False
    try:
        done = (await client.txn(conditions, [m.put(key, value, number)])).succeeded
    except FAILURES:
        pass  # if the key was set anyway, it expires with the lease
    finally:
        if not done:
            await lease.end()
    return lease if done else None
