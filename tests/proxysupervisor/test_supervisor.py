"""Connections that come back from workers while there is no edge."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from unittest.mock import Mock

from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Document, Settings
from ood.proxy.ipc import messages as m
from ood.proxysupervisor.supervisor import ProxySupervisor


class SupervisorCase(SynchronousTestCase):
    """Fake edges without processes."""

    def setUp(self) -> None:
        self.reactor = MemoryReactor()
        self.launched: list[socket.socket] = []

    def launch(self, sock: socket.socket, _begin: m.Begin) -> Mock:
        self.launched.append(sock.dup())
        self.addCleanup(self.launched[-1].close)
        return Mock()

    def supervisor(self, kept: dict[int, str]) -> ProxySupervisor:
        launch = Mock(side_effect=self.launch, pid=1)
        self.deps = deps = Mock()
        self.deps.surveys = Path(self.mktemp())
        self.deps.endpoints.return_value = None
        deps.certificates.validations.return_value = ((), {})
        deps.certificates.served.return_value = ({}, [])
        deps.pushes.return_value = {}
        begin = m.Begin(0, b"", (0, 0), 100)
        made = ProxySupervisor(
            self.reactor, Clock(), launch, deps, http=[], https=[], begin=begin, kept=kept
        )
        made.converge(Document(settings=Settings(edges=1)))
        made.startService()
        return made


class KeptTests(SupervisorCase):
    """Handing over from one version of ood to the next."""

    def test_connection_returned_after_a_renewal_reaches_a_new_edge(self) -> None:
        """A connection returned after the old edges retired reaches a new edge."""
        old = self.supervisor({})
        old.retire()
        client, given = socket.socketpair()
        self.addCleanup(client.close)
        old.adopt("site", given)
        (descriptor,) = old.kept
        self.assertEqual(old.kept[descriptor], "")
        self.supervisor(old.kept)
        self.launched[-1].setblocking(False)
        _, descriptors, _, _ = socket.recv_fds(self.launched[-1], 1 << 16, 10)
        while not descriptors:
            _, descriptors, _, _ = socket.recv_fds(self.launched[-1], 1 << 16, 10)
        os.write(descriptors[0], b"it lives")
        self.assertEqual(client.recv(100), b"it lives")
        os.close(descriptors[0])
        for link in [*self.reactor.getReaders()]:
            link.connectionLost(Failure(ConnectionDone()))


class ReceivedTests(SupervisorCase):
    """Messages from a compromised edge."""

    def test_lines_and_counts_for_unknown_apps_are_dropped(self) -> None:
        """Log lines and counts for unknown apps are dropped."""
        supervisor = self.supervisor({})
        supervisor.converge(Document(apps={"shop": App(running=False)}, settings=Settings(edges=1)))
        deps, edge = self.deps, Mock(number=1)
        for app in ("../../etc/cron.d", "", "shop"):
            supervisor.received(edge, m.AccessLines(app, ((-1, b"line"),), 0))
            supervisor.received(edge, m.AppLogLine(app, "text"))
            supervisor.received(edge, m.Counted(m.ProxyTotals(), (m.AppCounts(app, 1, {}, {}),)))
        deps.remark.assert_called_once_with("shop", "text")
        deps.counts.add_lines.assert_called_once()
        counted = [
            one.app for call in deps.counts.add_counts.mock_calls for one in call.args[1].apps
        ]
        self.assertEqual(counted, ["", "shop"])
