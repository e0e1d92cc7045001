from __future__ import annotations

import os
import socket

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.errors import StartupError
from ood.net.listen import bind, bind_public
from tests.support.ipv6 import has_ipv6


class BindTests(SynchronousTestCase):
    def test_clients_can_connect_as_soon_as_the_socket_is_bound(self) -> None:
        """Clients can connect to a bound socket before anything else is started."""
        with bind("127.0.0.1", 0, what="test") as sock, socket.socket() as client:
            client.connect(sock.getsockname())
            self.assertFalse(sock.getblocking())

    def test_public_port_listens_on_ipv4_and_ipv6(self) -> None:
        """A public port listens on IPv4 and, if available, on IPv6."""
        sockets = bind_public(0, what="test")
        self.addCleanup(lambda: [sock.close() for sock in sockets])
        port = sockets[0].getsockname()[1]
        for sock in sockets:
            self.assertEqual(port, sock.getsockname()[1])
        with socket.create_connection(("127.0.0.1", port)):
            pass
        if has_ipv6():
            self.assertEqual(len(sockets), 2)
            with socket.create_connection(("::1", port)):
                pass

    def test_error_names_the_process_that_holds_the_port(self) -> None:
        """The error names the port, the process that holds it, and the remedy."""
        with bind("127.0.0.1", 0, what="test") as taken:
            port = taken.getsockname()[1]
            error = self.assertRaises(StartupError, bind, "127.0.0.1", port, what="HTTP (httpPort)")
        self.assertIn(f"HTTP (httpPort): 127.0.0.1:{port} is in use by ", str(error))
        self.assertIn(f"(pid {os.getpid()})", str(error))
        self.assertIn("choose another port", str(error))

    def test_occupied_on_ipv6_only(self) -> None:
        """Binding fails if the port is taken on IPv6 only, and the IPv4 socket is released."""
        if not has_ipv6():
            raise SkipTest("no IPv6 here")
        with bind("::", 0, what="test") as taken:
            port = taken.getsockname()[1]
            self.assertRaises(StartupError, bind_public, port, what="HTTP")
            bind("0.0.0.0", port, what="test").close()

    def test_no_such_address(self) -> None:
        error = self.assertRaises(StartupError, bind, "203.0.113.1", 0, what="HTTP")
        self.assertIn("can't listen on 203.0.113.1:0", str(error))

    def test_early_socket_is_bound_before_its_address_is_configured(self) -> None:
        """An ``early`` socket can be bound during boot, before its address is configured."""
        addresses = ["192.0.2.1", *(["2001:db8::1"] if has_ipv6() else [])]
        for address in addresses:
            with bind(address, 0, what="members", early=True) as sock:
                self.assertEqual(sock.getsockname()[0], address)

    def test_unprivileged_user_gets_a_clear_error_for_a_low_port(self) -> None:
        if os.geteuid() == 0:
            raise SkipTest("root may")
        error = self.assertRaises(StartupError, bind, "127.0.0.1", 81, what="HTTP")
        self.assertIn("may not listen on 127.0.0.1:81", str(error))
