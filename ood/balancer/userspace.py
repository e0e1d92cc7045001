"""The userspace engine: relays for machines without IPVS or root.

It schedules by the same rules as the kernel. But servers see this machine's address as their
client's (as behind any proxy), masquerading is the only forwarding method, and connections end
with the process.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorFDSet, IReactorTime
from zope.interface import implementer

from ood.balancer.core.plan import (
    AddServer,
    AddService,
    EditServer,
    EditService,
    RemoveServer,
    RemoveService,
    Step,
)
from ood.balancer.core.state import MASQUERADE, PROTOCOLS, Actual, VirtualKey
from ood.balancer.interfaces import IEngine, StepFailure
from ood.balancer.poller import EdgeTriggeredPoller
from ood.balancer.relay import SAMPLE_SECONDS, Relay, RelayContext, RelayTimeouts
from ood.balancer.relay_tcp import TcpRelay
from ood.balancer.relay_udp import UdpRelay
from ood.common.clock import PeriodicCall
from ood.errors import ConflictError, Fault, NotFoundError, OodError
from ood.model.services import FORWARDERS, Server, Service

SWEEP_SECONDS = 1
"""Interval between searches for idle connections."""

_RELAYS: dict[int, type[Relay]] = {PROTOCOLS["tcp"]: TcpRelay, PROTOCOLS["udp"]: UdpRelay}


@implementer(IEngine)
class UserspaceEngine:
    """The load balancer engine that relays TCP and UDP in this process, without IPVS."""

    name = "userspace"

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, timeouts: RelayTimeouts | None = None
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._timeouts = timeouts or RelayTimeouts()
        self._context: RelayContext | None = None
        self._relays: dict[VirtualKey, Relay] = {}
        self._upkeep = (
            PeriodicCall(clock, SWEEP_SECONDS, self._sweep),
            PeriodicCall(clock, SAMPLE_SECONDS, self._sample),
        )

    def _running(self) -> RelayContext:
        """Return the relays' shared context, creating it on first use."""
        if self._context is None:
            poller = EdgeTriggeredPoller(self._reactor, self._clock)
            self._context = RelayContext(poller, self._clock, self._timeouts)
            for work in self._upkeep:
                work.start()
        return self._context

    def _sweep(self) -> None:
        for relay in self._relays.values():
            relay.sweep(self._clock.seconds())

    def _sample(self) -> None:
        for relay in self._relays.values():
            relay.sample()

    def refusals(self, services: Sequence[Service]) -> list[Fault]:
        """Return errors for everything that only the kernel supports."""
        return [fault for service in services for fault in unsupported_features(service)]

    def read(self) -> Deferred[Actual]:
        return succeed({key: relay.actual() for key, relay in self._relays.items()})

    def execute(self, steps: Sequence[Step]) -> Deferred[tuple[StepFailure, ...]]:
        failures = []
        for step in steps:
            try:
                self._do(step)
            except OodError as error:
                failures.append(StepFailure(step, str(error)))
        return succeed(tuple(failures))

    def _do(self, step: Step) -> None:
        match step:
            case AddService(key, settings):
                if key in self._relays:
                    raise ConflictError("it already exists")
                if key.protocol not in _RELAYS:
                    raise ConflictError(_MARK_REASON)
                self._relays[key] = _RELAYS[key.protocol](key, settings, self._running())
            case EditService(key, settings):
                self._relay(key).pool.edit(settings)
            case RemoveService(key):
                if key in self._relays:
                    self._relays.pop(key).close()
            case _:
                self._do_server(step)

    def _do_server(self, step: AddServer | EditServer | RemoveServer) -> None:
        relay = self._relay(step.service)
        present = step.server in relay.pool
        match step:
            case AddServer(_, server, settings):
                if present:
                    raise ConflictError("it already exists")
                if settings.forwarder != MASQUERADE:
                    raise ConflictError(_FORWARDER_REASON)
                relay.add_server(server, settings)
            case EditServer(_, server, settings):
                if not present:
                    raise NotFoundError("there is no such server")
                relay.edit_server(server, settings)
            case RemoveServer(_, server):
                if present:
                    relay.remove_server(server)

    def _relay(self, key: VirtualKey) -> Relay:
        if key not in self._relays:
            raise NotFoundError("there is no such service")
        return self._relays[key]

    def close(self) -> Deferred[None]:
        for work in self._upkeep:
            work.stop()
        for relay in self._relays.values():
            relay.close()
        self._relays.clear()
        if self._context is not None:
            self._context.poller.stop()
            self._context = None
        return succeed(None)


_FORWARDER_REASON = "only the kernel can forward without masquerading"
_MARK_REASON = "only the kernel sees firewall marks"


def unsupported_features(service: Service) -> list[Fault]:
    """Return errors for the features of a service that the userspace load balancer lacks."""
    if service.type == "fwmark":
        return [Fault(f"{service.id}.type", _MARK_REASON, "tcp, udp, or balancerEngine ipvs")]
    forwarders = [
        Fault(
            f"{service.id}.{server.id}.forwarder",
            f"{server.forwarder} ({FORWARDERS[server.forwarder]}): {_FORWARDER_REASON}",
            "r, m, or balancerEngine ipvs",
        )
        for server in service.servers
        if server.forwarder not in {"m", "r"}
    ]
    return forwarders + [
        Fault(f"{service.id}.{server.id}", "is the service itself: connections would loop")
        for server in service.servers
        if _is_itself(service, server)
    ]


def _is_itself(service: Service, server: Server) -> bool:
    if server.app or server.port != service.port:
        return False
    everywhere = ip_address(service.host).is_unspecified and ip_address(server.host).is_loopback
    return everywhere or server.host == service.host
