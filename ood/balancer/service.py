"""The balancer's service: applies the configuration to an engine and keeps it applied.

Removed servers are drained, dead ones are taken out, and changes that others made to ood's
services in the kernel are reverted and reported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec
from twisted.application.service import Service as TwistedService
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from ood.balancer.checks import HealthChecker, OnHealth, Prober
from ood.balancer.core.plan import Plan, RemoveService, ServerRef, Step, make_plan
from ood.balancer.core.state import Actual, Desired, VirtualKey, desired_state
from ood.balancer.interfaces import IEngine, StepFailure
from ood.balancer.report import DrainingServer, describe_step, draining_servers, service_statistics
from ood.common.atomic import replace_file
from ood.common.background import Background, deferred
from ood.model.services import Service

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
DRIFT_SECONDS = 5.0
"""Interval between checks of the engine for drift from the desired state."""

IDLE_FACTOR = 50.0
"""Limits drift checks to a fiftieth of the time, however large the table is."""

DRAIN_SECONDS = 1.0
"""Interval between checks of servers that are being drained."""

RETRY_SECONDS = 5.0
"""Delay before failed steps are tried again."""


class _Record(msgspec.Struct, frozen=True):
    boot: str
    services: list[tuple[int, int, str, int, int, int]]


class OwnedServicesFile:
    """A file that records which IPVS services are ood's, and their drain times.

    It is written before a service is created: a crash in between can leave a record without a
    service, but never a service without a record. A boot empties the kernel's table and voids the
    record, so services found later belong to others.
    """

    def __init__(self, path: Path, boot_id: Path = BOOT_ID) -> None:
        self._path = path
        self._boot = boot_id.read_text("ascii").strip()

    def load(self) -> dict[VirtualKey, int]:
        """Return the record if it was saved since the last boot."""
        try:
            record = msgspec.json.decode(self._path.read_bytes(), type=_Record)  # noqa: TID251 - ood's own record
        except (FileNotFoundError, msgspec.MsgspecError):
            # Without a record ood owns nothing, and leaves the kernel's services alone.
            return {}
        if record.boot != self._boot:
            return {}
        return {
            VirtualKey(family, protocol, bytes.fromhex(address), port, mark): drain
            for family, protocol, address, port, mark, drain in record.services
        }

    def save(self, owned: Mapping[VirtualKey, int]) -> None:
        services = [
            (key.family, key.protocol, key.address.hex(), key.port, key.mark, drain)
            for key, drain in owned.items()
        ]
        self._path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(self._path, msgspec.json.encode(_Record(self._boot, services)))


class BalancerService(TwistedService):
    """Keeps one load balancer engine in sync with the configuration and the health checks.

    :param ownership: None for an engine whose services end with the process.
    :param port_of: returns the loopback port of an app, or None when it doesn't run; call
        :meth:`wake` when an app starts or stops.
    :ivar failures: steps that failed in the latest pass.
    :ivar drift: number of steps so far that reverted external changes.
    """

    log = Logger()

    def __init__(
        self,
        engine: IEngine,
        clock: IReactorTime,
        prober: Prober,
        *,
        ownership: OwnedServicesFile | None = None,
        port_of: Callable[[str], int | None] = lambda _: None,
        on_health: OnHealth = lambda *_: None,
    ) -> None:
        self.engine = engine
        self.failures: tuple[StepFailure, ...] = ()
        self.drift = 0
        self._clock = clock
        self._ownership = ownership
        self._port_of = port_of
        self._checker = HealthChecker(clock, prober, on_health, self.wake)
        self._background = Background()
        self._services: tuple[Service, ...] | None = None
        self._owned: dict[VirtualKey, int] = {}
        self._draining: dict[ServerRef, float] = {}
        self._settled: Desired | None = None
        self._waiters: list[Deferred[tuple[StepFailure, ...]]] = []
        self._timer: IDelayedCall | None = None
        self._reconciling = False
        self._again = False

    def startService(self) -> None:
        """Load the record of ood's services; begin when there is a configuration."""
        super().startService()  # type: ignore[no-untyped-call]
        self._owned = self._ownership.load() if self._ownership else {}
        self.wake()

    def configure(self, services: tuple[Service, ...]) -> Deferred[tuple[StepFailure, ...]]:
        self._services = services
        waiter: Deferred[tuple[StepFailure, ...]] = Deferred()
        self._waiters.append(waiter)
        self.wake()
        return waiter

    def wake(self) -> None:
        """Reconcile now, or right after the current pass."""
        if not self.running or self._services is None:
            return
        if self._reconciling:
            self._again = True
            return
        self._cancel_timer()
        self._reconciling = True
        self._background.run("the balancer", self._reconcile_loop())

    async def _reconcile_loop(self) -> None:
        self._again = True
        began = 0.0
        healthy = True
        while self._again:
            self._again = False
            began = self._clock.seconds()
            healthy = await self._attempt(len(self._waiters))
        self._reconciling = False
        if self.running:
            self._schedule_next(began, healthy=healthy)

    async def _attempt(self, waiting: int) -> bool:
        """Make a pass and notify the first ``waiting`` callers; return whether it worked."""
        problem: Exception | None = None
        try:
            await self._reconcile()
        except CancelledError:
            raise
        except Exception as error:
            # Catch everything: an error must not stop the balancer.
            self.log.failure("The {engine} engine failed", engine=self.engine.name)
            problem = error
        served, self._waiters = self._waiters[:waiting], self._waiters[waiting:]
        for waiter in served:
            if problem is None:
                waiter.callback(self.failures)
            else:
                waiter.errback(problem)
        return problem is None

    def _schedule_next(self, began: float, *, healthy: bool) -> None:
        if self.failures or not healthy:
            delay = RETRY_SECONDS
        elif self._draining:
            delay = DRAIN_SECONDS
        else:
            delay = max(DRIFT_SECONDS, (self._clock.seconds() - began) * IDLE_FACTOR)
        self._timer = self._clock.callLater(delay, self.wake)

    def _cancel_timer(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def _resolved(self) -> tuple[Service, ...]:
        return tuple(service.resolved(self._port_of) for service in self._services or ())

    async def _reconcile(self) -> None:
        """Read the engine's state, compare it with the desired state, and apply the difference."""
        services = self._resolved()
        self._checker.watch(services)
        desired = desired_state(services, self._checker.down())
        actual = await self.engine.read()
        self._claim(desired, actual)
        now = self._clock.seconds()
        plan = make_plan(desired, actual, self._owned, self._draining, now)
        self._report_drift(desired, plan)
        self.failures = await self.engine.execute(plan.steps) if plan.steps else ()
        self._draining = dict(plan.draining)
        self._settled = None if self.failures or self._draining else desired
        for step, reason in self.failures:
            self.log.error("{step} failed: {reason}", step=describe_step(step), reason=reason)
        self._forget_removed(desired, plan.steps)

    def _claim(self, desired: Desired, actual: Actual) -> None:
        """Record new services before they are created."""
        wanted = {key: service.drain for key, service in desired.items()}
        for key in wanted.keys() - self._owned.keys():
            if key in actual:
                self.log.warn(
                    "{service} already exists in the kernel and is taken over", service=key
                )
        existing = {key: drain for key, drain in self._owned.items() if key in actual}
        self._set_owned({**existing, **wanted})

    def _forget_removed(self, desired: Desired, steps: Sequence[Step]) -> None:
        failed = {failure.step for failure in self.failures}
        gone = {
            step.service for step in steps if isinstance(step, RemoveService) and step not in failed
        }
        self._set_owned(
            {key: drain for key, drain in self._owned.items() if key in desired or key not in gone}
        )

    def _set_owned(self, owned: dict[VirtualKey, int]) -> None:
        if owned != self._owned:
            self._owned = owned
            if self._ownership is not None:
                self._ownership.save(owned)

    def _report_drift(self, desired: Desired, plan: Plan) -> None:
        if plan.steps and desired == self._settled:
            self.drift += len(plan.steps)
            self.log.warn(
                "{engine} was changed by another program; corrected in {count} steps: {steps}",
                engine=self.engine.name,
                count=len(plan.steps),
                steps="; ".join(describe_step(step) for step in plan.steps[:10]),
            )

    async def statistics(self) -> dict[str, dict[str, object]]:
        actual = await self.engine.read()
        return service_statistics(self._resolved(), actual, self._checker.health)

    def down(self) -> Iterator[tuple[str, str, str]]:
        """Yield service, server and reason for each server that fails its checks."""
        for service, server in sorted(self._checker.down()):
            health = self._checker.health(service, server)
            yield service, server, health.reason if health else ""

    async def draining(self) -> list[DrainingServer]:
        if not self._draining:
            return []
        return draining_servers(self._draining, await self.engine.read(), self._clock.seconds())

    @deferred
    async def stopService(self) -> None:
        """Stop reconciling and probing, and close the engine."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        self._cancel_timer()
        await self._background.stop()
        for waiter in self._waiters:
            waiter.cancel()
        await self._checker.stop()
        await self.engine.close()
