"""Rebalancing clients between processes, tested with simulated loads."""

from __future__ import annotations

import json
import socket
from types import SimpleNamespace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend
from ood.model.document import App
from ood.net.fdchannel import FdChannel
from ood.procmon.core.rebalance import (
    PAUSE_SAMPLES_MAX,
    UNEVEN,
    UNEVEN_SAMPLES,
    WARMUP_SAMPLES,
    ConnectionMove,
    ProcessLoad,
    RebalancePolicy,
    plan_moves,
)
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.endpoints.pool import EndpointPool
from ood.procmon.rebalancer import Rebalancer
from ood.traffic.traffic import AppRequestStats
from tests.procmon.machine import Machine

FIRST_MOVE_SAMPLES = WARMUP_SAMPLES + UNEVEN_SAMPLES
"""The number of samples before an uneven load is first rebalanced."""
Clients = list[float]
"""The request rate of each of a process's clients, per second."""

rates = st.floats(0, 10_000)
process = st.builds(ProcessLoad, rates, st.integers(0, 100), st.floats(0, 1))


def given_back(clients: Clients, share: float) -> Clients:
    """Remove and return the clients that ``choose`` in ``rebalance.cjs`` would give back."""
    left, gone, smallest = share * sum(clients), [], None
    for rate in sorted(clients, reverse=True):
        if rate > left:
            smallest = rate
        else:
            gone.append(rate)
            left -= rate
    if smallest is not None and smallest <= left * 1.5:
        gone.append(smallest)
    for rate in gone:
        clients.remove(rate)
    return gone


class Simulation:
    """Processes whose clients send requests at steady rates.

    :ivar asked: the samples at which a process was asked to give clients back.
    :ivar moved: the samples at which clients moved.
    """

    def __init__(self, processes: list[Clients]) -> None:
        self.processes = processes
        self.rebalance = RebalancePolicy()
        self.looks = 0
        self.asked: list[int] = []
        self.moved: list[int] = []

    def run(self, looks: int) -> None:
        for _ in range(looks):
            self.looks += 1
            for move in self.rebalance.observe([ProcessLoad(sum(one)) for one in self.processes]):
                gone = given_back(self.processes[move.source], move.share)
                self.processes[move.target] += gone
                self.asked.append(self.looks)
                self.moved += [self.looks] * bool(gone)

    def shares(self) -> list[float]:
        """Return each process's load relative to the average."""
        loads = [sum(one) for one in self.processes]
        return [one * len(loads) / sum(loads) for one in loads]


class MovesTests(SynchronousTestCase):
    """A single decision."""

    def test_busiest_process_gives_half_the_difference_to_the_least_busy(self) -> None:
        """The busiest process gives half the difference to the least busy, and so on in pairs."""
        loads = [ProcessLoad(1000), ProcessLoad(0), ProcessLoad(600), ProcessLoad(200)]
        self.assertEqual(
            [ConnectionMove(0, 1, 0.5), ConnectionMove(2, 3, 1 / 3)], plan_moves(loads)
        )

    def test_moves_go_on_after_one_whose_last_sample_was_even(self) -> None:
        policy = RebalancePolicy()
        uneven, even = [ProcessLoad(2000), ProcessLoad(0)], [ProcessLoad(500)] * 2
        samples = [*[uneven] * 4, even, *[uneven] * 5]
        moved = [index for index, loads in enumerate(samples) if policy.observe(loads)]
        self.assertEqual(moved, [4, 9])

    def test_nothing_to_do(self) -> None:
        """Small differences and low request rates are treated as noise."""
        for requests in ([], [0, 0], [1000], [1000, 1200], [12, 2], [100, 60]):
            self.assertEqual([], plan_moves([ProcessLoad(one) for one in requests]), requests)

    def test_slow_process_is_skipped_as_a_target(self) -> None:
        """A process that serves less because it is slow is skipped as a target."""
        source = ProcessLoad(1000, in_flight=20, busy=0.6)
        for slow in (ProcessLoad(100, in_flight=20), ProcessLoad(100, busy=0.6)):
            self.assertEqual([], plan_moves([source, slow]))
            self.assertEqual(
                [(0, 2)], [one[:2] for one in plan_moves([source, slow, ProcessLoad(400)])]
            )

    @given(st.lists(process, max_size=20))
    def test_no_more_than_needed(self, loads: list[ProcessLoad]) -> None:
        """A move exactly levels its pair, and no more than the load above the average moves."""
        found = plan_moves(loads)
        concerned = [one for move in found for one in move[:2]]
        self.assertEqual(len(set(concerned)), len(concerned))
        moved = 0.0
        for source, target, share in found:
            part = share * loads[source].requests
            moved += part
            self.assertGreater(part, 0)
            self.assertAlmostEqual(loads[source].requests - part, loads[target].requests + part, 3)
        average = sum(one.requests for one in loads) / max(len(loads), 1)
        above = sum(max(one.requests - average, 0) for one in loads)
        self.assertLessEqual(moved, above * 1.000001)


class RebalanceTests(SynchronousTestCase):
    """Sequences of decisions."""

    def test_new_processes_get_their_share(self) -> None:
        """New processes get their share, in one round if there are as many new as old ones."""
        simulation = Simulation([[10.0] * 50, [10.0] * 50, [], []])
        simulation.run(FIRST_MOVE_SAMPLES)
        self.assertEqual([1, 1, 1, 1], simulation.shares())
        simulation = Simulation([[10.0] * 80, *([] for _ in range(7))])
        simulation.run(3 * FIRST_MOVE_SAMPLES)
        self.assertEqual([1] * 8, simulation.shares())

    def test_history_of_even_load_does_not_delay_the_reaction(self) -> None:
        """A long history of even load doesn't delay the reaction to an imbalance."""
        simulation = Simulation([[10.0] * 50, [10.0] * 50])
        simulation.run(100)
        self.assertEqual([], simulation.asked)
        simulation.processes[1] = [1.0] * 50
        simulation.run(UNEVEN_SAMPLES)
        self.assertNotEqual([], simulation.moved)

    def test_process_that_cannot_give_clients_back_is_asked_less_often(self) -> None:
        """A process that can't give clients back, e.g. its only one, is asked less and less."""
        simulation = Simulation([[1000.0], []])
        simulation.run(1000)
        self.assertEqual([], simulation.moved)
        self.assertLess(len(simulation.asked), 10 + 1000 / PAUSE_SAMPLES_MAX)

    @given(st.lists(st.lists(st.floats(0.1, 1000), max_size=30), min_size=2, max_size=8))
    def test_rebalancing_ends_without_raising_the_peak_load(self, processes: list[Clients]) -> None:
        """Rebalancing ends for any clients, and the peak load is no higher than before."""
        simulation = Simulation(processes)
        if not any(processes):
            return
        before = max(simulation.shares())
        simulation.run(400)
        moved = len(simulation.moved)
        simulation.run(400)
        self.assertEqual(moved, len(simulation.moved))
        self.assertLessEqual(max(simulation.shares()), before * 1.000001)

    @given(st.lists(st.integers(0, 300), min_size=2, max_size=8).filter(any))
    def test_it_gets_even(self, counts: list[int]) -> None:
        """Many equal clients are spread evenly within a few rounds."""
        simulation = Simulation([[10.0] * 10 * count for count in counts])
        simulation.run(8 * FIRST_MOVE_SAMPLES)
        shares = simulation.shares()
        smallest = len(counts) / sum(counts) / 10
        self.assertLess(max(shares) - min(shares), UNEVEN + 2 * smallest)


class Process:
    """The guard's side of a joined process."""

    def __init__(self, pool: EndpointPool, clock: Clock, owner: Any) -> None:
        machine: Any = Machine()
        ours, self._sock = socket.socketpair()
        self._sock.setblocking(False)
        self._channel = FdChannel(machine, clock, ours, lambda _d, _f: None, lambda: None)
        self.endpoint = JoinedEndpoint(
            Backend(app="app", instance=len(pool.all)),
            owner,
            1,
            channel=self._channel,
            pid=1,
            clock=clock,
            traffic=AppRequestStats("app"),
        )
        self.say({"ood": "listening", "id": 0, "port": 1})
        pool.add(self.endpoint)
        pool.accept(self.endpoint, True)

    def say(self, message: dict[str, Any], *descriptors: int) -> None:
        self._channel.received(json.dumps(message).encode() + b"\n", list(descriptors))

    def heard(self) -> bytes:
        try:
            return self._sock.recv(1000)
        except BlockingIOError:
            return b""

    def close(self) -> None:
        self.endpoint.close()
        self._sock.close()


class RebalancerTests(SynchronousTestCase):
    """Two processes, of which one gets all requests."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.pool = EndpointPool()
        self.returned: list[tuple[socket.socket, Backend | None]] = []
        self.processes = [self.join(), self.join()]

    def join(self) -> Process:
        process = Process(self.pool, self.clock, self)
        self.addCleanup(process.close)
        return process

    def endpoint_changed(self) -> None:
        pass

    def connection_returned(self, sock: socket.socket, recipient: Backend | None) -> None:
        self.addCleanup(sock.close)
        self.returned.append((sock, recipient))

    def heard(self, sticky: str = "off") -> list[bytes]:
        """Run under load for a few seconds; return the messages that each process received."""
        settings = App(cwd="/", port=1, script="server.js", sticky=sticky)
        app: Any = SimpleNamespace(name="app", settings=settings, pool=self.pool)
        rebalancer = Rebalancer(self.clock, lambda: [app])
        rebalancer.start()
        for second in range(FIRST_MOVE_SAMPLES + 1):
            for process, requests in zip(self.processes, (1000 * second, 0), strict=True):
                process.say({"ood": "stats", "requests": requests, "busy": 0.1})
            self.clock.advance(1)
        rebalancer.stop()
        self.assertEqual([], self.clock.getDelayedCalls())
        return [process.heard() for process in self.processes]

    def test_connections_of_the_busy_process_go_to_the_idle_one(self) -> None:
        """The busy process is asked for connections, and they go to the idle one."""
        self.assertEqual([b'{"ood":"return","share":0.500}\n', b""], self.heard())
        busy, other = self.processes
        busy.say({"ood": "back"}, socket.socket().detach())
        ((_, recipient),) = self.returned
        self.assertIs(other.endpoint.backend, recipient)

    def test_connections_of_a_draining_process_have_no_set_recipient(self) -> None:
        """Connections returned by a draining process have no designated recipient."""
        self.heard()
        busy = self.processes[0]
        busy.endpoint.drain()
        busy.say({"ood": "back"}, socket.socket().detach())
        self.assertIsNone(self.returned[0][1])

    def test_clients_of_a_sticky_app_are_not_moved(self) -> None:
        self.assertEqual([b"", b""], self.heard("ip"))
