"""Shares certificates: one machine orders them, and all serve them and answer challenges."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import quote

import msgspec
from twisted.internet.defer import Deferred

from ood.api.operations.cluster import FloatingIpHandlers
from ood.api.types import PREFIX
from ood.certs.replication.manager import ClusterDependencies
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.membership.memberfile import read_membership
from ood.common.paths import CLUSTER_CERTIFICATES_FILE
from ood.interfaces import IMembers
from ood.model.status import CertificateStatus

ORDER_SECONDS = 600.0
"""Timeout of another machine's order: a CA may validate from several places."""


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Share certificates between all machines, except witnesses, which have no visitors."""
    if read_membership(deps.home.path).machine.witness:  # known before the roster is loaded
        deps.certificates.disable()
        return
    agreed = deps.home.path / CLUSTER_CERTIFICATES_FILE
    ask = partial(_ask, cluster.members)
    has = partial(_has, cluster.members, deps.api.address_handlers)
    deps.certificates.share(ClusterDependencies(cluster.shared, cluster.members, agreed, ask, has))


def _has(members: IMembers, handlers: FloatingIpHandlers, address: str) -> bool:
    """Whether an IP address belongs to a machine, or floats between them."""
    floating = handlers.addresses.known if handlers.addresses else ()
    return address in {*(one.address for one in members.machines.values()), *floating}


def _ask(members: IMembers, machine: str, action: str, name: str) -> Deferred[CertificateStatus]:
    path = f"{PREFIX}/certificates/{quote(name, safe='')}/{action}"
    answered: Deferred[Any] = members.ask(machine, "POST", path, seconds=ORDER_SECONDS)
    return answered.addCallback(msgspec.convert, CertificateStatus)
