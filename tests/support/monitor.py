"""A process monitor without a descriptor store."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import succeed
from twisted.internet.interfaces import IReactorTime

from ood.control.settings.ordinary_values import is_ordinary_change
from ood.detect.facts import Facts
from ood.events.bus import EventBus
from ood.model.document import App
from ood.procmon.context import MonitorContext
from ood.procmon.logs import Logs
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.serving_settings import ServingSettings
from ood.procmon.upgrade import InheritedWorkers
from ood.store.settings_records import SettingsRecords
from ood.system.command import NodeRuntime
from ood.system.oomkiller import OomKiller
from ood.system.sandbox.sandboxer import Sandboxer
from ood.traffic.traffic import Traffic


class NoStore:
    """Stores nothing, so workers exit with their service."""

    def keep(self, *_: object) -> None: ...

    forget = keep_joining = forget_joining = become_current = keep


class NoAnalysis:
    """An analyzer that has found nothing."""

    def latest(self, name: str, app: App) -> Facts:
        return Facts()


def make_context(
    clock: IReactorTime, run: Path, logs: Logs, runtime: NodeRuntime | None = None, **changes: Any
) -> MonitorContext:
    defaults: dict[str, Any] = {
        "reactor": reactor,
        "store": NoStore(),
        "traffic": Traffic(clock),
        "runtime": runtime or NodeRuntime(),
        "memory": OomKiller(clock),
        "events": EventBus(),
        "sandboxer": Sandboxer(Path(os.devnull)),
        "inherited_workers": InheritedWorkers(),
        "logins": lambda _: {},
        "analyzer": NoAnalysis(),
        "serving": ServingSettings(
            SettingsRecords(run / "settings"),
            dict,
            lambda _, app: app,
            is_ordinary_change,
            lambda _: False,
        ),
        "found_exclusive": lambda _: None,
        "found_ports": lambda _name, _ports: None,
        "has_other_owner": lambda *_: False,
        "between_workers": lambda *_: succeed(None),
    }
    return MonitorContext(clock=clock, run=run, logs=logs, **defaults | changes)


def make_monitor(context: MonitorContext) -> ProcessMonitor:
    return ProcessMonitor(context, lambda _name, _app: succeed(None))
