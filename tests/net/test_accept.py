"""Accepting connections, including when the process is out of file descriptors."""

from __future__ import annotations

import errno
import socket
from typing import Any

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.net.accept import PAUSE_SECONDS, Acceptor


class Full(socket.socket):
    """A listening socket whose ``accept`` fails with EMFILE."""

    def accept(self) -> Any:
        raise OSError(errno.EMFILE, "Too many open files")


class AcceptorTests(SynchronousTestCase):
    """The test case stands in for the reactor and keeps its readers in a set."""

    def setUp(self) -> None:
        self.readers: set[Any] = set()
        self.addReader = self.readers.add
        self.removeReader = self.readers.discard
        self.clock = Clock()
        self.accepted: list[socket.socket] = []

    def acceptor(self, sock: socket.socket, accepted: Any = None) -> Acceptor:
        sock.setblocking(False)
        sock.bind(("127.0.0.1", 0))
        sock.listen()
        reactor: Any = self
        return Acceptor(reactor, self.clock, sock, accepted or self.accepted.append)

    def test_connections_are_given(self) -> None:
        """One read event accepts all pending connections."""
        listening = socket.socket()
        acceptor = self.acceptor(listening)
        self.addCleanup(acceptor.close)
        clients = [socket.create_connection(listening.getsockname()) for _ in range(3)]
        acceptor.doRead()
        for sock in (*clients, *self.accepted):
            sock.close()
        self.assertEqual(len(self.accepted), 3)
        self.assertEqual(self.readers, {acceptor})

    def test_a_connection_that_fails(self) -> None:
        """An error in the handler closes only that connection; the next is still accepted."""
        errors = [ValueError("on purpose")]

        def fail_once(sock: socket.socket) -> None:
            if errors:
                raise errors.pop()
            self.accepted.append(sock)

        listening = socket.socket()
        acceptor = self.acceptor(listening, fail_once)
        self.addCleanup(acceptor.close)
        first, second = (socket.create_connection(listening.getsockname()) for _ in range(2))
        acceptor.doRead()
        self.assertEqual(len(self.flushLoggedErrors(ValueError)), 1)
        self.assertEqual(first.recv(1), b"")
        for sock in (first, second, *self.accepted):
            sock.close()
        self.assertEqual(len(self.accepted), 1)

    def test_no_descriptors_left(self) -> None:
        """On EMFILE the acceptor pauses for a while, or a level-triggered reactor would spin."""
        acceptor = self.acceptor(Full())
        acceptor.doRead()
        self.assertEqual(self.readers, set())
        self.clock.advance(PAUSE_SECONDS)
        self.assertEqual(self.readers, {acceptor})
        acceptor.doRead()
        acceptor.close()
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.assertEqual(self.readers, set())
