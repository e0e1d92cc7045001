"""HTTP/2 to apps: end-to-end gRPC calls and ordinary requests."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import ensureDeferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol

from ood.proxy.core.h2 import Field
from ood.proxy.http2.nghttp2 import ServerSession
from ood.proxy.http2.session import DataReceived, HeadReceived, StreamClosed, TrailersReceived
from tests.proxy.external import RemoteTestCase
from tests.proxy.h2client import GET, POST, Client, Http2TestCase
from tests.proxy.support import LOOPBACK, Server, Wire
from tests.proxy.tls.upstream import GOOD, OutgoingTestCase, Settings

CALL: list[Field] = [*POST, (b"content-type", b"application/grpc+proto"), (b"te", b"trailers")]
OK: list[Field] = [(b":status", b"200"), (b"content-type", b"application/grpc")]
DONE: list[Field] = [(b"grpc-status", b"0")]
GRPC = b"POST /a HTTP/1.1\r\nHost: site.localhost\r\nContent-Type: application/grpc\r\n\r\n"


class App2(Wire):
    """An HTTP/2 app whose responses the test controls.

    :ivar session: the app's side of the connection.
    :ivar heads: request heads by stream.
    :ivar bodies: request body received so far, by stream.
    :ivar ended: trailers of the requests that are complete, by stream.
    :ivar lost: streams that were reset.
    """

    def __init__(self) -> None:
        super().__init__()
        self.session = ServerSession()
        self.heads: dict[int, dict[bytes, bytes]] = {}
        self.bodies: dict[int, bytes] = {}
        self.ended: dict[int, Sequence[Field]] = {}
        self.lost: list[int] = []

    def dataReceived(self, data: bytes) -> None:
        for event in self.session.receive(data):
            if isinstance(event, HeadReceived):
                self.heads[event.stream] = dict(event.fields)
                self.bodies[event.stream] = b""
            elif isinstance(event, DataReceived):
                self.bodies[event.stream] += event.data
                self.session.consumed(event.stream, len(event.data))
            elif isinstance(event, TrailersReceived):
                self.ended[event.stream] = event.fields
            elif isinstance(event, StreamClosed):
                self.lost.append(event.stream)
            if getattr(event, "ended", False):
                self.ended[event.stream] = ()
        self.flush()

    def flush(self) -> None:
        """Send the session's pending output."""
        self.send(self.session.take()[0])

    def say(self, stream: int, fields: Sequence[Field] = (), data: bytes = b"") -> None:
        """Send a response head, body data, or both."""
        if fields:
            self.session.respond(stream, fields, ended=False)
        if data:
            self.session.send(stream, data, ended=False)
        self.flush()

    def finish(self, stream: int, trailers: Sequence[Field] = ()) -> None:
        """End a response."""
        self.session.end(stream, trailers)
        self.flush()


class Server2(Server):
    """A server that creates an ``App2`` for each connection."""

    def __init__(self) -> None:
        super().__init__()
        self.apps: list[App2] = []

    def buildProtocol(self, addr: object) -> Any:
        self.count += 1
        self.apps.append(App2())
        return self.apps[-1]


class GrpcTests(Http2TestCase):
    """gRPC over TCP needs no setting, and a Node server reports if it only speaks HTTP/2."""

    pipe = False

    def make_backend(self) -> Server:
        self.server = Server2()
        return self.server

    async def call(self, fields: Sequence[Field] = CALL, count: int = 1) -> tuple[Any, int, App2]:
        """Start a call; return the client, the client's stream ID and the app."""
        client = await self.h2()
        number = client.request(fields, None if fields[0] == POST[0] else b"")
        await self.eventually(lambda: any(app.heads for app in self.server.apps[count - 1 :]))
        return client, number, self.server.apps[-1]

    async def test_messages_stream_both_ways_and_trailers_end_the_call(self) -> None:
        """Messages stream in both directions, even hours apart, and trailers end the call."""
        client, number, app = await self.call()
        self.assertEqual(b"trailers", app.heads[1][b"te"])
        self.assertEqual((b"/page", b"http"), (app.heads[1][b":path"], app.heads[1][b":scheme"]))
        self.assertEqual(b"127.0.0.1", app.heads[1][b"x-forwarded-for"])
        answer = client.answers[number]
        for turn in range(1, 4):
            client.h2.send_data(number, b"ask")
            client.flush()
            await self.eventually(lambda turn=turn: app.bodies[1] == b"ask" * turn)
            self.advance(3600)
            app.say(1, OK if turn == 1 else (), b"say")
            await self.eventually(lambda turn=turn: answer.body == b"say" * turn)
            self.advance(3600)
        client.h2.end_stream(number)
        client.flush()
        await self.eventually(lambda: 1 in app.ended)
        app.finish(1, DONE)
        self.assertTrue((await client.answer(number)).ended)
        self.assertEqual((200, dict(DONE)), (answer.status, answer.trailers))
        self.assertNotIn(b"transfer-encoding", answer.fields)

    async def test_nothing_but_trailers(self) -> None:
        """A trailers-only gRPC error is relayed, and the upstream connection is reused."""
        client, number, app = await self.call()
        for stream in (1, 3):
            client.h2.end_stream(number)
            client.flush()
            await self.eventually(lambda stream=stream: stream in app.ended)
            app.session.respond(stream, [*OK, (b"grpc-status", b"5")], ended=True)
            app.flush()
            answer = await client.answer(number)
            self.assertEqual((b"5", {}), (answer.fields[b"grpc-status"], answer.trailers))
            if stream == 1:
                number = client.request(CALL, None)
                await self.eventually(lambda: 3 in app.heads)
        self.assertEqual(1, self.server.count)

    async def test_a_client_that_gives_up(self) -> None:
        """When the client resets its stream, the app's connection is closed."""
        client, number, app = await self.call()
        client.h2.reset_stream(number)
        client.flush()
        await app.end()

    async def test_an_app_that_gives_up(self) -> None:
        """The app's reset becomes a 502 before the response has begun, and a reset after that."""
        for said in ((), OK):
            client, number, app = await self.call(count=self.server.count + 1)
            app.say(1, said)
            if said:
                await self.eventually(partial(getattr, client.answers[number], "status"))
            app.session.reset(1, 2)
            app.flush()
            answer = await client.answer(number)
            error = answer.error or None  # NO_ERROR may follow a complete response
            self.assertEqual((502, None) if not said else (200, 2), (answer.status, error))

    async def test_bodies_larger_than_any_window_are_relayed(self) -> None:
        """Bodies larger than any window are relayed in both directions."""
        client, number, app = await self.call()
        size = 3_000_000
        sent = 0
        while sent < size:
            piece = min(client.h2.local_flow_control_window(number), 16_384, size - sent)
            if piece:
                client.h2.send_data(number, b"x" * piece, end_stream=sent + piece == size)
                sent += piece
                client.flush()
            else:
                await self.settle()
        await self.eventually(lambda: 1 in app.ended)
        self.assertEqual(size, len(app.bodies[1]))
        app.say(1, OK, b"y" * size)
        app.finish(1, DONE)
        self.assertEqual(size, len((await client.answer(number)).body))

    async def test_http2_with_prior_knowledge_works_on_the_plain_port(self) -> None:
        """Clients can use HTTP/2 with prior knowledge on the plain HTTP port."""
        endpoint = TCP4ClientEndpoint(reactor, LOOPBACK, self.port)
        client = await connectProtocol(endpoint, Client())
        self.addCleanup(client.abort)
        number = client.request([POST[0], (b":scheme", b"http"), *CALL[2:]])
        await self.eventually(lambda: any(app.ended for app in self.server.apps))
        app = self.server.apps[0]
        self.assertEqual(b"http", app.heads[1][b"x-forwarded-proto"])
        app.say(1, OK, b"say")
        app.finish(1, DONE)
        self.assertEqual(b"say", (await client.answer(number)).body)

    async def test_a_server_of_http1(self) -> None:
        """A call to a Node app that only speaks HTTP/1.1 is forwarded as HTTP/1.1."""
        self.app.backends[0].worker.http2 = False
        client = await self.h2()
        self.server.protocol, self.server.buildProtocol = (
            Wire,
            partial(Server.buildProtocol, self.server),
        )
        number = client.request(CALL)
        wire = await self.server.next()
        self.assertIn(b"POST /page HTTP/1.1\r\n", await wire.until(b"\r\n\r\n"))
        wire.send(b"HTTP/1.1 415 Unsupported Media Type\r\nContent-Length: 0\r\n\r\n")
        self.assertEqual(415, (await client.answer(number)).status)

    async def test_http2_only_app_gets_all_requests_over_http2(self) -> None:
        """An HTTP/2-only Node app gets all requests over HTTP/2, even from HTTP/1.1 clients."""
        self.app.backends[0].worker.http2 = True
        client, number, app = await self.call(GET)
        app.say(1, [(b":status", b"200"), (b"content-length", b"5")], b"hello")
        app.finish(1)
        self.assertEqual(b"hello", (await client.answer(number)).body)
        old = await self.client()
        for stream, method in ((3, b"GET"), (5, b"HEAD"), (7, b"GET")):
            old.send(method + b" / HTTP/1.1\r\nHost: site.localhost\r\n\r\n")
            await self.eventually(lambda stream=stream: stream in app.heads)
            app.say(
                stream, [(b":status", b"200"), (b"x-a", b"b")], b"" if method == b"HEAD" else b"hi"
            )
            app.finish(stream)
            head = await old.until(b"\r\n\r\n")
            self.assertTrue(head.startswith(b"HTTP/1.1 200 "), head)
            if method == b"GET":
                await old.until(b"2\r\nhi\r\n0\r\n\r\n")
        self.assertEqual(1, self.server.count)


class ExternalTests(RemoteTestCase):
    async def call(self) -> bytes:
        """Send a gRPC call over HTTP/1.1, unlike any real client, and return the status line."""
        client = await self.client()
        client.send(GRPC)
        return await client.until(b"\r\n")

    async def test_calls_to_a_server_without(self) -> None:
        """Calls to a server without HTTP/2 get 502, but the server stays in service."""
        server, address = self.server()
        self.upstreams(address, max_fails=1)
        for turn in range(3):
            told = self.call()
            reply = ensureDeferred(told)
            await self.eventually(lambda turn=turn: len(server.every) > turn)
            wire = server.every[turn]
            await wire.until(b"PRI * HTTP/2.0\r\n\r\n")
            wire.send(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
            wire.close()
            self.assertIn(b" 502 ", await reply)
        self.assertEqual({address: "online"}, self.states())
        self.assertIn("HTTP/2", self.lost[0])

    async def test_an_address_with_h2c(self) -> None:
        """An ``h2c://`` server gets every request over HTTP/2."""
        server = Server2()
        port = reactor.listenTCP(0, server, interface="127.0.0.1")
        self.addCleanup(port.stopListening)
        self.upstreams(f"h2c://127.0.0.1:{port.getHost().port}")
        client = await self.client()
        client.send(b"GET /a HTTP/1.1\r\nHost: site.localhost\r\n\r\n")
        await self.eventually(lambda: bool(server.apps and server.apps[0].heads))
        app = server.apps[0]
        self.assertEqual(b"/a", app.heads[1][b":path"])
        app.say(1, [(b":status", b"200"), (b"content-length", b"2")], b"ok")
        app.finish(1)
        await client.until(b"ok")


class SecureTests(OutgoingTestCase):
    async def test_only_h2_is_offered_for_a_call_over_tls(self) -> None:
        """For a gRPC call over TLS, the proxy offers only h2 in ALPN."""
        server = Server2()
        settings = Settings(GOOD)
        port = reactor.listenSSL(0, server, settings, interface=LOOPBACK)
        self.addCleanup(port.stopListening)
        address = f"https://{LOOPBACK}:{port.getHost().port}"
        self.upstreams(f"{address} caFile={self.ca}", max_fails=1)
        client = await self.client()
        client.send(GRPC)
        await self.eventually(lambda: any(app.ended for app in server.apps))
        self.assertEqual([[b"h2"]], settings.protocols)
        app = server.apps[0]
        self.assertEqual(b"https", app.heads[1][b":scheme"])
        app.say(1, OK, b"say")
        app.finish(1, DONE)
        await client.until(b"say")

    async def test_a_server_without(self) -> None:
        """A server that doesn't negotiate h2 causes a 502 but stays in service."""
        _, address = self.secure(Settings(GOOD, only=b"http/1.1"))
        self.upstreams(f"{address} caFile={self.ca}", max_fails=1)
        client = await self.client()
        client.send(GRPC)
        await client.until(b" 502 ")
        self.assertEqual({address: "online"}, self.states())
        self.assertIn("HTTP", self.lost[0])
