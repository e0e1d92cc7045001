"""Passing on HTTP/2, WebSocket and gRPC requests to another machine."""

from __future__ import annotations

import re
from typing import Any

from twisted.internet import reactor
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol

from ood.interfaces import Backend
from ood.testing.workerpool import FakeBackend
from tests.proxy.h2client import CONNECT, GET, POST, Client
from tests.proxy.machines.support import CLOSING, MachinesTestCase
from tests.proxy.support import LOOPBACK
from tests.proxy.test_h2_flow import SWITCH, accept_of
from tests.proxy.test_h2_upstream import CALL, DONE, OK, Server2


class Http2Tests(MachinesTestCase):
    async def h2(self) -> Client:
        """Return an HTTP/2 client of the first machine."""
        where = TCP4ClientEndpoint(reactor, LOOPBACK, self.one.port)
        client: Client = await connectProtocol(where, Client())
        self.addCleanup(client.abort)
        return client

    async def test_concurrent_requests_are_answered(self) -> None:
        """Concurrent requests, with and without a body, are answered."""
        client = await self.h2()
        numbers = [client.request(GET), client.request(POST, b"hello")]
        for _ in numbers:
            wire = await self.two.servers[0].next()
            head = await wire.until(b"\r\n\r\n")
            self.assertIn(b"Host: site.localhost\r\n", head)
            if head.startswith(b"POST"):
                await wire.until(b"hello\r\n0\r\n\r\n")
            wire.send(CLOSING)
        for number in numbers:
            answer = await client.answer(number)
            self.assertEqual((answer.status, answer.body), (200, b"ok"))

    async def test_websocket_over_http2_carries_data_both_ways(self) -> None:
        """A WebSocket over HTTP/2 carries data both ways."""
        client = await self.h2()
        number = client.request(CONNECT, None)
        wire = await self.two.servers[0].next()
        key = re.search(rb"(?i:sec-websocket-key): ([^\r]+)\r", await wire.until(b"\r\n\r\n"))
        assert key is not None
        wire.send(SWITCH % (accept_of(key[1]), b"") + b"hello")
        await self.eventually(lambda: client.answers[number].body == b"hello")
        client.h2.send_data(number, b"there")
        client.flush()
        await wire.until(b"there")

    async def test_grpc_call_streams_both_ways_and_ends_with_trailers(self) -> None:
        """A gRPC call streams in both directions to an HTTP/2 app and ends with trailers."""
        server = Server2()
        port: Any = reactor.listenTCP(0, server, interface=LOOPBACK)
        self.addCleanup(port.stopListening)
        where = LOOPBACK, port.getHost().port
        self.two.app.backends[:] = [FakeBackend(Backend("site", 0), where)]
        client = await self.h2()
        number = client.request(CALL, None)
        answer = client.answers[number]
        await self.eventually(lambda: server.apps and server.apps[0].heads)
        app = server.apps[0]
        for turn in (1, 2):
            client.h2.send_data(number, b"ask")
            client.flush()
            await self.eventually(lambda turn=turn: app.bodies[1] == b"ask" * turn)
            app.say(1, OK if turn == 1 else (), b"say")
            await self.eventually(lambda turn=turn: answer.body == b"say" * turn)
        app.finish(1, DONE)
        await client.answer(number)
        self.assertEqual((answer.status, answer.trailers), (200, dict(DONE)))
