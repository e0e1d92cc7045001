"""Interfaces between packages.

Process monitor, proxy, store and API only know each other through these; ``ood.composition``
connects them.
"""

from __future__ import annotations

from ood.interfaces.apps import (
    IApp,
    IAppData,
    IApps,
    ICommand,
    ILogs,
    INodeVersions,
    IReleaseDraft,
    IReleases,
    IRunningCommands,
    IStatsHistory,
    LaunchCommand,
)
from ood.interfaces.backend import Backend
from ood.interfaces.backends import (
    BackendConnection,
    IBackends,
    IBackendsByApp,
    IProxy,
    OnRefused,
    ReservedRequests,
)
from ood.interfaces.certificates import (
    Certificate,
    ICertificateAdmin,
    ICertificateExports,
    ICertificates,
    select_certificate,
)
from ood.interfaces.cluster import (
    IClusterAdmin,
    IClusterFounder,
    IFloatingAddresses,
    IMembers,
    IReplicatedStore,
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
    NotificationResult,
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
    "ICertificateExports",
    "ICertificates",
    "IClusterAdmin",
    "IClusterFounder",
    "ICommand",
    "IController",
    "IFloatingAddresses",
    "ILogs",
    "IMembers",
    "INodeVersions",
    "INotifier",
    "IProxy",
    "IPushHooks",
    "IReleaseDraft",
    "IReleases",
    "IReplicatedStore",
    "IRunningCommands",
    "IStatsHistory",
    "IStore",
    "LaunchCommand",
    "Lease",
    "Metric",
    "NotificationResult",
    "OnRefused",
    "ReservedRequests",
    "RunCommand",
    "select_certificate",
)
