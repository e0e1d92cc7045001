"""Parts that are only imported if they are used: clusters, and TLS for the balancer's checks."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.common.handshake import Handshake
from ood.common.paths import MEMBER_FILE
from ood.composition.foundation import Foundation
from ood.interfaces import IAppData, IClusterFounder
from ood.model.document import App
from ood.model.upstreams import Tls

if TYPE_CHECKING:
    from ood.cluster.features.clusterpart import ClusterPart
    from ood.cluster.features.lifecycle.damaged import DamagedCluster
    from ood.proxy.tls.upstream import UpstreamTlsContexts

Renew = Callable[[], Deferred[None]]


def find_cluster(base: Foundation, renew: Renew) -> ClusterPart | DamagedCluster | None:
    """Return the connection to this machine's cluster, if it is in one."""
    if not (base.home.path / MEMBER_FILE).exists():
        return None
    from ood.cluster.features.clusterpart import make_part  # noqa: PLC0415 - loads OpenSSL, and more

    return make_part(base.reactor, base.clock, base.home, base.file, renew=renew)


def make_founder(
    base: Foundation, placed: Callable[[str, App], App], data: IAppData, renew: Renew
) -> IClusterFounder:
    """Return the service that creates or joins a cluster."""
    from ood.cluster.features.lifecycle.founding import Founder  # noqa: PLC0415 - loads OpenSSL, and more

    return Founder(
        base.reactor, base.clock, base.home, base.file, placed=placed, data=data, renew=renew
    )


class UnverifiedHandshakes:
    """TLS handshakes without certificate verification; imports the TLS library on first use."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._contexts: UpstreamTlsContexts | None = None

    def begin(self, name: str) -> Handshake:
        if self._contexts is None:
            from ood.proxy.tls.upstream import UpstreamTlsContexts  # noqa: PLC0415 - loads OpenSSL, 8 MB

            self._contexts = UpstreamTlsContexts(self._clock)
        return self._contexts.upstream_tls(Tls(server_name=name, verify=False)).handshake()
