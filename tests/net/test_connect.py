"""Connections to programs on this machine."""

from __future__ import annotations

import errno
import os
import socket

from twisted.trial.unittest import SynchronousTestCase

from ood.net.connect import LOOPBACK, LOOPBACK_6, connect_local, is_listening
from ood.net.socketowners import owners_supported
from tests.support.ipv6 import has_ipv6


class LocalTests(SynchronousTestCase):
    def test_program_is_reached_on_either_loopback_address(self) -> None:
        """A program on localhost is reached on either the IPv4 or the IPv6 loopback address."""
        addresses = [(socket.AF_INET, LOOPBACK)]
        addresses += [(socket.AF_INET6, LOOPBACK_6)] if has_ipv6() else []
        for family, address in addresses:
            with socket.socket(family) as listener:
                listener.bind((address, 0))
                port = listener.getsockname()[1]
                self.assertFalse(is_listening(port))
                listener.listen()
                self.assertTrue(is_listening(port))
                sock = connect_local(port)
                assert sock is not None
                with sock:
                    self.assertEqual(address, sock.getpeername()[0])

    def test_another_user_on_the_port_gets_no_connections(self) -> None:
        """A different user who listens on a dead program's port doesn't get its connections."""
        if not owners_supported():
            self.skipTest("this kernel doesn't tell who listens")
        user = os.geteuid() or 12_345
        with socket.socket() as listener:
            if os.geteuid() == 0:
                os.fchown(listener.fileno(), user, -1)
            listener.bind((LOOPBACK, 0))
            listener.listen()
            port = listener.getsockname()[1]
            self.assertTrue(is_listening(port, user))
            self.assertFalse(is_listening(port, user + 1))
            refused = connect_local(port, user + 1)
            assert refused is not None
            with refused:
                error = refused.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            self.assertEqual(error, errno.ECONNREFUSED)

    def test_failed_attempt_leaves_its_error_for_the_caller(self) -> None:
        with socket.socket() as unused:
            unused.bind((LOOPBACK, 0))
            sock = connect_local(unused.getsockname()[1])
            assert sock is not None
            with sock:
                self.assertNotEqual(0, sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
