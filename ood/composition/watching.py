"""Creates the sources that watch sites, databases and the machine."""

from __future__ import annotations

import os
import socket
from functools import partial

from twisted.internet.threads import deferToThread

from ood.common.paths import DATABASES_DIRECTORY
from ood.composition.parts import Parts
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
    """:ivar sources: by what they watch."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        reactor, clock, store, problems = parts.reactor, parts.clock, parts.store, parts.problems
        home, programs = parts.base.home, parts.monitor.long_running
        asker = Asker(reactor, clock, parts.traffic, self._program)
        fatalities = Fatalities(self._program, parts.masking.masked)
        parts.events.subscribe(fatalities.follow)
        store.subscribe(parts.home_pages.converge)
        servers = DatabaseServers(
            reactor,
            clock,
            store,
            parts.databases,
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
                parts.traffic,
                asker,
                problems,
                fatalities=fatalities,
                home_pages=parts.home_pages,
            ),
            "the sites' tables": Unready(
                clock, store, parts.traffic, parts.controller, problems, masked=parts.masking.masked
            ),
            "the apps' variables": UnsafeVariables(
                store, parts.analyzer.of, parts.controller.machines.leads
            ),
            "the sites' health": Health(clock, store, asker, problems),
            "the workers' event loops": partial(spinning, programs),
            "redirects": parts.loops,
            "deployments": parts.interruptions,
            "the database servers": servers,
            "the disks": self._disks,
            "the memory": Memory(clock, programs, problems, self._is_working, parts.memory),
            "the processors": self._processors,
            "Python": interpreter_probe(clock),
        }

    def _program(self, name: str) -> NodeApp | None:
        app = self._parts.monitor.apps.get(name)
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
