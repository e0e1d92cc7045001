"""The dependencies of commands, for tests without a service."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock

from ood.control.dependencies import Dependencies
from ood.control.records.builds import BuildRecorder
from ood.control.records.columns import ColumnRecords
from ood.control.records.failures import FailureRecords
from ood.control.records.interruptions import InterruptedDeployments
from ood.control.verification.first_start import FirstStartCheck
from ood.control.verification.history import HomePageHistory
from ood.databases.service import Databases
from ood.detect.facts import Facts
from ood.events.bus import EventBus
from ood.interfaces import IApp, IStore
from ood.model.deployment.pushes import derive_push_secret
from ood.model.document import App
from ood.model.security.sandbox import SandboxStatus
from ood.procmon.logs import Logs
from ood.procmon.verification.visitor import PageResponse, PageVisit, PageVisitor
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


class Unused:
    """Stands for a dependency that a test has to supply if it uses it."""

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"pass make_dependencies() the dependency that has {name}()")


def make_dependencies(home: Path, store: IStore, **changes: Any) -> Dependencies:
    """Return dependencies that need no processes, and keep their records in ``home``."""
    clock, events = changes.get("clock", Clock()), changes.get("events", EventBus())
    logs = changes.get("logs", Logs(home / "logs", clock, maybeDeferred))
    snapshots = changes.get("snapshots", MemorySnapshots(store))
    defaults = Dependencies(
        store=store,
        apps=MemoryMonitor(),
        logs=logs,
        access_logs=logs,
        releases=MemoryReleases(home / "apps"),
        nodes=MemoryNodeVersions(),
        data=MemoryAppData(),
        clock=clock,
        in_thread=maybeDeferred,
        overrides={},
        port_is_free=lambda _: True,
        trouble=lambda _: (),
        check_not_moving=lambda _: None,
        claim_moved=lambda *_: succeed(None),
        obstacle=str,
        events=events,
        notifier=Unused(),
        first_start=InstantFirstStart(
            clock,
            events,
            logs,
            partial(SuccessfulVisitor, None, clock),
            HomePageHistory(home / "home-pages.json"),
            logins=lambda _: {},
            latest_facts=lambda *_: None,
        ),
        builds=BuildRecorder(home / "builds", lambda name: name in store.document.apps),
        databases=Databases(home / "databases.json", home / "servers", dict),
        certificate=lambda _: None,
        check_dns_provider=lambda _: succeed([]),
        ask_auth_server=lambda *_: succeed(0),
        caches=MemoryCaches(),
        push_secret=partial(derive_push_secret, b""),
        upgrade=lambda: succeed(None),
        sandbox_status=SandboxStatus,
        isolation_fault=str,
        snapshots=snapshots,
        commands=IdleCommands(),
        run_job=lambda *_: succeed(None),
        store_evidence=lambda _: "",
        advise=lambda _name, remedies, _began: remedies,
        amend_remedies=lambda *_: None,
        inspect_storage=lambda _: succeed(None),
        overlap_objection=lambda *_: "",
        rollback_objection=lambda _: succeed(""),
        doubting=lambda _: nullcontext(),
        checking=lambda *_: nullcontext(),
        audits=Unused(),
        key_advice=lambda _: (),
        pending_rebuild=lambda _: None,
        update_status=lambda _: None,
        deploying=lambda *_: None,
        findings=(),
        secrets=lambda _: set(),
        problems=lambda _: (),
        condition=lambda _: "serving",
        facts=lambda *_: succeed(Facts()),
        watch_tables=lambda *_: succeed(LossWatch()),
        failures=FailureRecords(home / "failures.json", store, lambda _, text: text),
        columns=ColumnRecords(home / "apps"),
        interruptions=InterruptedDeployments(
            home / "deployments.json", store, snapshots.list_snapshots
        ),
        building=lambda *_: nullcontext(),
    )
    return replace(defaults, **changes)
