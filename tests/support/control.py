"""The dependencies of commands, for tests without a service."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock

from ood.common.background import Background
from ood.control.controller import Controller
from ood.control.dependencies import Dependencies, Records, Security
from ood.control.records.builds import BuildRecorder
from ood.control.records.columns import ColumnRecords
from ood.control.records.failures import FailureRecords
from ood.control.records.interruptions import InterruptedDeployments
from ood.control.records.rebuilds import PendingRebuilds
from ood.control.records.secret_masker import SecretMasker
from ood.control.records.variables import AppVariables
from ood.control.records.versions import KnownVersions
from ood.control.verification.auth_probe import AskAuthServer
from ood.control.verification.first_start import FirstStartCheck
from ood.control.verification.history import HomePageHistory
from ood.databases.service import Databases
from ood.deploy.releases.files import ReleaseFiles
from ood.detect.facts import Facts
from ood.events.bus import EventBus
from ood.interfaces import IApp, IStore
from ood.model.document import App
from ood.model.monitoring.conditions import SERVING
from ood.model.monitoring.findings import Finding
from ood.model.status import AppCertificate
from ood.procmon.logs import Logs
from ood.procmon.verification.visitor import PageResponse, PageVisit, PageVisitor
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.core.losses import TableStats
from ood.snapshots.loss_detection.detector import LossWatch
from ood.testing.appdata import MemoryAppData
from ood.testing.monitor import MemoryMonitor
from ood.testing.nodes import MemoryNodeVersions
from ood.testing.releases import MemoryReleases
from tests.support.caches import MemoryCaches
from tests.support.idle_commands import IdleCommands
from tests.support.memory_snapshots import MemorySnapshots

WORKING_PAGE = PageVisit((PageResponse(200),))


class SuccessfulVisitor(PageVisitor):
    """Gets every page, without a connection."""

    async def visit(self, path: str, seconds: float, **_: bool) -> PageVisit:
        return WORKING_PAGE


class InstantFirstStart(FirstStartCheck):
    """Doesn't wait to see whether an app stays up."""

    async def watch(self, name: str, app: IApp, placed: App) -> PageVisit:
        return WORKING_PAGE


@dataclass
class IdleMonitor:
    """A process monitor that runs no workers.

    :ivar evidence: why several workers of any app would lose data.
    :ivar objection: returns why an earlier release may not understand an app's files.
    """

    evidence: str = ""
    objection: Callable[[], str] = str

    def store_evidence(self, name):
        return self.evidence

    async def rollback_objection(self, name):
        return self.objection()

    def overlap_objection(self, name, settings):
        return ""

    def advise(self, name, remedies, began):
        return remedies

    def checking(self, *_):
        return nullcontext()

    doubting = checking

    def amend_remedies(self, name, since, change): ...

    async def inspect_storage(self, name): ...

    async def run_job(self, name, job): ...


@dataclass
class IdleProxy:
    """A proxy without processes.

    :ivar troubles: by app.
    """

    troubles: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    caches: MemoryCaches = field(default_factory=MemoryCaches)
    ask_auth_server: AskAuthServer = lambda *_: succeed(0)

    def trouble(self, app):
        return self.troubles.get(app, ())

    def obstacle(self):
        return ""


@dataclass
class FixedCertificates:
    """Gives every app the same certificate."""

    certificate: AppCertificate | None = None

    def app_certificate(self, app):
        return self.certificate

    async def check_dns_provider(self, settings):
        return []


@dataclass
class FixedAnalyzer:
    """Has the facts of an app without starting a process."""

    facts_of: Callable[[App], Facts] = lambda _: Facts()

    async def of(self, name, app):
        return self.facts_of(app)

    def latest(self, name, app):
        return Facts()


@dataclass
class FixedTables:
    """A loss detector that reads no database."""

    stats: Callable[[], Mapping[str, TableStats]] = dict

    async def watch(self, name, app, exact):
        return LossWatch(before=self.stats())


class Uneventful:
    """Stands for the services that watch a server, on which nothing is wrong or being moved."""

    def findings(self, name):
        return ()

    listed_for = findings

    def condition(self, name):
        return SERVING

    def isolation_fault(self):
        return ""

    def during_build(self, name, note):
        return nullcontext()

    def check_not_paused(self, name): ...

    async def claim(self, name, is_rollback): ...


def make_dependencies(home: Path, store: IStore, **changes: Any) -> Dependencies:
    """Return dependencies that need no processes, and keep their records in ``home``.

    :param changes: fields of :class:`Dependencies`, or ``logs`` and ``builds`` of its records.
    """
    clock, events = changes.get("clock", Clock()), changes.get("events", EventBus())
    logs = changes.pop("logs", Logs(home / "logs", clock, maybeDeferred))
    builds = BuildRecorder(home / "builds", lambda name: name in store.document.apps)
    snapshots = changes.get("snapshots", MemorySnapshots(store))
    databases = Databases(home / "databases.json", home / "servers", dict)
    defaults = Dependencies(
        store=store,
        overrides={},
        clock=clock,
        in_thread=maybeDeferred,
        events=events,
        apps=MemoryMonitor(),
        monitor=IdleMonitor(),
        commands=IdleCommands(),
        first_start=InstantFirstStart(
            clock,
            events,
            logs,
            partial(SuccessfulVisitor, None, clock),
            HomePageHistory(home / "home-pages.json"),
            logins=lambda _: {},
            latest_facts=lambda *_: None,
        ),
        releases=MemoryReleases(home / "apps"),
        nodes=MemoryNodeVersions(),
        analyzer=FixedAnalyzer(),
        data=MemoryAppData(),
        databases=databases,
        snapshots=snapshots,
        losses=FixedTables(),
        moves=Uneventful,
        proxy=IdleProxy(),
        certificates=FixedCertificates(),
        problems=Uneventful(),
        records=Records(
            logs=logs,
            access_logs=logs,
            builds=changes.pop("builds", builds),
            failures=FailureRecords(home / "failures.json", store, lambda _, text: text),
            interruptions=InterruptedDeployments(
                home / "deployments.json", store, snapshots.list_snapshots
            ),
            columns=ColumnRecords(home / "apps"),
            versions=KnownVersions(store, home / "updates", lambda *_: None),
            variables=AppVariables(store, FixedAnalyzer(), Background()),
            rebuilds=PendingRebuilds(store, ReleaseFiles(home / "apps")),
        ),
        security=Security(
            sandboxer=Uneventful(),
            audits=Uneventful(),
            intrusions=Uneventful(),
            secrets=AppSecrets(home / "keys", b""),
            masker=SecretMasker(home / "former-values.json", store, databases, {}),
        ),
    )
    return replace(defaults, **changes)


def make_controller(home: Path, store: IStore, **changes: Any) -> Controller:
    """Return a controller with those dependencies, which can neither notify nor be upgraded."""
    return Controller(make_dependencies(home, store, **changes), None, lambda: succeed(None))
