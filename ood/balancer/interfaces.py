"""Interfaces of engines, and of the balancer for the API."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorFDSet, IReactorTime
from zope.interface import Attribute, Interface

from ood.balancer.core.plan import Step
from ood.balancer.core.state import Actual
from ood.balancer.report import DrainingServer
from ood.errors import Fault
from ood.model.services import Service


class StepFailure(NamedTuple):
    """A change that the load balancer's engine couldn't apply, with the reason."""

    step: Step
    reason: str


class IEngine(Interface):
    """A load balancer implementation: the kernel's IPVS, or a relay in this process."""

    name: str = Attribute("the engine's name in settings and messages")

    def refusals(services: Sequence[Service]) -> list[Fault]:
        """Return errors for the features of ``services`` that this engine lacks."""

    def read() -> Deferred[Actual]:
        """Return the engine's actual state, with counts and statistics.

        It includes services that others configured.
        """

    def execute(steps: Sequence[Step]) -> Deferred[tuple[StepFailure, ...]]:
        """Execute the steps in order; a failure doesn't stop the others."""

    def close() -> Deferred[None]:
        """Release resources; fire when that is done. The kernel's services remain."""


class IBalancer(Protocol):
    """A load balancer, which keeps its engines in sync with the configured services."""

    @property
    def failures(self) -> tuple[StepFailure, ...]:
        """Steps that failed in the latest pass."""

    def check(self, services: Sequence[Service]) -> None:
        """Raise :class:`~ood.errors.InvalidError` for services that no engine can carry."""

    def configure(self, services: tuple[Service, ...]) -> Deferred[tuple[StepFailure, ...]]:
        """Set the services; fire with the failures once they are applied."""

    def statistics(self) -> Deferred[dict[str, dict[str, object]]]:
        """Return statistics by service id, each with its servers' statistics by server id."""

    def draining(self) -> Deferred[list[DrainingServer]]:
        """Return the servers that are being drained, with their remaining connections."""


class IEngineMaker(Interface):
    """A plugin that creates a load balancer engine; see :mod:`ood.common.registry`."""

    name: str = Attribute("the engine's name in the setting balancerEngine")
    lasting: bool = Attribute("whether its services keep working after ood exits")

    def make(reactor: IReactorFDSet, clock: IReactorTime) -> IEngine:
        """Return a new engine.

        :raises UnavailableError: it can't work here, with the reason.
        """


class ILayer4(Interface):
    """Lists and replaces the TCP and UDP load balancer's services, for the API."""

    def services() -> tuple[Service, ...]:
        """Return the services in order."""

    def replace(services: tuple[Service, ...]) -> Deferred[None]:
        """Replace the services atomically.

        Fires when the change is stored, which is before it is applied to every connection.
        """

    def statistics() -> Deferred[dict[str, dict[str, object]]]:
        """Return statistics by service id; each has its ``servers`` by id."""


class ILayer4Admin(ILayer4):
    """The load balancer's API, extended by default forwarding methods and drain status."""

    def with_default_forwarders(service: Service) -> Service:
        """Return ``service`` with a forwarding method for each server that has none."""

    def draining() -> Deferred[list[DrainingServer]]:
        """Return the servers that are being drained, with their remaining connections."""
