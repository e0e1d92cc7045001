"""Identifying the client of a socket that a process sent."""

from __future__ import annotations

import os
import socket
from unittest import skipIf

from twisted.trial.unittest import SynchronousTestCase

from ood.net.returned import Visitor, receive_visitor, visitor_of
from tests.support.descriptors import open_descriptors

SITE_USER = 12_345


class VisitorTests(SynchronousTestCase):
    def setUp(self) -> None:
        listening = socket.create_server(("127.0.0.1", 0))
        self.client = socket.create_connection(listening.getsockname())
        self.accepted, _ = listening.accept()
        self.visitor = Visitor(self.client.getsockname(), listening.getsockname()[1])
        self.ours, self.theirs = socket.socketpair()
        for one in (listening, self.client, self.accepted, self.ours, self.theirs):
            self.addCleanup(one.close)

    def sent(self, *descriptors: int) -> tuple[bytes, Visitor | None]:
        before = open_descriptors()
        socket.send_fds(self.theirs, [b"!more"], descriptors)
        found = receive_visitor(self.ours)
        self.assertEqual(before, open_descriptors())
        self.assertEqual(b"more", self.ours.recv(10))
        return found

    def test_it_comes_with_the_first_byte(self) -> None:
        self.assertEqual((b"!", self.visitor), self.sent(self.accepted.fileno()))
        self.assertEqual((b"!", None), self.sent())

    def test_what_is_none(self) -> None:
        """Files, Unix sockets and reset connections identify no client."""
        with open(os.devnull) as file:
            self.assertEqual((b"!", None), self.sent(file.fileno()))
        self.assertEqual((b"!", None), self.sent(self.theirs.fileno()))
        self.client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        self.client.close()
        self.assertEqual((b"!", None), self.sent(self.accepted.fileno()))

    @skipIf(os.geteuid() != 0, "only root can change whose a socket is")
    def test_one_that_a_site_made(self) -> None:
        """A socket owned by a site's user is rejected: a site can connect from any address."""
        self.assertEqual(self.visitor, visitor_of(self.accepted))
        os.fchown(self.accepted.fileno(), SITE_USER, -1)
        self.assertIsNone(visitor_of(self.accepted))
