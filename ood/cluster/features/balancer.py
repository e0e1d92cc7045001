"""The L4 balancer: services are shared, and each machine serves those on its own addresses."""

from __future__ import annotations

from ipaddress import ip_address

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.membership.memberfile import read_membership
from ood.common.background import BackgroundService
from ood.model.services import Service
from ood.net.interfaces import AddressWatch, machine_addresses


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:  # noqa: ARG001 - all is in the document
    """Limit the L4 balancer to services on this machine's addresses; a witness serves none."""
    if read_membership(deps.home.path).machine.witness:
        deps.balancer.serve(lambda _: False)
    else:
        LocalServices(deps).setServiceParent(deps.service)  # type: ignore[no-untyped-call]


class LocalServices(BackgroundService):
    """Updates which balancer services this machine serves when its IP addresses change."""

    name = "local-services"

    def __init__(self, deps: FeatureDependencies) -> None:
        super().__init__()
        self._reactor = deps.reactor
        self._balancer = deps.balancer
        self._addresses: frozenset[str] = frozenset()
        self._update()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(AddressWatch(self._reactor, self._update).stop)
        self._update()

    def _update(self) -> None:
        current = frozenset(str(ip_address(one)) for one in machine_addresses())
        if current != self._addresses:
            self._addresses = current
            self._balancer.serve(lambda service: is_served_on(service, current))


def is_served_on(service: Service, addresses: frozenset[str]) -> bool:
    """Whether a machine with these addresses serves the balancer's ``service``."""
    if service.type == "fwmark":
        return True
    host = ip_address(service.host)
    return host.is_unspecified or str(host) in addresses
