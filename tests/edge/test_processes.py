"""Which edge does what any of them can do."""

from __future__ import annotations

import socket
from unittest.mock import Mock

from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.edge.processes import LOOK_SECONDS, PAUSE_SECONDS, SILENT_LOOKS_MAX, EdgeProcesses
from ood.net.link import Link
from ood.proxy import messages as m


class ProcessesTests(SynchronousTestCase):
    def setUp(self) -> None:
        launched: list[socket.socket] = []

        def launch(sock: socket.socket, _begin: m.Begin) -> Mock:
            launched.append(sock.dup())
            self.addCleanup(launched[-1].close)
            return Mock()

        self.launched = launched
        self.reactor, self.clock = MemoryReactor(), Clock()
        begin = m.Begin(0, b"", (0, 0), 100)
        self.edges = EdgeProcesses(self.reactor, self.clock, launch, begin, Mock())  # type: ignore[arg-type]
        self.addCleanup(self.end_all)

    def end_all(self) -> None:
        for link in [*self.reactor.getReaders()]:
            link.connectionLost(Failure(ConnectionDone()))

    def test_turns(self) -> None:
        """Each in turn, but for those that are leaving: they may be gone any moment."""
        edges = self.edges
        self.assertIsNone(edges.next())
        edges.want(2)
        first, second = edges.next(), edges.next()
        assert first is not None
        self.assertIsNot(first, second)
        self.assertIs(edges.next(), first)
        edges.retire()
        self.assertIsNone(edges.next())

    def test_silence(self) -> None:
        """A stall of the service itself kills no edge; lasting silence does."""
        self.edges.want(1)
        (edge,) = self.edges
        self.clock.advance(100 * LOOK_SECONDS)
        edge.kill.assert_not_called()
        self.clock.pump([LOOK_SECONDS] * SILENT_LOOKS_MAX)
        edge.kill.assert_called_once()
        self.edges.retire()

    def test_obstacle(self) -> None:
        """It is said why nobody takes connections; while they start, that is no trouble yet."""
        edges = self.edges
        edges.want(1)
        self.assertIn("are starting", edges.obstacle())
        self.assertEqual(edges.trouble(), ())
        self.end_all()
        self.assertIn("keep ending", edges.obstacle())
        self.assertIn("keep ending", edges.trouble()[0])
        self.clock.advance(PAUSE_SECONDS)
        edge: Link[m.FromEdge, m.ToEdge] = Link(
            MemoryReactor(),  # type: ignore[arg-type]
            self.clock,
            self.launched[-1].dup(),
            decoder=m.TO_EDGE,
            received=Mock(),
            lost=Mock(),
        )
        edge.send(m.Counted(m.Totals()))
        edge.close()
        (link,) = self.reactor.getReaders()
        link.doRead()
        self.assertEqual((edges.obstacle(), edges.trouble()), ("", ()))
        edges.retire()

    def test_one_that_ceases_to_serve(self) -> None:
        """It is told where it is silent; once it is replaced, it takes nobody new."""
        edges = self.edges
        edges.want(1)
        (edge,) = edges
        edge.silence = "nobody answers on port 80 (IPv6)"
        self.assertEqual(edges.trouble(), (edge.silence,))
        edges.replace(edge)
        self.assertEqual((len(edges.staying()), edges.trouble()), (1, ()))
        self.assertNotIn(edge, edges.staying())
        edges.retire()
