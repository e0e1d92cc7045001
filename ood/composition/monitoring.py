"""Creates the sources that monitor apps, databases and the server."""

from __future__ import annotations

import os
import socket
from functools import partial

from twisted.internet.threads import deferToThread

from ood.common.paths import DATABASES_DIRECTORY
from ood.composition.assembly import Subsystems
from ood.composition.diagnostics import DiagnosticsSubsystem
from ood.model.monitoring.problems import ProblemSource
from ood.model.monitoring.resources import MachineUsage
from ood.problems.sources.auth_servers import AuthServerProbe
from ood.problems.sources.checkup import CheckupProbe
from ood.problems.sources.databases import DatabaseProbe
from ood.problems.sources.disk_stops import STOPS_FILE, DiskStops
from ood.problems.sources.disks import DiskProbe
from ood.problems.sources.errors import HttpErrorProbe
from ood.problems.sources.example_values import UnsafeVariableSource
from ood.problems.sources.exposed_apps import ExposedAppProbe
from ood.problems.sources.fatal_requests import FatalRequestCounter
from ood.problems.sources.first_visits import FirstVisitSource
from ood.problems.sources.health import HealthPathProbe
from ood.problems.sources.interpreter import interpreter_probe
from ood.problems.sources.machine import CpuProbe, MemoryProbe
from ood.problems.sources.node_versions import NodeVersionSource
from ood.problems.sources.old_managers import old_manager_probe
from ood.problems.sources.owners import owner_probe
from ood.problems.sources.reachability import DnsProbe, FirewallProbe, public_domains
from ood.problems.sources.readiness import ReadinessProbe
from ood.problems.sources.requester import AppRequester
from ood.problems.sources.responses import ResponseCounter
from ood.problems.sources.set_aside import set_aside_probe
from ood.problems.sources.shared_ports import SharedPortSource
from ood.problems.sources.stuck_workers import stuck_worker_troubles
from ood.procmon.app import NodeApp
from ood.procmon.verification.visitor import PageVisitor
from ood.system import machine
from ood.system.dns.targets import find_targets
from ood.system.runner import Runner


class MonitoringSubsystem:
    """The probes that monitor apps, databases, disks, memory and CPUs for problems.

    :ivar sources: by name. Problem IDs are derived from these names, so they must not change.
    :ivar first_visits: must be polled before the apps' statuses, which list its steps.
    """

    def __init__(self, subsystems: Subsystems, diagnostics: DiagnosticsSubsystem) -> None:
        self._subsystems = subsystems
        reactor, clock, store, problems = (
            subsystems.reactor,
            subsystems.clock,
            subsystems.store,
            subsystems.records.problems,
        )
        home, programs = subsystems.base.home, subsystems.runtime.monitor.long_running
        asker = AppRequester(reactor, clock, subsystems.records.traffic, self._program)
        fatalities = FatalRequestCounter(self._program, subsystems.state.masker.masked)
        subsystems.events.subscribe(fatalities.follow)
        home_pages = subsystems.records.home_pages
        store.subscribe(home_pages.converge)
        servers = DatabaseProbe(
            reactor,
            clock,
            store,
            subsystems.runtime.databases,
            directory=home.path / DATABASES_DIRECTORY,
            problems=problems,
            in_thread=deferToThread,
        )
        self._disks = DiskProbe(
            clock,
            home,
            store,
            more_locations=servers.write_locations,
            database_size=servers.size,
            cleanup=subsystems.controller.make_disk_cleanup(
                home, Runner(reactor, clock), deferToThread
            ),
            runner=Runner(reactor, clock),
            working=subsystems.is_working,
            problems=problems,
            in_thread=deferToThread,
            processes=subsystems.runtime.memory,
            stops=DiskStops(
                home.path / STOPS_FILE,
                store,
                subsystems.controller.lifecycle,
                subsystems.runtime.monitor.context.logs.notice,
            ),
        )
        diagnostics.outages.databases = servers
        servers.shortage = lambda app, fault: diagnostics.data.of_server(app, fault)  # noqa: PLW0108 - loaded later
        servers.is_disk_full = self._disks.is_full
        self._processors = CpuProbe(
            clock,
            programs,
            problems,
            # A backup every five minutes would hide a lasting overload.
            lambda: subsystems.is_working() and not subsystems.backups.is_saving_extras,
        )
        self.first_visits = FirstVisitSource(
            subsystems.records.routes,
            subsystems.controller.readiness.steps,
            problems,
            facts=subsystems.runtime.analyzer.of,
            mask_secrets=subsystems.state.masker.masked,
            read=asker.read,
        )
        diagnostics.service.is_repeated = self.first_visits.covers
        self.sources: dict[str, ProblemSource] = {
            "the sites' responses": HttpErrorProbe(
                clock,
                store,
                ResponseCounter(store, subsystems.records.traffic, fatalities, home_pages),
                asker,
                problems,
                home_pages=home_pages,
                routes=subsystems.records.routes,
                failing_routes=diagnostics.errors,
                explain_hang=diagnostics.slowness.explain_hang,
                explain=diagnostics.service.explain,
            ),
            "the sites' tables": ReadinessProbe(
                clock,
                store,
                subsystems.records.traffic,
                subsystems.controller,
                problems,
                requester=asker,
                mask_secrets=subsystems.state.masker.masked,
            ),
            "the apps' variables": UnsafeVariableSource(
                store, subsystems.runtime.analyzer.of, subsystems.controller.machines.leads
            ),
            "the sites' health": HealthPathProbe(
                clock,
                store,
                asker,
                problems,
                partial(subsystems.runtime.monitor.advise, has_worked=True),
            ),
            "the apps' logins": ExposedAppProbe(
                clock, store, asker, problems, partial(PageVisitor, reactor, clock)
            ),
            "the authentication servers": AuthServerProbe(
                clock, store, asker, problems, subsystems.network.proxies.ask_auth_server
            ),
            "the workers' event loops": partial(
                stuck_worker_troubles, programs, diagnostics.is_busy_with_requests
            ),
            "redirects": subsystems.network.loops,
            "local proxies": subsystems.network.local_proxies,
            "the automations": subsystems.records.failures,
            "deployments": subsystems.control.interruptions,
            "the apps' files": set_aside_probe(clock, home.apps, store, deferToThread),
            "the owners of files": owner_probe(clock, home.apps, store, deferToThread),
            "the takeovers": old_manager_probe(clock, home.path, store, deferToThread),
            "the database servers": servers,
            "the disks": self._disks,
            "the memory": MemoryProbe(
                clock, programs, problems, subsystems.is_working, subsystems.runtime.memory
            ),
            "the processors": self._processors,
            "the server's setup": CheckupProbe(clock, Runner(reactor, clock), home.path, problems),
            "Python": interpreter_probe(clock),
            "Node.js": NodeVersionSource(
                problems.clock,
                store,
                subsystems.runtime.nodes,
                subsystems.controller.machines.leads,
                subsystems.controller.deps.releases.placed,
            ),
            **_reachability_sources(subsystems),
        }

    def _program(self, name: str) -> NodeApp | None:
        app = self._subsystems.runtime.monitor.apps.get(name)
        return app if isinstance(app, NodeApp) else None

    def usage(self) -> MachineUsage:
        return MachineUsage(
            name=socket.gethostname(),
            cores=machine.cores(),
            cpu_percent=self._processors.percent,
            load=tuple(round(load, 2) for load in os.getloadavg()),
            memory_bytes=machine.total_bytes(),
            free_memory_bytes=machine.free_bytes(),
            disks=self._disks.usage(),
        )


def _reachability_sources(subsystems: Subsystems) -> dict[str, ProblemSource]:
    clock, store, certificates = subsystems.clock, subsystems.store, subsystems.network.certificates
    runner, (http, https) = Runner(subsystems.reactor, clock), subsystems.base.ports

    def domains() -> dict[str, str]:
        return public_domains(store.document, subsystems.controller.machines.leads)

    return {
        "DNS": DnsProbe(
            clock,
            domains,
            lambda names: find_targets(
                runner, names, store.document.settings.trusted_proxies, certificates.is_member
            ),
            subsystems.records.problems.unresolved(),
        ),
        "the firewall": FirewallProbe(
            clock,
            store,
            runner,
            # Visitors may reach a cluster's apps through other members.
            dict if subsystems.cluster else domains,
            lambda name: https if certificates.has_certificate(name) else http,
        ),
        "the public addresses": SharedPortSource(subsystems.base.listening, store),
    }
