"""What edges are told about the apps' processes."""

from __future__ import annotations

import socket
from unittest.mock import Mock

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend
from ood.net.fdchannel import FdChannel
from ood.procmon.core.join import ProcessStats
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.endpoints.pool import EndpointPool
from ood.proxysupervisor.sync import ProxyStateSync
from ood.proxysupervisor.workers import LOADS_SECONDS, WorkerSync
from ood.traffic.traffic import AppRequestStats
from tests.procmon.machine import Machine


class LoadsTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.pool = EndpointPool()
        self.edge = Mock(number=1)
        sync = ProxyStateSync(lambda: [self.edge])
        self.workers = WorkerSync(Machine(), self.clock, lambda _: self.pool, sync)
        self.workers.start()

    def join(self, instance: int) -> JoinedEndpoint:
        here, there = socket.socketpair()
        self.addCleanup(there.close)
        endpoint = JoinedEndpoint(
            Backend("site", instance, number=instance),
            Mock(),
            3000,
            channel=FdChannel(Machine(), self.clock, here, Mock(), Mock()),
            pid=1,
            clock=self.clock,
            traffic=AppRequestStats("site"),
        )
        self.addCleanup(endpoint.close)
        self.pool.add(endpoint)
        self.workers.changed("site")
        self.workers.send()
        return endpoint

    def next_loads(self) -> list[dict[int, int]]:
        self.edge.send.reset_mock()
        self.clock.advance(LOADS_SECONDS)
        return [call.args[0].changed.loads for call in self.edge.send.mock_calls]

    def test_count_of_an_idle_worker_is_sent_again_with_another(self) -> None:
        """An idle worker's count is sent again with another's, since edges have added to both."""
        busy, _ = self.join(1), self.join(2)
        self.assertEqual(self.next_loads(), [{1: 0, 2: 0}])
        self.assertEqual(self.next_loads(), [])
        busy.stats = ProcessStats(connections=3)
        self.assertEqual(self.next_loads(), [{1: 3, 2: 0}])
