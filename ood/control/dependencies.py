"""The dependencies that all commands share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.common.background import InThread
from ood.control.records.builds import BuildRecorder
from ood.control.records.columns import ColumnRecords
from ood.control.records.failures import FailureRecords
from ood.control.records.interruptions import InterruptedDeployments
from ood.control.verification.auth_probe import AskAuthServer
from ood.control.verification.first_start import FirstStartCheck
from ood.detect.facts import Facts
from ood.events.bus import EventBus
from ood.interfaces import (
    IAppData,
    IApps,
    IAudits,
    ICaches,
    ILogs,
    INodeVersions,
    INotifier,
    IReleases,
    IRunningCommands,
    IStore,
)
from ood.interfaces.data import IAppSnapshots, IDatabases
from ood.model.deployment.build_variables import PendingRebuild
from ood.model.deployment.pushes import PushSecret
from ood.model.deployment.release import DeployOrder
from ood.model.document import App, Document, Settings
from ood.model.monitoring.conditions import AppCondition
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Problem
from ood.model.remedies import Advise, RemedyChange
from ood.model.security.findings import SecurityFinding
from ood.model.security.sandbox import SandboxStatus
from ood.model.status import AppCertificate
from ood.model.values.revisions import UpdateStatus
from ood.snapshots.loss_detection.detector import LossWatch


@dataclass(frozen=True, kw_only=True)
class Dependencies:
    """The services and callbacks that the controller's commands share.

    No field has a default, which could turn a safeguard off.

    :ivar apps: looks up the apps on this machine.
    :ivar access_logs: the access logs.
    :ivar nodes: provides versions of Node.
    :ivar data: manages apps' persistent files and system users.
    :ivar clock: measures the duration of deployments.
    :ivar overrides: the service's options, which replace stored settings.
    :ivar port_is_free: whether a port of this server is free.
    :ivar trouble: returns why the proxy can't reach an app.
    :ivar check_not_moving: raises an error while a move has paused an app.
    :ivar claim_moved: ``claim_moved(name, is_rollback)`` asks before an app that another server may
        run is put to work here.
    :ivar obstacle: returns why no visitor can be served now.
    :ivar events: receives the results of deployments.
    :ivar first_start: watches apps that were started.
    :ivar certificate: returns an app's HTTPS state.
    :ivar check_dns_provider: tries the DNS provider's credentials, and returns warnings.
    :ivar caches: the proxy's response caches.
    :ivar push_secret: returns the secrets of an app's webhook.
    :ivar upgrade: replaces the service by the installed version of ood.
    :ivar sandbox_status: returns the sandbox features in effect.
    :ivar isolation_fault: returns why this server can't isolate clones; empty if it can.
    :ivar snapshots: takes and restores snapshots.
    :ivar commands: the one-off commands and shells that are running as apps.
    :ivar store_evidence: returns why several workers of an app would lose data.
    :ivar amend_remedies: changes those of an app's refused workers since an RFC 3339 time.
    :ivar inspect_storage: brings ``overlap_objection`` up to date with an app's files.
    :ivar overlap_objection: returns why an app's old and new workers can't run at the same time.
    :ivar rollback_objection: returns why an earlier release may not understand an app's files.
    :ivar doubting: makes an app's switch in the block fail if such a reason arises.
    :ivar checking: runs a check before each of an app's new workers in the block gets visitors.
    :ivar audits: scans apps for vulnerable packages.
    :ivar update_status: returns what an app follows, and any newer version.
    :ivar key_advice: yields advice on an app's signing keys.
    :ivar pending_rebuild: tells whether an app's variables have changed since its build.
    :ivar deploying: called when a deployment has fetched something to build.
    :ivar findings: each returns security findings about an app, from memory.
    :ivar secrets: returns the strings to mask in an app's output.
    :ivar problems: returns the problems that affect an app.
    :ivar condition: returns what an app's visitors get.
    :ivar facts: returns the result of an app's source analysis.
    :ivar watch_tables: ``watch_tables(name, app, exact)`` counts an app's rows, to detect losses.
    :ivar interruptions: records deployments while they run.
    :ivar building: wraps an app's build, and notes the executables that remain among its data.
    """

    store: IStore
    apps: IApps
    logs: ILogs
    access_logs: ILogs
    releases: IReleases
    nodes: INodeVersions
    data: IAppData
    clock: IReactorTime
    in_thread: InThread
    overrides: Mapping[str, int]
    port_is_free: Callable[[int], bool]
    trouble: Callable[[str], tuple[Finding, ...]]
    check_not_moving: Callable[[str], None]
    claim_moved: Callable[[str, bool], Awaitable[None]]
    obstacle: Callable[[], str]
    events: EventBus
    notifier: INotifier
    first_start: FirstStartCheck
    builds: BuildRecorder
    databases: IDatabases
    certificate: Callable[[str], AppCertificate | None]
    check_dns_provider: Callable[[Settings], Awaitable[list[str]]]
    ask_auth_server: AskAuthServer
    caches: ICaches
    push_secret: Callable[[str], PushSecret]
    upgrade: Callable[[], Deferred[None]]
    sandbox_status: Callable[[], SandboxStatus]
    isolation_fault: Callable[[], str]
    snapshots: IAppSnapshots
    commands: IRunningCommands
    run_job: Callable[[str, str], Awaitable[None]]
    store_evidence: Callable[[str], str]
    amend_remedies: Callable[[str, str, RemedyChange], None]
    advise: Advise
    inspect_storage: Callable[[str], Awaitable[None]]
    overlap_objection: Callable[[str, App], str]
    rollback_objection: Callable[[str], Awaitable[str]]
    doubting: Callable[[str], AbstractContextManager[None]]
    checking: Callable[[str, Callable[[App], Awaitable[None]]], AbstractContextManager[None]]
    audits: IAudits
    update_status: Callable[[str], UpdateStatus | None]
    key_advice: Callable[[str], Iterable[Finding]]
    pending_rebuild: Callable[[str], PendingRebuild | None]
    deploying: Callable[[str, DeployOrder], None]
    findings: Sequence[Callable[[str], Iterable[SecurityFinding]]]
    secrets: Callable[[str], set[str]]
    problems: Callable[[str], tuple[Problem, ...]]
    condition: Callable[[str], AppCondition]
    facts: Callable[[str, App], Awaitable[Facts]]
    watch_tables: Callable[[str, App, bool], Awaitable[LossWatch]]
    failures: FailureRecords
    columns: ColumnRecords
    interruptions: InterruptedDeployments
    building: Callable[[str, Callable[[str], None]], AbstractAsyncContextManager[None]]

    async def change_app(self, name: str, *, must_last: bool = True, **values: Any) -> None:
        """Commit new values for attributes of an app; see :meth:`IStore.update`."""
        await self.store.update(partial(with_app_values, name=name, **values), must_last=must_last)


def with_app_values(document: Document, name: str, **values: Any) -> Document:
    """Return ``document`` with new values for attributes of an app."""
    return document.with_app(name, msgspec.structs.replace(document.app(name), **values))
