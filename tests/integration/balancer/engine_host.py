"""A process that runs BalancerService on an engine, controlled by JSON lines.

``python -m tests.integration.balancer.engine_host ipvs|userspace`` reads ``{"do": ..., ...}`` from
standard input and answers each command with one line.
"""

from __future__ import annotations

import json
import sys
import tempfile
import traceback
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.stdio import StandardIO
from twisted.protocols.basic import LineOnlyReceiver

from ood.balancer.kernel import KernelEngine
from ood.balancer.relay import RelayTimeouts
from ood.balancer.service import BalancerService, OwnedServicesFile
from ood.balancer.userspace import UserspaceEngine
from ood.common.clock import MonotonicClock
from ood.model.schema.services import read_services
from tests.integration.balancer.ipvs import set_udp_timeout


class Commands(LineOnlyReceiver):
    delimiter = b"\n"
    MAX_LENGTH = 1 << 20

    def __init__(self, kind):
        self.kind = kind
        self.clock = MonotonicClock(reactor)
        self.ownership = (
            OwnedServicesFile(Path(tempfile.mkdtemp(), "owned.json")) if kind == "ipvs" else None
        )
        self.timeouts = RelayTimeouts()
        self.service = None
        self.make()

    def make(self):
        if self.kind == "ipvs":
            engine = KernelEngine(self.clock)
        else:
            engine = UserspaceEngine(reactor, self.clock, self.timeouts)
        self.service = BalancerService(engine, self.clock, self.probe, ownership=self.ownership)
        self.service.startService()

    async def probe(self, service, server):
        return None

    def lineReceived(self, line):
        command = json.loads(line)
        work = getattr(self, "do_" + command.pop("do"))
        Deferred.fromCoroutine(self.run(work, command))

    async def run(self, work, command):
        try:
            answer = {"value": await work(**command)}
        except Exception:
            answer = {"error": traceback.format_exc()}
        self.sendLine(json.dumps(answer).encode())

    async def do_configure(self, services):
        failures = await self.service.configure(read_services(services))
        return [f"{failure.step}: {failure.reason}" for failure in failures]

    async def do_statistics(self):
        return await self.service.statistics()

    async def do_timeouts(self, seconds):
        if self.kind == "ipvs":
            set_udp_timeout(seconds)
        else:
            self.timeouts.udp_seconds = seconds

    async def do_restart(self):
        """Stop the service as on ood's shutdown, and start a new one."""
        await self.service.stopService()
        self.make()

    async def do_drift(self):
        return self.service.drift

    def connectionLost(self, reason):
        if reactor.running:
            reactor.stop()


if __name__ == "__main__":
    StandardIO(Commands(sys.argv[1]))
    reactor.run()
