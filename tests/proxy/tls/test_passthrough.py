from __future__ import annotations

import contextlib
import shutil
import socket
import ssl
import tempfile
from contextlib import closing
from pathlib import Path

import msgspec
from twisted.internet import reactor
from twisted.internet.protocol import Factory
from twisted.internet.ssl import DefaultOpenSSLContextFactory

from ood.interfaces import Certificate
from ood.model.document import App, Document
from ood.model.http.rules import Maintenance
from ood.testing.certificates import make_certificate
from tests.proxy.support import LOOPBACK, Server
from tests.proxy.test_dispatch import Workers
from tests.proxy.tls.support import HttpsTestCase, read_all, request, trusting

OWN = make_certificate("own.org")


def tls_server(test: HttpsTestCase, certificate: Certificate, factory: Factory) -> tuple[str, int]:
    """Start a server that terminates TLS itself and return its address."""
    directory = Path(tempfile.mkdtemp())
    test.addCleanup(shutil.rmtree, directory)
    key, chain = directory / "key", directory / "chain"
    key.write_bytes(certificate.key_pem)
    chain.write_bytes(certificate.chain_pem)
    settings = DefaultOpenSSLContextFactory(str(key), str(chain))
    port = reactor.listenSSL(0, factory, settings, interface=LOOPBACK)  # type: ignore[attr-defined]
    test.addCleanup(port.stopListening)
    return LOOPBACK, port.getHost().port


class PassageTests(HttpsTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.own = self.pool.add("own.org", tls_server(self, OWN, self.make_backend()))
        app = App(cwd="/", port=self.ports["site"], default=True)
        passing = App(cwd="/", port=self.ports["site"] + 1, tls="passthrough")
        self.document = Document(apps={"site": app, "own.org": passing})
        self.proxy.converge(self.document)

    async def own_answer(self, path: str = "/own", body: bytes = b"") -> bytes:
        return await self.ask(
            request(path, body, host="own.org"), trusting(trusted=[OWN]), "own.org"
        )

    async def test_client_sees_the_certificate_of_the_app(self) -> None:
        """The client sees the app's own certificate, and bodies arrive intact both ways."""
        body = bytes(range(256)) * 4096
        answer = await self.own_answer("/own", body)
        self.assertEqual(body, answer.partition(b"\r\n\r\n/own ")[2])
        answer = await self.own_answer("/big/3000000")
        self.assertEqual(3_000_000, answer.count(b"x"))
        self.assertEqual(2, self.proxy.context.tls_counters.passed_through)
        self.assertEqual({}, dict(self.proxy.context.tls_counters.handshakes))

    async def test_maintenance_admits_only_its_exceptions(self) -> None:
        for allowed in ((), ("127.0.0.0/8",)):
            closed = msgspec.structs.replace(
                self.document.apps["own.org"], maintenance=Maintenance(), maintenance_allow=allowed
            )
            self.proxy.converge(self.document.with_app("own.org", closed))
            with contextlib.suppress(ssl.SSLError):
                await self.own_answer()
            self.assertEqual(len(allowed), self.proxy.context.tls_counters.passed_through)

    async def test_worker_gets_the_connection_with_the_hello_unread(self) -> None:
        """A worker that accepts hand-offs gets the connection with the ClientHello unread."""
        workers = Workers()
        self.own.sockets = workers
        client = await self.client(self.tls_port)
        hello = client_hello("own.org")
        client.send(hello)
        await self.eventually(lambda: bool(workers.taken))
        sock, _ = workers.taken[0]
        self.assertEqual(hello, sock.recv(65536))
        sock.close()

    async def test_upload_after_the_app_half_closes(self) -> None:
        """A client that was paused for a slow app is resumed, though the app sends no more."""
        app = Server()
        self.pool.add("own.org", self.listen(app))
        hello = client_hello("own.org")
        client = socket.create_connection((LOOPBACK, self.tls_port))
        self.addCleanup(client.close)
        client.sendall(hello)
        client.setblocking(False)
        wire = await app.next()
        await wire.take(len(hello))
        wire.transport.loseWriteConnection()
        wire.transport.pauseProducing()
        sent, before = 0, -1
        while sent > before:  # until the proxy stops reading
            await self.settle()
            before = sent
            with contextlib.suppress(BlockingIOError):
                sent += client.send(bytes(1 << 20))
        wire.transport.resumeProducing()
        await wire.take(sent)

    async def test_connection_is_closed_without_a_worker(self) -> None:
        """The connection is closed if no worker is or will become available."""
        self.own.backends[0].worker.accepting = False
        with self.assertRaises((ssl.SSLError, OSError)):
            await self.own_answer()

    async def test_looping_connection_is_closed_after_one_round(self) -> None:
        self.pool.add("own.org", (LOOPBACK, self.tls_port))
        with self.assertRaises((ssl.SSLError, OSError)):
            await self.own_answer()
        self.assertEqual(2, self.proxy.context.tls_counters.passed_through)

    async def test_not_on_anothers_connection(self) -> None:
        """A request for a passthrough app on a connection that ood decrypted gets 421."""
        answer = await self.ask(request("/", host="own.org"))
        self.assertIn(b"421 Misdirected Request", answer)

    async def test_plain_http_is_sent_there(self) -> None:
        client = await self.client()
        client.send(request("/x", host="own.org"))
        self.assertIn(b"308 Permanent", await client.end())

    async def test_others_are_not_touched(self) -> None:
        self.assertIn(b"/a ", await self.ask(request("/a")))

    async def test_shutdown_closes_connections_at_once(self) -> None:
        """Shutdown closes passthrough connections at once, as ood can't see their requests."""

        def open_one() -> ssl.SSLSocket:
            return self.connect(trusting(trusted=[OWN]), "own.org")

        stood = await self.blocking(open_one)
        stopped = self.proxy.stopService()
        # the connection has ended, whether or not the TLS library calls that an error
        with closing(stood), contextlib.suppress(ssl.SSLError, ConnectionError):
            self.assertEqual(b"", await self.blocking(lambda: read_all(stood)))
        self.clock.advance(0)
        await stopped


def client_hello(host: str) -> bytes:
    outgoing = ssl.MemoryBIO()
    tls = trusting().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=host)
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()
