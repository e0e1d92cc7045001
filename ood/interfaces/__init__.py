"""Interfaces between packages.

Process monitor, proxy, store and API only know each other through these; ``ood.composition``
connects them.
"""

from __future__ import annotations

from ood.interfaces.apps import (
    IApp,
    IAppData,
    IApps,
    ICommands,
    IDraft,
    IHistory,
    ILogs,
    INodeVersions,
    IReleases,
)
from ood.interfaces.backend import Backend
from ood.interfaces.backends import (
    BackendConnection,
    IBackends,
    IBackendsByApp,
    IEdge,
    Refused,
    ReservedRequests,
)
from ood.interfaces.certificates import (
    Certificate,
    ICertificateAdmin,
    ICertificateCopies,
    ICertificates,
    serving,
)
from ood.interfaces.cluster import (
    IClusterAdmin,
    IClusterFounder,
    IFloatingAddresses,
    IMembers,
    IShared,
    Lease,
)
from ood.interfaces.control import (
    IAudits,
    IBuilds,
    ICaches,
    IController,
    INotifier,
    IPushHooks,
    IStore,
    Notified,
    RunCommand,
)
from ood.interfaces.metrics import Histogram, Metric

__all__ = (
    "Backend",
    "BackendConnection",
    "Certificate",
    "Histogram",
    "IApp",
    "IAppData",
    "IApps",
    "IAudits",
    "IBackends",
    "IBackendsByApp",
    "IBuilds",
    "ICaches",
    "ICertificateAdmin",
    "ICertificateCopies",
    "ICertificates",
    "IClusterAdmin",
    "IClusterFounder",
    "ICommands",
    "IController",
    "IDraft",
    "IEdge",
    "IFloatingAddresses",
    "IHistory",
    "ILogs",
    "IMembers",
    "INodeVersions",
    "INotifier",
    "IPushHooks",
    "IReleases",
    "IShared",
    "IStore",
    "Lease",
    "Metric",
    "Notified",
    "Refused",
    "ReservedRequests",
    "RunCommand",
    "serving",
)
