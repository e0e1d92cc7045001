"""Creates the sources that monitor apps, databases and the server."""

from __future__ import annotations

import os
import socket
from functools import partial

from twisted.internet.threads import deferToThread

from ood.common.paths import DATABASES_DIRECTORY
from ood.composition.assembly import Parts
from ood.model.monitoring.problems import Source
from ood.model.monitoring.resources import MachineUsage
from ood.problems.sources.asking import Asker
from ood.problems.sources.databases import DatabaseServers
from ood.problems.sources.disks import Disks
from ood.problems.sources.errors import Errors
from ood.problems.sources.examplevalues import UnsafeVariables
from ood.problems.sources.fatalities import Fatalities
from ood.problems.sources.health import Health
from ood.problems.sources.interpreter import interpreter_probe
from ood.problems.sources.machine import Memory, Processors
from ood.problems.sources.spinning import spinning
from ood.problems.sources.unready import Unready
from ood.procmon.app import NodeApp
from ood.system import machine
from ood.system.runner import Runner


class Watching:
    """:ivar sources: by name. Problem IDs are derived from these names, so they must not change."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        reactor, clock, store, problems = (
            parts.reactor,
            parts.clock,
            parts.store,
            parts.records.problems,
        )
        home, programs = parts.base.home, parts.runtime.monitor.long_running
        asker = Asker(reactor, clock, parts.records.traffic, self._program)
        fatalities = Fatalities(self._program, parts.state.masking.masked)
        parts.events.subscribe(fatalities.follow)
        store.subscribe(parts.records.home_pages.converge)
        servers = DatabaseServers(
            reactor,
            clock,
            store,
            parts.runtime.databases,
            directory=home.path / DATABASES_DIRECTORY,
            problems=problems,
            in_thread=deferToThread,
        )
        self._disks = Disks(
            clock,
            home,
            store,
            more_places=servers.places,
            freeing=parts.controller.freeing(home, Runner(reactor, clock), deferToThread),
            working=self._is_working,
            problems=problems,
            in_thread=deferToThread,
        )
        servers.is_disk_full = self._disks.is_full
        self._processors = Processors(clock, programs, problems, self._is_working)
        self.sources: dict[str, Source] = {
            "the sites' responses": Errors(
                clock,
                store,
                parts.records.traffic,
                asker,
                problems,
                fatalities=fatalities,
                home_pages=parts.records.home_pages,
            ),
            "the sites' tables": Unready(
                clock,
                store,
                parts.records.traffic,
                parts.controller,
                problems,
                masked=parts.state.masking.masked,
            ),
            "the apps' variables": UnsafeVariables(
                store, parts.runtime.analyzer.of, parts.controller.machines.leads
            ),
            "the sites' health": Health(clock, store, asker, problems),
            "the workers' event loops": partial(spinning, programs),
            "redirects": parts.network.loops,
            "deployments": parts.control.interruptions,
            "the database servers": servers,
            "the disks": self._disks,
            "the memory": Memory(clock, programs, problems, self._is_working, parts.runtime.memory),
            "the processors": self._processors,
            "Python": interpreter_probe(clock),
        }

    def _program(self, name: str) -> NodeApp | None:
        app = self._parts.runtime.monitor.apps.get(name)
        return app if isinstance(app, NodeApp) else None

    def _is_working(self) -> bool:
        return self._parts.controller.deployments.busy or self._parts.backups.is_busy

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
