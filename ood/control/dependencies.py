"""The collaborators that all commands share."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from ood.backups.moves.service import Moves
    from ood.certs.service import CertificateService
    from ood.common.background import InThread
    from ood.control.records.builds import BuildRecorder
    from ood.control.records.columns import ColumnRecords
    from ood.control.records.failures import FailureRecords
    from ood.control.records.interruptions import InterruptedDeployments
    from ood.control.records.rebuilds import PendingRebuilds
    from ood.control.records.secret_masker import SecretMasker
    from ood.control.records.variables import AppVariables
    from ood.control.records.versions import KnownVersions
    from ood.control.verification.first_start import FirstStartCheck
    from ood.detect.analyzer.service import Analyzer
    from ood.events.bus import EventBus
    from ood.interfaces import (
        IAppData,
        IApps,
        IAudits,
        ICaches,
        ILogs,
        INodeVersions,
        IReleases,
        IRunningCommands,
        IStore,
    )
    from ood.interfaces.data import IAppSnapshots, IDatabases
    from ood.intrusions.service import IntrusionMonitor
    from ood.model.document import Document
    from ood.model.http.rules import AuthServer
    from ood.model.monitoring.conditions import AppCondition
    from ood.model.monitoring.findings import Finding
    from ood.model.monitoring.problems import Problem
    from ood.procmon.monitor import ProcessMonitor
    from ood.snapshots.app_secrets import AppSecrets
    from ood.snapshots.loss_detection.detector import LossDetector
    from ood.system.sandbox.sandboxer import Sandboxer


class Proxy(Protocol):
    """The reverse proxy, as commands see it."""

    @property
    def caches(self) -> ICaches: ...

    def trouble(self, app: str) -> tuple[Finding, ...]:
        """Return why visitors can't reach an app."""

    def obstacle(self) -> str:
        """Return why no visitor can be served now; empty if all can."""

    async def ask_auth_server(self, server: AuthServer, host: str, path: str) -> int:
        """Return a server's status for a stranger's request; 0 without a response."""


class Problems(Protocol):
    """What monitoring has found, as commands see it."""

    def listed_for(self, name: str) -> tuple[Problem, ...]:
        """Return the problems that affect an app."""

    def condition(self, name: str) -> AppCondition:
        """Return what an app's visitors get."""


@dataclass(frozen=True, kw_only=True)
class Records:
    """What ood remembers about apps, besides their settings."""

    logs: ILogs
    access_logs: ILogs
    builds: BuildRecorder
    failures: FailureRecords
    interruptions: InterruptedDeployments
    columns: ColumnRecords
    versions: KnownVersions
    variables: AppVariables
    rebuilds: PendingRebuilds


@dataclass(frozen=True, kw_only=True)
class Security:
    """The services that guard apps and their secrets."""

    sandboxer: Sandboxer
    audits: IAudits
    intrusions: IntrusionMonitor
    secrets: AppSecrets
    masker: SecretMasker


@dataclass(frozen=True, kw_only=True)
class Dependencies:
    """The subsystems that the controller's commands share.

    No field has a default, which could turn a safeguard off.

    :ivar overrides: the service's options, which replace stored settings.
    :ivar apps: looks up the apps on this machine, of every type.
    :ivar monitor: runs those that have a program.
    :ivar commands: the one-off commands and shells that are running as apps.
    :ivar data: manages apps' persistent files and system users.
    :ivar moves: returns the service that moves apps, which needs the controller to be created.
    """

    store: IStore
    overrides: Mapping[str, int]
    clock: IReactorTime
    in_thread: InThread
    events: EventBus

    apps: IApps
    monitor: ProcessMonitor
    commands: IRunningCommands
    first_start: FirstStartCheck

    releases: IReleases
    nodes: INodeVersions
    analyzer: Analyzer

    data: IAppData
    databases: IDatabases
    snapshots: IAppSnapshots
    losses: LossDetector
    moves: Callable[[], Moves]

    proxy: Proxy
    certificates: CertificateService

    problems: Problems
    records: Records
    security: Security

    async def change_app(self, name: str, *, must_last: bool = True, **values: Any) -> None:
        """Commit new values for attributes of an app; see :meth:`IStore.update`."""
        await self.store.update(partial(with_app_values, name=name, **values), must_last=must_last)


def with_app_values(document: Document, name: str, **values: Any) -> Document:
    """Return ``document`` with new values for attributes of an app."""
    return document.with_app(name, msgspec.structs.replace(document.app(name), **values))
