"""Selects engines, and runs several side by side, each with the services that it supports.

The kernel forwards no outside traffic to loopback, where apps listen, and can't send the PROXY
protocol. So a relay runs beside the kernel's engine for services that need one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.defer import Deferred, gatherResults, succeed
from twisted.internet.interfaces import IReactorTime

from ood.balancer.checks import OnHealth, Prober
from ood.balancer.interfaces import IEngine, IEngineMaker, StepFailure
from ood.balancer.report import DrainingServer, service_statistics
from ood.balancer.service import BalancerService, OwnedServicesFile
from ood.common.background import deferred
from ood.common.registry import plugins
from ood.errors import Fault, InvalidError, UnavailableError
from ood.model.services import Service

Serves = Callable[[Service], bool]

AUTO = ("ipvs", "userspace")
"""Engines that ``auto`` tries, in order."""


class SplitBalancer(MultiService):
    """A load balancer that runs each service in its main engine, or else in a relay.

    The main engine is usually the kernel's IPVS, which lacks some features.

    :param relay: carries the services that ``first`` refuses; None if there is only one engine.
    :ivar serves: whether this machine serves a service; see :meth:`refilter`.
    """

    def __init__(self, first: BalancerService, relay: BalancerService | None = None) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._balancers = [first] if relay is None else [first, relay]
        self.serves: Serves = lambda _: True
        self._services: tuple[Service, ...] = ()
        self._served: tuple[Service, ...] = ()
        for balancer in self._balancers:
            balancer.setServiceParent(self)  # type: ignore[no-untyped-call]

    def _partition(
        self, services: Sequence[Service]
    ) -> list[tuple[BalancerService, tuple[Service, ...]]]:
        if len(self._balancers) == 1:
            return [(self._balancers[0], tuple(services))]
        shares: tuple[list[Service], list[Service]] = ([], [])
        for service in services:
            shares[bool(self._balancers[0].engine.refusals([service]))].append(service)
        return list(zip(self._balancers, map(tuple, shares), strict=True))

    @property
    def engines(self) -> tuple[str, ...]:
        return tuple(balancer.engine.name for balancer in self._balancers)

    @property
    def failures(self) -> tuple[StepFailure, ...]:
        return tuple(failure for balancer in self._balancers for failure in balancer.failures)

    def down(self) -> list[tuple[str, str, str]]:
        return [server for balancer in self._balancers for server in balancer.down()]

    def check(self, services: Sequence[Service]) -> None:
        """Raise :class:`InvalidError` listing every feature that no engine supports."""
        faults: list[Fault] = []
        for balancer, share in self._partition(services):
            faults += balancer.engine.refusals(share)
        if faults:
            names = " and, for services that need a relay, the ".join(self.engines)
            raise InvalidError(faults, f"the balancer runs with the {names} engine")

    def configure(self, services: tuple[Service, ...]) -> Deferred[tuple[StepFailure, ...]]:
        self._services = services
        self._served = tuple(filter(self.serves, services))
        applied = [balancer.configure(share) for balancer, share in self._partition(self._served)]
        return gatherResults(applied, consumeErrors=True).addCallback(
            lambda found: tuple(chain(*found))
        )

    def refilter(self) -> Deferred[tuple[StepFailure, ...]]:
        """Apply the configuration again if :attr:`serves` has changed its answers."""
        if self._served == tuple(filter(self.serves, self._services)):
            return succeed(())
        return self.configure(self._services)

    @deferred
    async def draining(self) -> list[DrainingServer]:
        return [server for balancer in self._balancers for server in await balancer.draining()]

    @deferred
    async def statistics(self) -> dict[str, dict[str, object]]:
        elsewhere = tuple(one for one in self._services if one not in self._served)
        found = service_statistics(elsewhere, {}, lambda _service, _server: None)
        for balancer in self._balancers:
            found |= await balancer.statistics()
        return found


def choose_engine(setting: str, reactor: Any, clock: IReactorTime) -> tuple[IEngine, IEngineMaker]:
    """Create the load balancer engine that ``balancerEngine`` names; also return its maker.

    ``auto`` takes the kernel's IPVS where it can be configured, and relays in this process
    otherwise.

    :raises InvalidError: there is no such engine.
    """
    makers = plugins(IEngineMaker)
    names = AUTO if setting == "auto" else (setting,)
    if any(name not in makers for name in names):
        allowed = ", ".join(("auto", *sorted(makers)))
        raise InvalidError([Fault("balancerEngine", f"{setting!r} is unknown", allowed)])
    *preferred, last = (makers[name] for name in names)
    for maker in preferred:
        with suppress(UnavailableError):
            return maker.make(reactor, clock), maker
    return last.make(reactor, clock), last


def make_balancer(
    setting: str,
    reactor: Any,
    clock: IReactorTime,
    record: Path,
    port_of: Callable[[str], int | None],
    *,
    prober: Prober,
    on_health: OnHealth = lambda *_: None,
) -> SplitBalancer:
    """Create the load balancer for a value of the setting ``balancerEngine``.

    With ``auto`` and a working IPVS, the relay runs beside the kernel engine.

    :param record: the file that records which of the kernel's services are ood's.
    :param port_of: returns the loopback port of a running app.
    """

    def make(setting: str) -> BalancerService:
        engine, maker = choose_engine(setting, reactor, clock)
        ownership = OwnedServicesFile(record) if maker.lasting else None
        return BalancerService(
            engine, clock, prober, ownership=ownership, port_of=port_of, on_health=on_health
        )

    first = make(setting)
    if setting != "auto" or first.engine.name == "userspace":
        return SplitBalancer(first)
    return SplitBalancer(first, make("userspace"))
