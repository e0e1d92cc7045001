from __future__ import annotations

import contextlib
import socket

from twisted.internet.defer import Deferred

from ood.interfaces import OnRefused
from ood.model.document import App, Document
from ood.proxy import limits
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire
from tests.support.descriptors import all_closed
from tests.support.ports import free_port

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"


class Workers:
    """Accepts client sockets in place of a pool's workers."""

    def __init__(self) -> None:
        self.taken: list[tuple[socket.socket, OnRefused]] = []
        self.willing = True
        self.came: Deferred[None] = Deferred()

    def __call__(self, sock: socket.socket, refused: OnRefused) -> bool:
        if self.willing:
            self.taken.append((sock, refused))
            came, self.came = self.came, Deferred()
            came.callback(None)
        return self.willing


def with_fields(*fields: bytes) -> bytes:
    return GET[:-2] + b"".join(field + b"\r\n" for field in fields) + b"\r\n"


class HandOffTestCase(ProxyTestCase):
    """A proxy whose app's workers accept hand-offs."""

    def setUp(self) -> None:
        super().setUp()
        self.workers = Workers()
        self.app.sockets = self.workers
        self.addCleanup(lambda: [sock.close() for sock, _ in self.workers.taken])

    async def taken(self) -> socket.socket:
        """Return the next socket that a worker gets."""
        while not self.workers.taken:
            self.workers.came = Deferred()
            await self.workers.came
        return self.workers.taken[-1][0]


class HandOffTests(HandOffTestCase):
    async def test_worker_gets_the_socket_with_its_request_unread(self) -> None:
        """A worker gets the socket with its request unread, and the proxy forgets it."""
        client = await self.client()
        client.send(GET)
        sock = await self.taken()
        self.assertEqual(GET, sock.recv(1000, socket.MSG_DONTWAIT))
        self.assertEqual(1, sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT))
        await self.eventually(lambda: self.proxy.context.counters.handed_off == 1)
        self.assertEqual(0, len(self.proxy.context.live))

    async def test_in_single_bytes(self) -> None:
        """A head that arrives byte by byte is still unread when it is handed off."""
        client = await self.client()
        for byte in GET:
            client.send(bytes([byte]))
            await self.settle()
        sock = await self.taken()
        self.assertEqual(GET, sock.recv(1000, socket.MSG_DONTWAIT))
        self.assertEqual(1, sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT))

    async def test_websocket_is_handed_off(self) -> None:
        client = await self.client()
        client.send(
            GET.replace(b"\r\n\r\n", b"\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
        )
        await self.taken()

    async def proxied(self, request: bytes, port: int | None = None) -> None:
        client = await self.client(port)
        await self.exchange(client, request, OK)
        self.assertIn(b"200 OK", await client.until(b"ok"))
        self.assertEqual([], self.workers.taken)

    async def test_what_closes_is_proxied(self) -> None:
        await self.proxied(GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))

    async def test_an_old_version_is_proxied(self) -> None:
        await self.proxied(GET.replace(b"1.1", b"1.0"))

    async def test_our_own_headers_are_proxied(self) -> None:
        """A client can't reach a worker with X-Ood-Peer."""
        client = await self.client()
        request = GET.replace(b"\r\n\r\n", b"\r\nX-Ood-Peer: 1.1.1.1 1\r\n\r\n")
        _, head = await self.exchange(client, request, OK)
        self.assertEqual([], self.workers.taken)
        self.assertNotIn(b"1.1.1.1", head)

    async def test_what_is_odd_is_refused(self) -> None:
        """A request with two Host headers never reaches a worker."""
        client = await self.client()
        client.send(GET.replace(b"\r\n\r\n", b"\r\nHost: other\r\n\r\n"))
        self.assertIn(b"400 Bad Request", await client.end())
        self.assertEqual([], self.workers.taken)

    async def test_an_own_port(self) -> None:
        """On an app's own port, the Host header is ignored."""
        self.converge("site", "other")
        client = await self.client(self.ports["site"])
        client.send(GET.replace(b"site.localhost", b"whatever"))
        await self.taken()

    async def test_tls_on_an_own_port(self) -> None:
        """A TLS connection is handed off on the app's own port, but closed on the HTTP port."""
        client = await self.client(self.ports["site"])
        client.send(b"\x16\x03\x01")
        await self.taken()
        stranger = await self.client()
        stranger.send(b"\x16\x03\x01")
        self.assertEqual(b"", await stranger.end())

    async def test_refused_socket_is_offered_again(self) -> None:
        client = await self.client()
        client.send(GET)
        sock = await self.taken()
        _, refused = self.workers.taken.pop()
        refused("site", sock)
        self.assertIs(sock, await self.taken())

    async def test_client_gets_503_after_too_many_refusals(self) -> None:
        """After a limited number of refusals, the client gets a 503 with the reason."""
        self.workers.willing = False
        client = await self.client()
        client.send(GET)
        answer = await client.end()
        self.assertIn(b"503 Service Unavailable", answer)
        self.assertIn(b"site is not accepting connections", answer)

    async def test_waiting_for_a_worker(self) -> None:
        """Connections wait while an app starts and are then handed off."""
        self.workers.willing = False
        self.app.why_none = None
        worker = self.app.backends[0].worker
        worker.accepting = False
        client = await self.client()
        client.send(GET)
        await self.eventually(lambda: bool(self.app.waiting))
        self.workers.willing = worker.accepting = True
        self.pool.wake("site")
        await self.taken()

    async def test_returned_connection_is_routed_afresh(self) -> None:
        """A connection that a worker returns has its next request routed afresh."""
        self.converge("site", "other")
        client = await self.client()
        client.send(GET)
        sock = await self.taken()
        sock.recv(1000)
        self.workers.taken.clear()
        self.proxy.adopt(sock)
        await self.settle()
        self.assertEqual([], self.workers.taken)
        client.send(GET.replace(b"site.localhost", b"nobody.org"))
        self.assertIn(b"404 Not Found", await client.until(b"\r\n"))

    async def test_adopted_and_handed_off_again(self) -> None:
        client = await self.client()
        client.send(GET)
        sock = await self.taken()
        sock.recv(1000)
        self.workers.taken.clear()
        self.proxy.adopt(sock)
        client.send(GET)
        again = await self.taken()
        self.assertEqual(GET, again.recv(1000, socket.MSG_DONTWAIT))

    async def test_adopted_for_long(self) -> None:
        """An adopted connection is closed after 75 s of idleness."""
        client = await self.client()
        client.send(GET)
        sock = await self.taken()
        sock.recv(1000)
        self.workers.taken.clear()
        self.proxy.adopt(sock)
        self.advance(74)
        await self.settle()
        self.assertFalse(client.over)
        self.advance(2)
        await client.end()


class HandedBackTests(HandOffTestCase):
    """Misrouted requests that workers return, on streams that the site's code can write to."""

    address = LOOPBACK

    def stream(self, app: str) -> socket.socket:
        """Open a stream for misrouted requests and return the worker's end."""
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        theirs.setblocking(False)
        self.proxy.misrouted_requests(app, ours)
        return theirs

    async def asked(self, stream: socket.socket, request: bytes) -> tuple[bytes, bytes]:
        """Send a request; return the head that the app gets and the response on the stream."""
        stream.send(request)
        wire = await self.backend.next()
        head = await wire.until(b"\r\n\r\n")
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        wire.close()
        return head, await self.received(stream)

    async def received(self, stream: socket.socket) -> bytes:
        while True:
            await self.settle()
            with contextlib.suppress(BlockingIOError):
                return stream.recv(10_000)

    async def held(self) -> tuple[Wire, socket.socket]:
        """Return a client and the worker's end of its connection."""
        client = await self.client()
        client.send(GET)
        return client, await self.taken()

    async def test_the_socket_tells_who_asks(self) -> None:
        """The client address comes from the socket, not headers, even after a refused upgrade."""
        client, held = await self.held()
        assert client.transport is not None
        port = client.transport.getHost().port  # type: ignore[attr-defined]
        stream = self.stream("other")
        socket.send_fds(stream, [b"\0"], [held.fileno()])
        forged = with_fields(b"X-Ood-Peer: 10.9.9.9 1 80", b"X-Forwarded-For: 10.9.9.9")
        for request in (forged, with_fields(b"Connection: Upgrade", b"Upgrade: h2c"), forged):
            head, answer = await self.asked(stream, request)
            self.assertIn(b"\r\nX-Ood-Peer: 127.0.0.1 %d %d\r\n" % (port, self.port), head)
            self.assertNotIn(b"10.9.9.9", head)
            self.assertEqual(OK, answer)

    async def test_descriptor_that_is_no_client_socket_is_closed_unread(self) -> None:
        """The stream is closed unread if the attached descriptor is not a client's socket."""
        stream = self.stream("other")
        socket.send_fds(stream, [b"\0"], [stream.fileno()])
        stream.send(GET)
        await self.eventually(lambda: not len(self.proxy.context.live))
        all_closed()
        self.assertRaises(ConnectionResetError, stream.recv, 1)

    async def test_another_site_does_not_speak_for_its_visitors(self) -> None:
        """A site with address rules responds with 421 to a request relayed by another site."""
        document = Document(apps={"site": App(cwd="/", port=free_port(), deny=("192.0.2.0/24",))})
        _, held = await self.held()
        self.proxy.converge(document)
        stream = self.stream("site")
        socket.send_fds(stream, [b"\0"], [held.fileno()])
        _, answer = await self.asked(stream, GET)
        self.assertEqual(OK, answer)
        stream = self.stream("other")
        socket.send_fds(stream, [b"\0"], [held.fileno()])
        stream.send(GET)
        self.assertIn(b"HTTP/1.1 421 ", await self.received(stream))

    async def test_an_app_s_own_port(self) -> None:
        """A request that arrived on an app's own port goes to that app, whatever its Host."""
        client = await self.client(self.ports["site"])
        client.send(GET)
        held = await self.taken()
        self.converge("default", **self.ports)
        stream = self.stream("site")
        socket.send_fds(stream, [b"\0"], [held.fileno()])
        _, answer = await self.asked(stream, GET.replace(b"site.localhost", b"nobody.org"))
        self.assertEqual(OK, answer)

    async def test_stream_without_a_client_socket_is_closed_unanswered(self) -> None:
        stream = self.stream("site")
        stream.send(with_fields(b"X-Ood-Peer: 192.0.2.1 99 80"))
        await self.eventually(lambda: not len(self.proxy.context.live))
        all_closed()
        self.assertRaises(ConnectionResetError, stream.recv, 1)

    async def test_not_too_many(self) -> None:
        """Streams are limited per app, so one app can't use up the others' descriptors."""
        self.patch(limits, "MISROUTED_PER_APP_MAX", 2)
        kept = []
        for app in ("other", "other", "other", "site"):
            ours, theirs = socket.socketpair()
            self.addCleanup(theirs.close)
            theirs.setblocking(False)
            self.proxy.misrouted_requests(app, ours)
            kept.append(theirs)
        all_closed()
        self.assertEqual(b"", kept[2].recv(1))
        for theirs in (kept[1], kept[3]):
            self.assertRaises(BlockingIOError, theirs.recv, 1)
        kept[0].close()
        await self.settle()
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        theirs.setblocking(False)
        self.proxy.misrouted_requests("other", ours)
        self.assertRaises(BlockingIOError, theirs.recv, 1)


class RouteTests(ProxyTestCase):
    async def test_unknown_host_gets_404_and_stopped_app_503(self) -> None:
        """An unknown Host gets 404, and a stopped app 503.

        Only direct local clients see the reason; for other clients it is only logged.
        """
        self.converge("site", "stopped")
        self.pool.add("stopped")
        client = await self.client()
        client.send(GET.replace(b"site.", b"nobody."))
        self.assertIn(b"no site at nobody.localhost", await client.response())
        for fields, told in ((b"", True), (b"X-Forwarded-For: 192.0.2.1\r\n", False)):
            client.send(
                GET.replace(b"site.", b"stopped.").replace(b"\r\nH", b"\r\n" + fields + b"H")
            )
            answer = await client.response()
            self.assertIn(b"503 Service Unavailable", answer)
            self.assertIn(b"try again in a moment", answer)
            self.assertIn(b"Retry-After: 5\r\n", answer)
            self.assertIs(told, b"ood start stopped" in answer)
        reason = "GET / was answered with 503: the app is stopped."
        self.assertEqual([f"stopped: {reason}"], self.told)

    async def test_ports_follow_the_document(self) -> None:
        """Each app's port is opened, moved and closed as the document says."""
        first, second = self.ports["site"], free_port()
        (await self.client(first)).close()
        self.converge(site=second)
        (await self.client(second)).close()
        with socket.socket() as sock:
            self.assertNotEqual(0, sock.connect_ex((LOOPBACK, first)))

    async def test_an_occupied_port(self) -> None:
        """An occupied port is reported, and the app is still reachable by name."""
        with socket.socket() as sock:
            sock.bind((LOOPBACK, 0))
            sock.listen()
            port = sock.getsockname()[1]
            self.converge(site=port)
            self.flushLoggedErrors()
        self.assertIn(f"site: app site (port): 127.0.0.1:{port} is in use", self.trouble[0])
        client = await self.client()
        await self.exchange(client, GET, OK)
        await client.until(b"ok")

    async def test_an_occupied_port_becomes_free(self) -> None:
        """An occupied port is reported once, and bound soon after it becomes free."""
        with socket.socket() as sock:
            sock.bind((LOOPBACK, free_port()))
            sock.listen()
            port = sock.getsockname()[1]
            self.converge(site=port)
            self.advance(limits.PORT_RETRY_SECONDS * 3)
            self.assertEqual(1, len(self.trouble))
            self.assertIn("is in use", self.proxy.trouble("site")[0].cause)
        self.advance(limits.PORT_RETRY_SECONDS)
        self.assertEqual((), self.proxy.trouble("site"))
        (await self.client(port)).close()
        self.assertEqual([], self.clock.getDelayedCalls())
