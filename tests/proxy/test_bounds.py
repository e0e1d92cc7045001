from __future__ import annotations

import socket
from unittest.mock import Mock

from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend, BackendConnection, OnRefused
from ood.model.document import App, Document
from ood.net.stream import READ_BYTES_MAX, WRITE_HIGH_BYTES
from ood.proxy import limits
from ood.proxy.http1.client import PIPELINE_BYTES_MAX, ClientConnection
from ood.proxy.listener import Listener
from ood.testing.workerpool import FakeBackend
from tests.proxy.support import ProxyTestCase, Server, Wire
from tests.support.ports import free_port
from tests.support.proxy import ProxyAlone

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"


class ClientBoundTests(ProxyTestCase):
    def served(self) -> ClientConnection:
        """Return the only live client connection."""
        found = [one for one in self.proxy.context.live if isinstance(one, ClientConnection)]
        return found[0]

    async def flood(self, client: Wire, request: bytes) -> None:
        """Send requests without reading responses until the connection stalls."""
        transport = client.transport
        assert transport is not None
        transport.pauseProducing()  # type: ignore[attr-defined]
        transport.write(request * (20_000_000 // len(request)))
        await self.settle()

    async def test_pipelined_requests_beyond_the_limit_stay_in_the_kernel(self) -> None:
        client = await self.client()
        await self.flood(client, GET)
        await self.backend.next()
        self.advance(2)  # from now on the client is watched
        await self.eventually(lambda: len(self.served().input) > PIPELINE_BYTES_MAX)
        await self.settle()
        held = len(self.served().input)
        self.assertLess(held, PIPELINE_BYTES_MAX + 2 * READ_BYTES_MAX)

    async def test_answers_that_nobody_reads(self) -> None:
        """The proxy stops generating responses for a client that doesn't read them."""
        self.converge("site", "other")
        client = await self.client()
        await self.flood(client, GET.replace(b"site.", b"nobody."))
        backlog = self.served().backlog
        self.assertGreater(backlog, 0)
        self.assertLess(backlog, WRITE_HIGH_BYTES + 1000)


class UpstreamBoundTests(ProxyTestCase):
    async def test_interim_answers_without_end(self) -> None:
        """An app that sends endless 1xx responses to a client that doesn't read is cut off."""
        client = await self.client()
        client.transport.pauseProducing()  # type: ignore[union-attr]
        client.send(GET)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" * 500_000)
        await wire.end()

    async def test_the_most_connections(self) -> None:
        """At an app's connection limit, the proxy responds with 503 instead of connecting."""
        self.patch(limits, "UPSTREAMS_PER_APP_MAX", 2)
        wires = []
        for _ in range(2):
            (await self.client()).send(GET)
            wires.append(await self.backend.next())
        client = await self.client()
        client.send(GET)
        answer = await client.response()
        self.assertIn(b"503 Service Unavailable", answer)
        self.assertEqual(2, self.pool.connects)

    async def test_a_new_worker_gets_its_share(self) -> None:
        """A worker that joins under steady load gets requests despite idle connections."""
        client = await self.client()
        wire, _ = await self.exchange(client, GET, OK)
        await client.until(b"ok")
        new = Server()
        self.app.backends.append(FakeBackend(Backend("site", 1), self.listen(new)))
        self.advance(2)
        client.send(GET)
        other = await new.next()
        await other.until(b"\r\n\r\n")
        other.send(OK)
        await client.until(b"ok")
        self.assertEqual(b"", wire.data)


class ManyUpstreamsTests(SynchronousTestCase):
    def opened(self, wanted: int, open_files: int) -> int:
        """Return how many of the wanted connections to one app can be open at once."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            apps, connection = Mock(), BackendConnection(ours, Backend("chat", 0), pipe=True)
            apps.backends("chat").connect = lambda _: connection
            proxy = ProxyAlone(MemoryReactor(), Clock(), apps, open_files=open_files)
            proxy.context.upstreams.reactor = MemoryReactor()  # type: ignore[assignment]
            return sum(proxy.context.upstreams.take("chat") is not None for _ in range(wanted))

    def test_thousands_of_visitors(self) -> None:
        """Each visitor of a chat holds a connection to the app."""
        self.assertEqual(5000, self.opened(5000, open_files=65_536))

    def test_one_app_cannot_take_all_descriptors(self) -> None:
        self.assertEqual(512, self.opened(1000, open_files=1024))


class RetiringTests(ProxyTestCase):
    async def test_retiring_proxy_leaves_new_ports_to_other_edges(self) -> None:
        await self.proxy.retire()
        self.converge("site", "new")
        readers = self.proxy.context.reactor.getReaders()
        self.assertEqual([], [reader for reader in readers if isinstance(reader, Listener)])


class PoolTroubleTests(ProxyTestCase):
    async def test_a_pool_that_fails(self) -> None:
        """An exception in the pool closes only that connection; the listener keeps working."""

        def broken(sock: socket.socket, refused: OnRefused) -> bool:
            raise RuntimeError("on purpose")

        self.app.sockets = broken
        client = await self.client()
        client.send(GET)
        await client.end()
        self.assertEqual(1, len(self.flushLoggedErrors(RuntimeError)))
        self.app.sockets = None
        again = await self.client()
        await self.exchange(again, GET, OK)
        await again.until(b"ok")

    async def test_a_request_that_fails(self) -> None:
        """An exception while starting a request closes its connection and leaks no count."""

        def broken(app: str, worker: Backend | None = None) -> BackendConnection | None:
            raise RuntimeError("on purpose")

        for request in (GET, GET.replace(b"GET", b"POST")):
            bug = self.patch(self.pool, "connect", broken)
            client = await self.client()
            client.send(request)
            await client.end()
            self.assertEqual(1, len(self.flushLoggedErrors(RuntimeError)))
            bug.restore()
            self.assertEqual(0, self.proxy.context.counters.in_flight)
        again = await self.client()
        await self.exchange(again, GET, OK)
        await again.until(b"ok")
        self.patch(self.pool, "connect", broken)
        self.advance(limits.PROBE_SECONDS)
        again.send(GET)
        await again.end()
        self.assertEqual(1, len(self.flushLoggedErrors(RuntimeError)))
        self.assertEqual(0, self.proxy.context.counters.in_flight)

    async def test_a_worker_that_never_takes(self) -> None:
        """The client gets 503 if the pool lists a worker but never returns a connection."""

        def nothing(app: str, worker: Backend | None = None) -> BackendConnection | None:
            return None

        self.patch(self.pool, "connect", nothing)
        client = await self.client()
        client.send(GET)
        self.assertIn(b"503 Service Unavailable", await client.response())


class ManyTests(ProxyTestCase):
    async def test_deadlines_at_the_same_moment(self) -> None:
        """A connection that another closed during a deadline sweep is not called afterwards."""
        app = App(cwd="/", port=free_port(), response_timeout=60_000)
        self.proxy.converge(Document(apps={"site": app}))
        clients = [await self.client() for _ in range(5)]
        for client in clients:
            client.send(GET)
            wire = await self.backend.next()
            await wire.until(b"\r\n\r\n")
        self.advance(61)
        for client in clients:
            self.assertIn(b"504 Gateway Timeout", await client.until(b"\r\n"))
        self.assertEqual([], self.flushLoggedErrors())
