"""Choosing and supervising edge processes."""

from __future__ import annotations

import socket
from unittest.mock import Mock

from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import StartupError
from ood.net.link import MessageLink
from ood.proxy.ipc import messages as m
from ood.proxysupervisor.processes import (
    CHECK_SECONDS,
    MISSED_CHECKS_MAX,
    RESTART_DELAY_SECONDS,
    ProxyProcesses,
)


class ProcessesTests(SynchronousTestCase):
    forks_fail = False
    fork_seconds = 0

    def setUp(self) -> None:
        launched: list[socket.socket] = []

        def launch(sock: socket.socket, _begin: m.Begin) -> Mock:
            self.clock.rightNow += self.fork_seconds  # no timer runs meanwhile
            if self.forks_fail:
                raise StartupError("can't start an edge process")
            launched.append(sock.dup())
            self.addCleanup(launched[-1].close)
            return Mock()

        self.launched = launched
        self.reactor, self.clock = MemoryReactor(), Clock()
        begin = m.Begin(0, b"", (0, 0), 100)
        self.edges = ProxyProcesses(self.reactor, self.clock, launch, begin, Mock())  # type: ignore[arg-type]
        self.addCleanup(self.end_all)

    def end_all(self) -> None:
        for link in [*self.reactor.getReaders()]:
            link.connectionLost(Failure(ConnectionDone()))

    def test_edges_are_picked_in_turn_except_retiring_ones(self) -> None:
        """Edges are picked round-robin, except retiring ones, which may exit at any time."""
        edges = self.edges
        self.assertIsNone(edges.next())
        edges.scale_to(2)
        first, second = edges.next(), edges.next()
        assert first is not None
        self.assertIsNot(first, second)
        self.assertIs(edges.next(), first)
        edges.retire()
        self.assertIsNone(edges.next())

    def test_lasting_silence_kills_an_edge_but_a_service_stall_does_not(self) -> None:
        self.edges.scale_to(1)
        (edge,) = self.edges
        self.clock.advance(100 * CHECK_SECONDS)
        edge.kill.assert_not_called()
        self.clock.pump([CHECK_SECONDS] * MISSED_CHECKS_MAX)
        edge.kill.assert_called_once()
        self.edges.retire()

    def test_reason_why_no_edge_accepts_is_reported(self) -> None:
        """The reason why no edge accepts is reported, but starting up isn't trouble."""
        edges = self.edges
        edges.scale_to(1)
        self.assertIn("are starting", edges.obstacle())
        self.assertEqual(edges.trouble(), ())
        self.end_all()
        self.assertIn("keep exiting", edges.obstacle())
        self.assertIn("keep exiting", edges.trouble()[0].cause)
        self.clock.advance(RESTART_DELAY_SECONDS)
        edge: MessageLink[m.FromProxy, m.ToProxy] = MessageLink(
            MemoryReactor(),  # type: ignore[arg-type]
            self.clock,
            self.launched[-1].dup(),
            decoder=m.TO_PROXY,
            received=Mock(),
            lost=Mock(),
        )
        edge.send(m.Counted(m.ProxyTotals()))
        edge.close()
        (link,) = self.reactor.getReaders()
        link.doRead()
        self.assertEqual((edges.obstacle(), edges.trouble()), ("", ()))
        edges.retire()

    def test_one_that_ceases_to_serve(self) -> None:
        """A failed probe is reported as trouble; a replaced edge stops accepting."""
        edges = self.edges
        edges.scale_to(1)
        (edge,) = edges
        edge.probe_error = "nobody answers on port 80 (IPv6)"
        self.assertEqual([fault.cause for fault in edges.trouble()], [edge.probe_error])
        edges.replace(edge)
        self.assertEqual((len(edges.accepting()), edges.trouble()), (1, ()))
        self.assertNotIn(edge, edges.accepting())
        edges.retire()

    def test_failed_fork_is_reported_and_tried_again(self) -> None:
        """While no process can be forked, that is reported as trouble and tried again."""
        self.forks_fail = True
        self.edges.scale_to(2)
        self.clock.advance(RESTART_DELAY_SECONDS)
        self.assertIn("keep exiting", self.edges.trouble()[0].cause)
        self.forks_fail = False
        self.clock.advance(RESTART_DELAY_SECONDS)
        self.assertEqual(len(self.edges.accepting()), 2)
        self.edges.retire()

    def test_blocking_forks_leave_most_of_the_time_for_other_work(self) -> None:
        """Forks that block until their timeout leave most of the time for other work."""
        self.forks_fail, self.fork_seconds = True, 10
        self.edges.scale_to(1)
        self.forks_fail, self.fork_seconds = False, 0
        self.clock.advance(20)
        self.assertEqual(self.edges.accepting(), [])
        self.clock.advance(40)
        self.assertEqual(len(self.edges.accepting()), 1)
        self.edges.retire()
