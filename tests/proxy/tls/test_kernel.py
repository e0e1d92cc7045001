"""Kernel TLS. On a kernel without it, these tests run in user-mode Linux."""

from __future__ import annotations

import errno
import socket

from OpenSSL import SSL

from ood.proxy.tls import kernel
from tests.proxy.support import LOOPBACK
from tests.proxy.test_dispatch import Workers
from tests.proxy.tls.support import SECONDS, BioClient, HttpsTestCase, request

ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
SUITES = (
    ("TLSv1.3", "TLS_AES_128_GCM_SHA256"),
    ("TLSv1.3", "TLS_AES_256_GCM_SHA384"),
    ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256"),
    ("TLSv1.2", "AES128-GCM-SHA256"),
    ("TLSv1.2", "AES256-GCM-SHA384"),
    ("TLSv1.2", "CHACHA20-POLY1305"),
)


def settings(version: str, suite: str, *alpn: bytes) -> SSL.Context:
    """Return a client context that allows only one cipher suite."""
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    if version == "TLSv1.2":
        context.set_max_proto_version(SSL.TLS1_2_VERSION)
        context.set_cipher_list(f"ECDHE-ECDSA-{suite}:ECDHE-RSA-{suite}".encode())
    else:
        context.set_tls13_ciphersuites(suite.encode())
    if alpn:
        context.set_alpn_protos(list(alpn))
    return context


class Client:
    """A blocking OpenSSL client."""

    def __init__(
        self, port: int, context: SSL.Context, host: str, session: SSL.Session | None = None
    ) -> None:
        self.raw = socket.create_connection((LOOPBACK, port), SECONDS)
        self.raw.settimeout(None)
        self.tls = SSL.Connection(context, self.raw)
        if session is not None:
            self.tls.set_session(session)
        self.tls.set_tlsext_host_name(host.encode())
        self.tls.set_connect_state()
        self.tls.do_handshake()

    def take(self, size: int) -> bytes:
        """Read exactly ``size`` bytes."""
        data = b""
        while len(data) < size:
            data += self.tls.recv(size - len(data))
        return data

    def ended(self) -> str:
        """Read to the end and return how the connection ended."""
        try:
            while True:
                self.tls.recv(1000)
        except SSL.ZeroReturnError:
            return "close_notify"
        except SSL.SysCallError as error:
            return str(error)

    def close(self) -> None:
        self.raw.close()


class Holding(BioClient):
    """A client that holds back everything after its ClientHello."""

    held: bytes | None = b""
    begun = False

    def flush(self) -> None:
        data = self._outgoing.read()
        if self.begun and self.held is not None:
            self.held += data
        elif data:
            self.begun = True
            self.raw.sendall(data)


class KernelTests(HttpsTestCase):
    timeout = 120  # user-mode Linux is slow

    def setUp(self) -> None:
        super().setUp()
        support = kernel.probe_ktls()
        if not support:
            self.skipTest(kernel.describe_support(support))
        self.workers = Workers()
        self.app.sockets = self.workers
        self.addCleanup(lambda: [sock.close() for sock, _ in self.workers.taken])

    async def opened(
        self,
        context: SSL.Context,
        host: str = "site.localhost",
        session: SSL.Session | None = None,
    ) -> Client:
        made = await self.blocking(lambda: Client(self.tls_port, context, host, session))
        self.addCleanup(made.close)
        return made

    async def handed(self) -> socket.socket:
        """Return the socket that a worker got."""
        await self.eventually(lambda: bool(self.workers.taken))
        return self.workers.taken.pop()[0]

    async def test_worker_reads_and_writes_plaintext_with_every_cipher(self) -> None:
        """With every cipher suite, a worker reads and writes plaintext spanning several records."""
        body = bytes(range(256)) * 200
        asked = request("/k", keep=True)  # both hosts are served by the one app
        for version, suite in SUITES:
            for host in ("site.localhost", "other.org"):
                client = await self.opened(settings(version, suite, b"http/1.1"), host)
                await self.blocking(lambda c=client: c.tls.sendall(asked + body))
                sock = await self.handed()
                self.assertEqual(asked, await self.blocking(lambda s=sock: read(s, len(asked))))
                self.assertEqual(body, await self.blocking(lambda s=sock: read(s, len(body))))
                await self.blocking(lambda s=sock: s.sendall(ANSWER + body))
                got = await self.blocking(lambda c=client: c.take(len(ANSWER + body)))
                self.assertEqual(ANSWER + body, got, (version, suite, host))
                sock.close()
                client.close()
        self.assertEqual(12, self.proxy.context.tls_counters.ktls)

    async def test_resumed_sessions_work_in_the_kernel(self) -> None:
        """Kernel TLS works for resumed sessions, whose different tickets must be counted too."""
        for suite in (SUITES[0], SUITES[3]):
            context = settings(*suite)
            first = await self.opened(context)
            await self.answer_one(first)
            session = first.tls.get_session()
            self.assertIsNotNone(session)
            await self.answer_one(await self.opened(context, session=session))
        self.assertEqual(4, self.proxy.context.tls_counters.ktls)

    async def answer_one(self, client: Client) -> None:
        await self.blocking(lambda: client.tls.sendall(request("/", keep=True)))
        sock = await self.handed()
        await self.blocking(lambda: sock.sendall(ANSWER))
        self.assertEqual(ANSWER, await self.blocking(lambda: client.take(len(ANSWER))))
        sock.close()

    async def test_the_end_reads_as_an_error(self) -> None:
        """close_notify reads as EIO on the worker's socket; the guard hides that from the app."""
        client = await self.opened(settings(*SUITES[0]))
        await self.blocking(lambda: client.tls.sendall(request("/", keep=True)))
        sock = await self.handed()
        await self.blocking(lambda: read(sock, 10))
        await self.blocking(client.tls.shutdown)

        def read_on() -> int:
            try:
                while sock.recv(1000):
                    pass
            except OSError as error:
                return error.errno
            return 0

        self.assertEqual(errno.EIO, await self.blocking(read_on))
        sock.close()

    async def test_what_closes_is_proxied(self) -> None:
        """A request with ``Connection: close`` is proxied, and ends with close_notify."""
        client = await self.opened(settings(*SUITES[0], b"http/1.1"))
        await self.blocking(lambda: client.tls.sendall(request("/p")))
        self.assertEqual("close_notify", await self.blocking(client.ended))
        self.assertRegex(self.backend.heads[0], rb"X-Ood-Peer: 127\.0\.0\.1 \d+ \d+ https")

    async def test_a_head_in_pieces(self) -> None:
        """An incomplete head is not left in the kernel, where it would stay readable forever."""
        client = await self.opened(settings(*SUITES[0], b"http/1.1"))
        data = request("/pieces", keep=True)
        await self.blocking(lambda: client.tls.sendall(data[:20]))
        await self.settle()
        await self.blocking(lambda: client.tls.sendall(data[20:]))
        self.assertIn(b"200 OK", await self.blocking(lambda: client.take(20)))

    async def test_other_protocols_stay(self) -> None:
        """HTTP/2 connections, which only ood can handle, don't use kernel TLS."""
        client = await self.opened(settings(*SUITES[0], b"h2", b"http/1.1"))
        self.assertEqual(b"h2", client.tls.get_alpn_proto_negotiated())
        self.assertEqual(0, self.proxy.context.tls_counters.ktls)
        preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0" + bytes(4)
        await self.blocking(lambda: client.tls.sendall(preface))
        self.assertEqual(b"\4", (await self.blocking(lambda: client.take(9)))[3:4])

    async def test_unknown_ciphers_stay(self) -> None:
        """A connection with a cipher that the kernel lacks continues in OpenSSL."""
        client = await self.opened(settings(*SUITES[0], b"http/1.1"))
        self.proxy._tls._kernel = kernel.KtlsSupport(frozenset({52}))
        for version, suite in SUITES[:2]:
            client = await self.opened(settings(version, suite))
            await self.blocking(lambda c=client: c.tls.sendall(request("/c")))
            self.assertEqual("close_notify", await self.blocking(client.ended))
        self.assertEqual(2, self.proxy.context.tls_counters.ktls)

    async def test_ended_too_early(self) -> None:
        """The kernel rejects a half-closed connection, so it continues in OpenSSL."""

        def run() -> bytes:
            with Holding(self.tls_port) as client:
                client.tls.write(request("/early", keep=True))
                client.flush()
                client.raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
                client.raw.sendall(client.held)
                client.raw.shutdown(socket.SHUT_WR)  # goes in the same packet
                client.held = None
                return client.read_all()

        self.assertIn(b"/early ", await self.blocking(run))
        self.assertEqual(0, self.proxy.context.tls_counters.ktls)

    async def test_returned_connection_is_handed_off_again(self) -> None:
        client = await self.opened(settings(*SUITES[0], b"http/1.1"))
        await self.blocking(lambda: client.tls.sendall(request("/", keep=True)))
        sock = await self.handed()
        await self.blocking(lambda: read(sock, len(request("/", keep=True))))
        self.proxy.adopt(socket.socket(fileno=sock.detach()))
        await self.answer_one(client)


def read(sock: socket.socket, size: int) -> bytes:
    """Read exactly ``size`` bytes, switching the socket to blocking mode."""
    sock.setblocking(True)
    data = b""
    while len(data) < size:
        piece = sock.recv(size - len(data))
        if not piece:
            raise AssertionError(f"ended after {len(data)} bytes")
        data += piece
    return data
