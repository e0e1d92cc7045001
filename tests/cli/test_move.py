"""How ``ood move`` parses the target server and builds the upstream address."""

from __future__ import annotations

import socket

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.move.command import server_of
from ood.cli.move.moving import PASSTHROUGH, UnreachableError, check_reachable, upstream_of
from tests.support.ports import free_ports


class MoveTests(SynchronousTestCase):
    def test_server(self) -> None:
        """The server is written as for ssh, optionally followed by ood's home as for scp."""
        for typed, expected in (
            ("root@new", ("root@new", "")),
            ("new:/srv/ood", ("new", "/srv/ood")),
            ("ssh://root@new:2222", ("ssh://root@new:2222", "")),
            ("root@2001:db8::1:/srv/ood", ("root@2001:db8::1", "/srv/ood")),
        ):
            self.assertEqual(server_of(typed), expected)

    def test_upstream(self) -> None:
        """Traffic is forwarded over TLS only if the target's certificate can be verified."""
        http, https = free_ports(2)
        target = {"httpPort": http, "httpsPort": https}
        self.assertRaises(UnreachableError, check_reachable, "127.0.0.1", target)
        with socket.create_server(("127.0.0.1", http)):
            check_reachable("127.0.0.1", target)
        self.assertEqual(
            upstream_of("127.0.0.1", target, "shop.example"), f"http://127.0.0.1:{http}"
        )
        self.assertEqual(upstream_of("::1", target, ""), f"http://[::1]:{http}")
        self.assertEqual(upstream_of("::1", target, PASSTHROUGH), f"[::1]:{https}")
