"""The dependencies of commands, for tests without a service."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock

from ood.control.dependencies import Parts
from ood.control.records.builds import Builds
from ood.control.records.interruptions import Interruptions
from ood.control.verification.first_start import FirstStart
from ood.control.verification.history import HomePages
from ood.data.contents.guard.watch import Watch
from ood.data.databases import Databases
from ood.detect.facts import Facts
from ood.events import EventBus
from ood.interfaces import IApp, IStore
from ood.model.deployment.pushes import derived_secret
from ood.model.document import App
from ood.model.security.sandbox import ConfinementStatus
from ood.procmon.logs import Logs
from ood.procmon.verification.visiting import Answer, Visit, Visitor
from ood.testing.appdata import MemoryAppData
from ood.testing.monitor import MemoryMonitor
from ood.testing.nodes import MemoryNodeVersions
from ood.testing.releases import MemoryReleases
from tests.support.caches import MemoryCaches
from tests.support.idle_commands import IdleCommands
from tests.support.memory_snapshots import MemoryCopies

WORKING_PAGE = Visit((Answer(200),))


class SuccessfulVisitor(Visitor):
    """Gets every page, without a connection."""

    async def visit(self, path: str, seconds: float, **_: bool) -> Visit:
        return WORKING_PAGE


class InstantFirstStart(FirstStart):
    """Doesn't wait to see whether an app stays up."""

    async def watch(self, name: str, app: IApp, placed: App) -> Visit:
        return WORKING_PAGE


class Unused:
    """Stands for a dependency that a test has to supply if it uses it."""

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"pass make_dependencies() the dependency that has {name}()")


def make_dependencies(home: Path, store: IStore, **changes: Any) -> Parts:
    """Return dependencies that need no processes, and keep their records in ``home``."""
    clock, events = changes.get("clock", Clock()), changes.get("events", EventBus())
    logs = changes.get("logs", Logs(home / "logs", clock, maybeDeferred))
    snapshots = changes.get("sites", MemoryCopies(store))
    defaults = Parts(
        store=store,
        apps=MemoryMonitor(),
        logs=logs,
        access=logs,
        releases=MemoryReleases(home / "apps"),
        nodes=MemoryNodeVersions(),
        data=MemoryAppData(),
        clock=clock,
        in_thread=maybeDeferred,
        overrides={},
        port_is_free=lambda _: True,
        trouble=lambda _: (),
        obstacle=str,
        events=events,
        notifier=Unused(),
        first_start=InstantFirstStart(
            clock,
            events,
            logs,
            partial(SuccessfulVisitor, None, clock),
            HomePages(home / "home-pages.json"),
            logins=lambda _: {},
            latest_facts=lambda *_: None,
        ),
        builds=Builds(home / "builds", lambda name: name in store.document.apps),
        databases=Databases(home / "databases.json", home / "servers", dict),
        certificate=lambda _: None,
        caches=MemoryCaches(),
        push_secret=partial(derived_secret, b""),
        renew=lambda: succeed(None),
        confinement=ConfinementStatus,
        isolation_fault=str,
        sites=snapshots,
        commands=IdleCommands(),
        run_job=lambda *_: succeed(None),
        store_evidence=lambda _: "",
        overlap_objection=lambda *_: "",
        audits=Unused(),
        findings=(),
        problems=lambda _: (),
        facts=lambda *_: succeed(Facts()),
        watch=lambda *_: succeed(Watch()),
        interruptions=Interruptions(home / "deployments.json", store, snapshots.copies),
        building=lambda *_: nullcontext(),
    )
    return replace(defaults, **changes)
