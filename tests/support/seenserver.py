"""Serve the API of ``server1``, one of three in-memory machines, on a real port for a browser.

``python -m tests.support.seenserver`` prints the port and serves until its standard input closes.
Each input line names a machine to make unreachable.
"""

from __future__ import annotations

import sys

from twisted.internet import reactor as installed
from twisted.internet.protocol import connectionDone
from twisted.internet.stdio import StandardIO
from twisted.internet.task import LoopingCall
from twisted.protocols.basic import LineOnlyReceiver

from ood.api.site import ApiSite
from ood.common.clock import MonotonicClock
from ood.model.monitoring.actions import DONE, PUSH, Actor
from tests.support.seen import SeenCluster, SeenMachine

APP = "shop.example"
FLUSH_SECONDS = 0.05


class _Clock(MonotonicClock):
    def advance(self, _seconds: float) -> None:
        """Do nothing: this clock follows real time."""


class _Orders(LineOnlyReceiver):
    delimiter = b"\n"

    def __init__(self, cluster: SeenCluster) -> None:
        self._cluster = cluster

    def lineReceived(self, line: bytes) -> None:
        self._cluster.members[0].away(line.decode())

    def connectionLost(self, reason: object = connectionDone) -> None:
        installed.stop()


def main() -> None:
    clock = _Clock(installed)
    cluster = SeenCluster(first=SeenMachine("server1", clock))
    for machine in cluster.machines:
        machine.controller.init(APP, {"cwd": "/srv/shop", "instances": 2})
        machine.controller.start(APP)
        machine.controller.log(APP, f"hello from {machine.name}")
        machine.actions.end(machine.actions.begin("deploy_app", "Deploy", [APP], Actor(PUSH)), DONE)
    site = ApiSite(cluster.machines[0].api, clock)
    port = installed.listenTCP(0, site, interface="127.0.0.1")
    LoopingCall(cluster.flush).start(FLUSH_SECONDS)
    StandardIO(_Orders(cluster))
    sys.stdout.write(f"{port.getHost().port}\n")
    sys.stdout.flush()
    installed.run()


if __name__ == "__main__":
    main()
