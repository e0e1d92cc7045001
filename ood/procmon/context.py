"""Objects that all parts of the process monitor share."""

from __future__ import annotations

import os
import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from twisted.internet.defer import succeed
from twisted.internet.interfaces import IReactorTime

from ood.common.background import Background
from ood.detect.analyzer.service import Analyzer
from ood.detect.facts import Facts
from ood.errors import Remedy
from ood.events.bus import EventBus
from ood.interfaces import IProxy
from ood.model.apps.site_port import ObservedPorts
from ood.model.data.persistent_files import Storage, WorkerFiles
from ood.model.death import RequestInFlight
from ood.model.document import App
from ood.procmon.core.causes import CrashCause
from ood.procmon.crashes.record import WorkerDeath
from ood.procmon.crashes.stacks import StackInspector
from ood.procmon.endpoints.port_listeners import PortListeners
from ood.procmon.fdstore.store import FdStore
from ood.procmon.logs import Logs
from ood.procmon.permits import StartPermits
from ood.procmon.serving_settings import ServingSettings
from ood.procmon.upgrade import InheritedWorkers
from ood.procmon.verification.page_files import PageFileCheck
from ood.system.command import NodeRuntime
from ood.system.cputime import CpuMeter
from ood.system.machine import FreeResources, KernelOomCounter, free_resources
from ood.system.oomkiller import OomKiller
from ood.system.resources import ResourceSampler
from ood.system.sandbox.sandboxer import Sandboxer
from ood.traffic.traffic import Traffic


@dataclass
class MonitorContext:
    """The services and state that the process monitor shares among all apps and workers.

    :ivar reactor: starts processes and watches descriptors.
    :ivar run: the directory of sockets and of the installed preload module.
    :ivar store: holds the descriptors that workers need to outlive this service.
    :ivar sandboxer: decides what sandboxed apps may do.
    :ivar inherited_workers: workers that the previous service left running.
    :ivar logins: returns the values for placeholders of an app's databases.
    :ivar analyzer: has the facts about apps' source code.
    :ivar found_exclusive: called with an app whose workers can't run side by side.
    :ivar found_ports: called with an app and the changed record of its ports.
    :ivar has_other_owner: whether an app's files have yet to go to the user in these settings.
    :ivar between_workers: called with an app, the settings of a worker that has ended and of the
        one that is about to take its place, and whether the app has no others.
    :ivar final_checks: by app, called with a new worker's settings just before it gets visitors.
    :ivar inherited: the service's own environment.
    :ivar preload_path: path of the preload module's entry file, once it is installed.
    :ivar watch_output: called with an app, a worker's settings, and lines that it has written.
    :ivar outages: returns the remedies for whatever an app needs, and that is down.
    :ivar broke_with_settings: whether an app's request worked before a time, and not since.
    :ivar examine_death: returns a death's cause as the app's data shows it. Its last argument is
        called if more is known later.
    :ivar proxy: the proxy, once it is set.
    :ivar page_files: verifies what a browser loads, once there is a proxy.
    :ivar permits: None on a standalone machine.
    :ivar public_ports: ports for clients' connections.
    :ivar private_apps: the private apps and their components.
    :ivar taken_ports: ports that workers listen on.
    :ivar machine: returns the resources for new workers.
    :ivar connection_shortage: returns why an app's databases lack room for twice its connections;
        empty if they have it.
    :ivar find_storage: finds out where an app with these settings and workers keeps its data.
    :ivar cpu: adds up the CPU time of apps' processes.
    :ivar is_stopping: whether apps are being stopped because the service is.
    """

    reactor: Any
    clock: IReactorTime
    run: Path
    logs: Logs
    store: FdStore
    traffic: Traffic
    runtime: NodeRuntime
    memory: OomKiller
    events: EventBus
    sandboxer: Sandboxer
    inherited_workers: InheritedWorkers
    logins: Callable[[str], Mapping[str, str]]
    analyzer: Analyzer
    serving: ServingSettings
    found_exclusive: Callable[[str], None]
    found_ports: Callable[[str, ObservedPorts], None]
    has_other_owner: Callable[[str, App], bool]
    between_workers: Callable[[str, App, App, bool], Awaitable[None]]
    final_checks: dict[str, Callable[[App], Awaitable[None]]] = field(default_factory=dict)
    inherited: Mapping[str, str] = field(default_factory=lambda: os.environ)
    preload_path: str = ""
    watch_output: Callable[[str, App, list[str]], None] | None = None
    outages: Callable[[str], tuple[Remedy, ...]] = lambda _: ()
    broke_with_settings: Callable[[str, RequestInFlight, str], bool] = lambda *_: True
    examine_death: Callable[[str, CrashCause, WorkerDeath, Callable[[], None]], CrashCause] = (
        lambda _name, cause, _death, _revise: cause
    )
    proxy: IProxy | None = None
    page_files: PageFileCheck | None = None
    permits: StartPermits | None = None
    public_ports: frozenset[int] = frozenset()
    private_apps: frozenset[str] = frozenset()
    taken_ports: set[int] = field(default_factory=set)
    machine: Callable[[], FreeResources] = free_resources
    connection_shortage: Callable[[str], Awaitable[str]] = lambda _: succeed("")
    find_storage: Callable[[str, App, WorkerFiles], Awaitable[Storage]] = lambda *_: succeed(
        Storage()
    )
    cpu: CpuMeter = field(default_factory=CpuMeter)
    is_stopping: bool = False
    rng: random.Random = field(default_factory=random.Random)

    def __post_init__(self) -> None:
        self.background = Background()
        self.resources = ResourceSampler(self.clock)
        self.stacks = StackInspector(self.reactor, self.clock)
        self.listeners = PortListeners(self.reactor, self.clock)
        self.oom = KernelOomCounter()

    def facts(self, name: str, app: App) -> Facts:
        """Return an app's facts without delaying a restart; find missing ones for the next time."""
        return self.known_facts(name, app) or Facts()

    def known_facts(self, name: str, app: App) -> Facts | None:
        """Like :meth:`facts`, but return None if they are missing."""
        facts = self.analyzer.latest(name, app)
        if facts is None:
            self.background.run(f"analysing {name}", self.analyzer.of(name, app))
        return facts
