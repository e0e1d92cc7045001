"""The API on a real loopback socket: following logs, connection limits and shutdown."""

from __future__ import annotations

import json
import socket
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol, wrapClientTLS
from twisted.internet.protocol import Protocol
from twisted.internet.ssl import optionsForClientTLS
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import TestCase

from ood.api import service
from ood.api.operations import monitoring
from ood.api.operations.monitoring import FOLLOWERS_MAX
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite
from ood.api.streams import BACKLOG_BYTES_MAX, ResponseStream
from ood.testing.controller import MemoryController
from tests.api.support import TOKEN

LOG = "/api/v1/apps/shop.example/log?follow=true"


class Client(Protocol):
    """Collects what the server sends."""

    def __init__(self) -> None:
        self.received = b""
        self.lost: Deferred[list[Failure | None]] = Deferred()
        self._waiting: list[tuple[bytes, Deferred[None]]] = []

    def dataReceived(self, data: bytes) -> None:
        self.received += data
        for entry in tuple(self._waiting):
            if entry[0] in self.received:
                self._waiting.remove(entry)
                entry[1].callback(None)

    def until(self, text: bytes) -> Deferred[None]:
        """Return a Deferred that fires once ``text`` has been received."""
        arrived: Deferred[None] = Deferred()
        self._waiting.append((text, arrived))
        self.dataReceived(b"")
        return arrived

    def connectionLost(self, reason: Failure | None = None) -> None:
        self.lost.callback([reason])

    def ask(self, method: str, path: str, port: int) -> None:
        head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n"
        head += f"Authorization: Bearer {TOKEN}\r\nContent-Length: 0\r\n\r\n"
        self.transport.write(head.encode())


class WatchedFollower(ResponseStream):
    """A follower that records whether its transport has paused it."""

    stuck = False

    def pauseProducing(self) -> None:
        self.stuck = True
        super().pauseProducing()

    def resumeProducing(self) -> None:
        self.stuck = False
        super().resumeProducing()


class ServiceTests(TestCase):
    async def _start(self) -> None:
        self.controller = MemoryController()
        await self.controller.init("shop.example", {"cwd": "/srv/shop"})
        self.clock = Clock()
        sock = socket.create_server(("127.0.0.1", 0))
        self.port = sock.getsockname()[1]
        site = ApiSite(Api(self.controller, TOKEN, clock=self.clock), self.clock)
        self.service = ApiService(site, sock, reactor, self.clock)
        self.service.startService()
        self.clients: list[Client] = []

    def setUp(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._start())

    async def _end(self) -> None:
        for client in self.clients:
            client.transport.abortConnection()
            if not client.lost.called:
                await client.lost
        if self.service.running:
            await self.service.stopService()

    def tearDown(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._end())

    async def connect(self) -> Client:
        endpoint = TCP4ClientEndpoint(reactor, "127.0.0.1", self.port)
        client = await connectProtocol(endpoint, Client())
        self.clients.append(client)
        return client

    async def follow(self) -> Client:
        client = await self.connect()
        client.ask("GET", LOG, self.port)
        await client.until(b"\r\n\r\n")
        return client

    async def test_tls_on_the_plain_port_gets_a_handshake_failure_alert(self) -> None:
        """A client that tries TLS on the plain port gets a handshake failure alert."""
        endpoint = wrapClientTLS(
            optionsForClientTLS("localhost"), TCP4ClientEndpoint(reactor, "127.0.0.1", self.port)
        )
        client = await connectProtocol(endpoint, Client())
        [failure] = await client.lost
        self.assertIn("handshake failure", str(failure.value))

    async def test_follower_gets_past_lines_then_new_ones(self) -> None:
        """Past lines are sent first, then new ones. Disconnecting unsubscribes the reader."""
        self.controller.log("shop.example", "old")
        client = await self.follow()
        await client.until(b'"old"')
        self.assertIn(b"application/x-ndjson", client.received)
        self.controller.log("shop.example", "new\x1b\nline")
        await client.until(b"line")
        [line] = [text for text in client.received.split(b"\r\n") if b"new" in text]
        self.assertEqual(json.loads(line)["text"], "new\x1b\nline")
        self.assertEqual(self.controller.followers, 1)
        client.transport.loseConnection()
        await client.lost
        self.clients.remove(client)
        await self._until(lambda: self.controller.followers == 0)

    async def test_only_lines_of_the_requested_stream_are_sent(self) -> None:
        client = await self.connect()
        client.ask("GET", f"{LOG}&stream=err&lines=0", self.port)
        await client.until(b"\r\n\r\n")
        self.controller.log("shop.example", "to out", "out")
        self.controller.log("shop.example", "to err", "err")
        await client.until(b"to err")
        self.assertNotIn(b"to out", client.received)

    async def test_stop_ends_follow(self) -> None:
        """On shutdown, a followed log ends with a proper final chunk."""
        client = await self.follow()
        await self.service.stopService()
        await client.lost
        self.clients.remove(client)
        self.assertTrue(client.received.endswith(b"0\r\n\r\n"), client.received[-99:])
        self.assertEqual(self.controller.followers, 0)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    async def test_disconnecting_cancels_a_deployment_unless_detached(self) -> None:
        """A deployment is cancelled when its client disconnects, unless it is detached."""
        self.controller.held = []
        ended: list[str] = []
        for query in ("?detached=true", ""):
            client = await self.connect()
            head = f"POST /api/v1/apps/shop.example/deploy{query} HTTP/1.1\r\n"
            head += f"Host: 127.0.0.1:{self.port}\r\nAuthorization: Bearer {TOKEN}\r\n"
            head += "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"
            client.transport.write(head.encode())
            await client.until(b"installing")
            self.controller.held[-1].addBoth(lambda _, query=query: ended.append(query))
            client.transport.loseConnection()
            await client.lost
            self.clients.remove(client)
        await self._until(lambda: ended)
        self.assertEqual(ended, [""])
        self.assertEqual(self.controller.calls, [("init", "shop.example")])
        self.controller.held[0].callback(None)

    async def test_stop_answers_commands(self) -> None:
        """On shutdown, a pending command gets 503 before its connection closes."""
        self.controller.held = []
        client = await self.connect()
        client.ask("POST", "/api/v1/apps/shop.example/start", self.port)
        await self._until(lambda: bool(self.controller.held))
        await self.service.stopService()
        await client.lost
        self.clients.remove(client)
        self.assertIn(b"HTTP/1.1 503", client.received)
        self.assertIn(b"ood is stopping", client.received)
        self.controller.held[0].callback(None)

    async def test_stop_with_idle_connection(self) -> None:
        """An idle connection doesn't delay shutdown."""
        client = await self.connect()
        await self.service.stopService()
        await client.lost
        self.clients.remove(client)

    async def test_stop_cuts_who_does_not_read(self) -> None:
        """On shutdown, a client that doesn't read is disconnected after a grace period."""
        client = await self._stuck()
        stopped = self.service.stopService()
        await self._turns(20)
        self.assertFalse(stopped.called)
        self.clock.advance(3)
        await stopped
        client.transport.resumeProducing()

    async def test_slow_reader_misses_lines(self) -> None:
        """A reader that falls too far behind is told how many lines it missed, then continues."""
        client = await self._stuck()
        line, count = "x" * 65536, BACKLOG_BYTES_MAX // 65536 + 5
        for _ in range(count):
            self.controller.log("shop.example", line)
        client.transport.resumeProducing()
        await client.until(b"they are in the log file")
        self.controller.log("shop.example", "afterwards")
        await client.until(b"afterwards")
        told = [text for text in client.received.split(b"\r\n") if text.startswith(b"{")]
        late = [json.loads(text) for text in told if b'"afterwards"' not in text]
        *held, missed = late[late.index(next(one for one in late if one["text"] == line)) :]
        number = int(missed["text"].split()[0])
        self.assertEqual((missed["stream"], missed["instance"]), ("ood", -1))
        self.assertGreater(number, 4)
        self.assertEqual(len(held) + number, count)

    async def test_slow_reader_gets_the_end(self) -> None:
        """Even a slow reader gets the final message, such as a deployment's result."""
        client = await self._stuck()
        follower = self.follower
        for _ in range(BACKLOG_BYTES_MAX // 65536 + 5):
            follower.send("x" * 65536)
        follower.end({"app": "runs"})
        client.transport.resumeProducing()
        await client.until(b"0\r\n\r\n")
        self.assertIn(b'{"app":"runs"}', client.received[-99:])

    async def test_slow_reader_catches_up(self) -> None:
        """A reader whose backlog stays within the limit gets every line, in order."""
        client = await self._stuck()
        for number in range(3):
            self.controller.log("shop.example", f"late {number}")
        client.transport.resumeProducing()
        await client.until(b"late 2")
        late = [client.received.index(b"late %d" % number) for number in range(3)]
        self.assertEqual(late, sorted(late))

    async def test_followers_beyond_the_limit_get_503(self) -> None:
        """Followers beyond ``FOLLOWERS_MAX`` get 503."""
        for _ in range(FOLLOWERS_MAX):
            await self.follow()
        client = await self.connect()
        client.ask("GET", LOG, self.port)
        await client.until(b"\r\n\r\n")
        self.assertTrue(client.received.startswith(b"HTTP/1.1 503"), client.received)

    async def test_the_silent_give_way(self) -> None:
        """At the connection limit, the oldest idle connections are dropped and active ones kept."""
        self.patch(service, "CONNECTIONS_MAX", 3)
        follower = await self.follow()
        silent = [await self.connect() for _ in range(4)]
        client = await self.connect()
        client.ask("GET", "/api/v1/apps", self.port)
        await client.until(b"HTTP/1.1 200")
        await silent[2].lost
        self.assertEqual([one.lost.called for one in silent], [True, True, True, False])
        self.controller.log("shop.example", "still there")
        await follower.until(b"still there")

    async def test_all_at_work(self) -> None:
        """At the connection limit, a new connection is dropped if all others are active."""
        self.patch(service, "CONNECTIONS_MAX", 1)
        await self.follow()
        client = await self.connect()
        await client.lost

    async def _stuck(self) -> Client:
        """Return a client that follows a log but doesn't read, with the socket buffers full."""

        def watched(*given: Any, **named: Any) -> ResponseStream:
            self.follower = WatchedFollower(*given, **named)
            return self.follower

        self.patch(monitoring, "ResponseStream", watched)
        client = await self.follow()
        client.transport.pauseProducing()
        line = "y" * 65536
        while not self.follower.stuck:
            self.controller.log("shop.example", line)
            # These turns let the follower resume if the kernel still accepts data.
            await self._turns(5)
        return client

    async def _turns(self, count: int) -> None:
        """Wait for ``count`` reactor iterations."""
        for _ in range(count):
            turn: Deferred[None] = Deferred()
            reactor.callLater(0, turn.callback, None)
            await turn

    async def _until(self, condition: object) -> None:
        """Run the reactor until ``condition()`` is true or trial's timeout expires."""
        while not condition():
            await self._turns(1)
