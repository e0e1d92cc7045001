"""The listener keeps accepting whatever happens to a single connection."""

from __future__ import annotations

import socket
from typing import Any

from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.net.listen import bind
from ood.proxy import limits
from ood.proxy.connections import NestedPoller
from ood.proxy.listener import EntryPoint, Listener, UnreadConnection
from tests.support.ipv6 import has_ipv6


class Receiver:
    """Accepts connections, but first raises any queued errors, one per connection.

    :ivar addresses: client addresses of the accepted connections.
    """

    def __init__(self) -> None:
        self.errors: list[Exception] = []
        self.addresses: list[tuple[str, int]] = []

    def accepted(self, incoming: UnreadConnection) -> None:
        if self.errors:
            raise self.errors.pop()
        self.addresses.append(incoming.address)
        incoming.sock.close()


class ListenerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.receiver = Receiver()
        self.poller = NestedPoller(MemoryReactor())
        self.poller.start()
        self.addCleanup(self.poller.stop)

    def listen(self, address: str = "127.0.0.1") -> Listener:
        self.sock = bind(address, 0, what="test")
        entry = EntryPoint(self.sock.getsockname()[1])
        listener = Listener(
            self.poller, self.clock, self.receiver.accepted, self.sock, entry, ceiling=1 << 20
        )
        listener.start()
        self.addCleanup(listener.stop)
        return listener

    def visit(self) -> tuple[str, int]:
        """Connect and send something; return the client's address."""
        client = socket.create_connection(self.sock.getsockname()[:2])
        self.addCleanup(client.close)
        client.send(b"x")
        self.poller.doRead()
        address: Any = client.getsockname()
        return address[0], address[1]

    def test_ipv6_address_is_reduced_to_host_and_port(self) -> None:
        """An IPv6 client's address is reduced to host and port."""
        if not has_ipv6():
            raise SkipTest("this machine has no IPv6")
        self.listen("::1")
        clients = [self.visit(), self.visit()]
        self.assertEqual(self.receiver.addresses, clients)

    def test_a_connection_that_fails(self) -> None:
        """An error in the handler affects only that connection."""
        self.listen()
        self.receiver.errors.append(ValueError("on purpose"))
        self.visit()
        self.assertEqual(len(self.flushLoggedErrors(ValueError)), 1)
        self.assertEqual(self.receiver.addresses, [self.visit()])

    def test_the_listening_socket_fails(self) -> None:
        """After an unexpected error the listener pauses briefly and then resumes."""
        listener = self.listen()
        listener.connectionLost(Failure(ValueError("on purpose")))
        waiting = self.visit()
        self.assertEqual(self.receiver.addresses, [])
        self.clock.advance(limits.ACCEPT_PAUSE_SECONDS)
        self.poller.doRead()
        self.assertEqual(self.receiver.addresses, [waiting])
