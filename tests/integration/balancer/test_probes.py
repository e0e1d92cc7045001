"""Probes against real servers and real commands."""

from __future__ import annotations

import socket
import ssl
import sys
import threading
from datetime import datetime, timezone
from pathlib import Path

from twisted.internet import reactor
from twisted.logger import globalLogPublisher
from twisted.trial.unittest import TestCase

from ood.balancer.checks import probe_server
from ood.common.clock import MonotonicClock
from ood.model.http.upstreams import UpstreamTlsOptions
from ood.model.schema.services import read_service
from ood.proxy.tls.upstream import UpstreamTlsContexts
from tests.certs.pki import write_pair
from tests.support.commands import run_command
from tests.support.ipv6 import has_ipv6
from tests.support.ports import free_port

PATIENCE_SECONDS = 60


class ProbeCase(TestCase):
    def serve(self, answer, host="127.0.0.1", tls=None):
        """Start a server that answers each client once; return its port."""
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = socket.create_server((host, 0), family=family)
        self.requests = []

        def run():
            while True:
                try:
                    client, _ = listener.accept()
                    client = tls.wrap_socket(client, server_side=True) if tls else client
                except OSError:
                    return
                with client:
                    if answer is not None:
                        self.requests.append(client.recv(4096))
                        client.sendall(answer)

        threading.Thread(target=run, daemon=True).start()
        # shutdown() wakes the accepting thread; close() alone would not.
        self.addCleanup(listener.close)
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)
        return listener.getsockname()[1]

    async def probe(self, at, address="127.0.0.1", **check):
        server = {"host": address, "port": at, "forwarder": "m"}
        check = {"timeout": PATIENCE_SECONDS, **check}
        document = {"host": address, "port": 80, "servers": [server], "check": check}
        service = read_service(document)
        clock = MonotonicClock(reactor)
        tls = UpstreamTlsContexts(clock)
        return await probe_server(
            reactor,
            clock,
            service,
            service.servers[0],
            handshakes=lambda name: tls.upstream_tls(
                UpstreamTlsOptions(server_name=name, verify=False)
            ).handshake(),
            run=run_command,
        )

    def closed_port(self):
        return free_port()  # an ephemeral port could become the probe's source port


class TcpProbeTests(ProbeCase):
    async def test_server_that_accepts_connections_is_healthy(self):
        """A server that accepts connections is healthy, over IPv4 and IPv6."""
        self.assertIsNone(await self.probe(self.serve(None), type="tcp"))
        if has_ipv6():
            self.assertIsNone(await self.probe(self.serve(None, "::1"), "::1", type="tcp"))

    async def test_refused_connection_fails_the_probe(self):
        self.assertIn("refused", await self.probe(self.closed_port(), type="tcp"))

    async def test_check_can_use_another_port_than_the_server(self):
        port = self.serve(None)
        self.assertIsNone(await self.probe(self.closed_port(), type="tcp", port=port))


class HttpProbeTests(ProbeCase):
    async def test_probe_sends_a_get_with_the_configured_path_and_host(self):
        """The probe sends a plain HTTP/1.1 GET with the configured path and host."""
        port = self.serve(b"HTTP/1.1 204 No Content\r\n\r\n")
        self.assertIsNone(await self.probe(port, type="http", path="/up", host="example.com"))
        (request,) = self.requests
        self.assertTrue(request.startswith(b"GET /up HTTP/1.1\r\nHost: example.com\r\n"))

    async def test_unexpected_status_fails_the_probe(self):
        port = self.serve(b"HTTP/1.0 503 Busy\r\n\r\n")
        found = await self.probe(port, type="http")
        self.assertEqual(found, "status 503, expected 200 to 399")
        self.assertIsNone(await self.probe(port, type="http", status=[503, 503]))

    async def test_answer_that_is_not_http_fails_the_probe(self):
        for answer in (b"SSH-2.0\r\n", b"x" * 9999):
            found = await self.probe(self.serve(answer), type="http")
            self.assertEqual(found, "the response is not HTTP")
        found = await self.probe(self.serve(b""), type="http")
        self.assertEqual(found, "it closed the connection without a response")

    async def test_silent_server_fails_the_probe_at_the_timeout(self):
        """A server that accepts but never responds fails the probe at the timeout."""
        listener = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(listener.close)
        found = await self.probe(listener.getsockname()[1], type="http", timeout=0.2)
        self.assertEqual(found, "no response within 0.2 s")


class HttpsProbeTests(ProbeCase):
    async def test_any_certificate_is_accepted_but_tls_is_required(self):
        """The probe accepts any certificate, but fails on a server that does not speak TLS."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        now = datetime.now(timezone.utc)
        context.load_cert_chain(*write_pair(Path(self.mktemp()), ["internal.example"], now))
        port = self.serve(b"HTTP/1.1 200 OK\r\n\r\n", tls=context)
        self.assertIsNone(await self.probe(port, type="https", host="example.com"))
        self.assertIn(b"Host: example.com\r\n", self.requests[0])
        plain = self.serve(b"HTTP/1.1 200 OK\r\n\r\n")
        self.assertIsNotNone(await self.probe(plain, type="https"))


class ExpectingProbeTests(ProbeCase):
    async def test_tcp_probe_requires_the_expected_answer(self):
        """A TCP probe sends ``send`` and requires ``expect`` in the answer."""
        port = self.serve(b"+PONG\r\n")
        self.assertIsNone(await self.probe(port, type="tcp", send=r"PING\r\n", expect="PONG"))
        self.assertEqual(self.requests, [b"PING\r\n"])
        found = await self.probe(port, type="tcp", send="PING", expect="OK")
        self.assertEqual(found, "it closed the connection without a response")

    def datagrams(self, answer):
        """Start a UDP server that replies with ``answer``, or stays silent if it is empty."""
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.bind(("127.0.0.1", 0))

        def run():
            while True:
                data, client = sock.recvfrom(100)
                if data == b"end":
                    sock.close()
                    return
                if answer:
                    sock.sendto(answer, client)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        address = sock.getsockname()

        def end():
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
                other.sendto(b"end", address)
            thread.join()

        self.addCleanup(end)
        return address[1]

    async def test_udp_probe_needs_a_matching_answer(self):
        """A UDP probe needs a matching answer; with nothing to send, only a refusal fails it."""
        port = self.datagrams(b"\x01\x02")
        self.assertIsNone(await self.probe(port, type="udp", send="x", expect=r"\x02"))
        found = await self.probe(port, type="udp", send="x", expect="no")
        self.assertEqual(found, "the response does not contain no")
        silent = self.datagrams(b"")
        self.assertIsNone(await self.probe(silent, type="udp"))
        found = await self.probe(silent, type="udp", send="x", timeout=0.2)
        self.assertEqual(found, "no response within 0.2 s")
        for asked in ({}, {"send": "x"}):
            found = await self.probe(self.closed_port(), type="udp", **asked)
            self.assertEqual(found, "the connection was refused")


class SilenceTests(ProbeCase):
    async def test_probes_log_nothing(self):
        """Probes log nothing, since they run every few seconds."""
        logged = []
        globalLogPublisher.addObserver(logged.append)
        self.addCleanup(globalLogPublisher.removeObserver, logged.append)
        for kind in ("tcp", "http", "udp"):
            await self.probe(self.serve(b"HTTP/1.1 200 OK\r\n\r\n"), type=kind)
            await self.probe(self.closed_port(), type=kind)
        self.assertEqual(logged, [])


class ScriptProbeTests(ProbeCase):
    async def run_script(self, code, **check):
        script = [sys.executable, "-c", code]
        return await self.probe(8080, type="script", script=script, **check)

    async def test_nonzero_exit_status_fails_the_probe(self):
        self.assertIsNone(await self.run_script("raise SystemExit(0)"))
        self.assertIn("exited with status 3", await self.run_script("raise SystemExit(3)"))

    async def test_script_gets_the_port_in_its_environment(self):
        code = "import os; raise SystemExit(os.environ['OOD_SERVER_PORT'] != '8080')"
        self.assertIsNone(await self.run_script(code))

    async def test_hanging_script_is_killed_and_fails_the_probe(self):
        code = "import select; select.select([], [], [], 60)"
        found = await self.run_script(code, timeout=0.5)
        self.assertIn("took longer than 0.5 seconds", found)

    async def test_missing_script_is_named(self):
        found = await self.probe(8080, type="script", script=["/nonexistent/command"])
        self.assertIn("/nonexistent/command", found)
