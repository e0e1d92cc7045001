"""How ``ood move`` parses the target server and builds the upstream address."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.cli.move import transfer
from ood.cli.move.command import parse_destination
from ood.cli.move.coordinator import (
    PASSTHROUGH,
    UnreachableError,
    check_reachable,
    forwarding_upstream,
)
from ood.common import stall_detector
from ood.testing.certificates import make_certificate
from tests.support.ports import free_ports


class MoveTests(SynchronousTestCase):
    def test_server_is_written_as_for_ssh_or_scp(self) -> None:
        """The server is written as for ssh, optionally followed by ood's home as for scp."""
        for typed, expected in (
            ("root@new", ("root@new", "")),
            ("new:/srv/ood", ("new", "/srv/ood")),
            ("ssh://root@new:2222", ("ssh://root@new:2222", "")),
            ("root@2001:db8::1:/srv/ood", ("root@2001:db8::1", "/srv/ood")),
        ):
            self.assertEqual(parse_destination(typed), expected)

    def test_upstream_scheme_and_port_follow_the_tls_of_the_target(self) -> None:
        """A target without TLS gets plain HTTP, and passthrough goes to its HTTPS port."""
        http, https = free_ports(2)
        target = {"httpPort": http, "httpsPort": https}
        self.assertRaises(UnreachableError, check_reachable, "127.0.0.1", target)
        with socket.create_server(("127.0.0.1", http)):
            check_reachable("127.0.0.1", target)
        self.assertEqual(
            forwarding_upstream("127.0.0.1", target, "shop.example"), f"http://127.0.0.1:{http}"
        )
        self.assertEqual(forwarding_upstream("::1", target, ""), f"http://[::1]:{http}")
        self.assertEqual(forwarding_upstream("::1", target, PASSTHROUGH), f"[::1]:{https}")

    def test_tls_is_used_only_if_the_certificate_is_valid(self) -> None:
        """Traffic is forwarded over TLS only if the certificate is trusted and has the name."""
        certificate = make_certificate("shop.example")
        pem = Path(self.mktemp())
        pem.write_bytes(certificate.chain_pem + certificate.key_pem)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pem)
        listener = context.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True)
        self.addCleanup(listener.close)
        listener.settimeout(60)
        port = listener.getsockname()[1]

        def shake_hands() -> None:
            with contextlib.suppress(OSError):
                listener.accept()[0].close()

        def upstream(name: str) -> str:
            with ThreadPoolExecutor() as server:
                server.submit(shake_hands)
                return forwarding_upstream("127.0.0.1", {"httpPort": 80, "httpsPort": port}, name)

        self.assertEqual(upstream("shop.example"), "http://127.0.0.1:80")
        with mock.patch.dict(os.environ, SSL_CERT_FILE=str(pem)):
            self.assertEqual(upstream("blog.example"), "http://127.0.0.1:80")
            verified = upstream("shop.example")
        self.assertEqual(verified, f"https://127.0.0.1:{port} serverName=shop.example")


class StalledTunnel:
    """Stands for a machine that accepts no data."""

    def command(self, *_: str) -> list[str]:
        return ["sleep", "600"]


class TransferTests(TestCase):
    async def test_stalled_transfer_fails(self) -> None:
        self.patch(stall_detector, "STALLED_SECONDS", 0.5)
        directory = Path(self.mktemp())
        directory.mkdir()
        (directory / "video").write_bytes(os.urandom(1 << 20))
        with self.assertRaises(transfer.TransferError) as caught:
            await transfer.send_files(StalledTunnel(), (f"--directory={directory}", "."), "/unused")
        self.assertIn("accepted no files", caught.exception.message)
