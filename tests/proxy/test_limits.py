from __future__ import annotations

import resource
import socket
import struct

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Document
from ood.proxy import limits
from ood.proxy.listener import PendingLimiter
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire
from tests.support.ports import free_port

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nHost: site.localhost\r\nContent-Length: 9\r\n\r\n"


class DeadlineTests(ProxyTestCase):
    async def test_a_dripping_head(self) -> None:
        """A head times out after 10 s even if bytes keep arriving."""
        client = await self.client()
        for byte in GET[:20]:
            client.send(bytes([byte]))
            await self.settle()
            self.advance(0.5)
        self.advance(1)
        self.assertIn(b"408 Request Timeout", await client.end())

    async def test_after_a_quiet_time(self) -> None:
        """The first connection after an idle period gets the full head timeout."""
        self.advance(100)
        client = await self.client()
        client.send(GET[:20])
        await self.settle()
        self.advance(8)
        client.send(GET[20:])
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")

    async def test_a_dripping_second_head(self) -> None:
        """The head timeout also applies to later requests on a proxied connection."""
        client = await self.client()
        await self.exchange(client, GET, OK)
        await client.until(b"ok")
        self.advance(60)
        for byte in GET[:20]:
            client.send(bytes([byte]))
            await self.settle()
            self.advance(0.5)
        self.advance(1)
        self.assertIn(b"408 Request Timeout", await client.end())

    async def test_an_idle_connection(self) -> None:
        """A keep-alive connection is closed after 75 s without a request."""
        client = await self.client()
        await self.exchange(client, GET, OK)
        await client.until(b"ok")
        self.advance(74)
        await self.settle()
        self.assertFalse(client.over)
        self.advance(2)
        self.assertEqual(b"", await client.end())

    async def test_app_may_take_an_hour_to_respond(self) -> None:
        """An app may take an hour to start its response, and pause as long in the middle."""
        client = await self.client()
        client.send(GET)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        for part in (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", b"o", b"k"):
            for _ in range(60):
                self.advance(60)
            self.assertEqual(b"", client.data)
            wire.send(part)
            await client.until(part)
        self.assertFalse(wire.over)

    async def test_the_client_leaves_meanwhile(self) -> None:
        """The app's connection is closed when the client disconnects during a long wait."""
        client = await self.client()
        client.send(GET)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        self.advance(100)
        client.abort()
        await wire.end()

    async def test_a_limit_for_answers(self) -> None:
        """The client gets 504 if the app doesn't start its response within ``responseTimeout``."""
        for timeout in (600, 90_000):
            app = App(cwd="/", port=free_port(), response_timeout=timeout)
            self.proxy.converge(Document(apps={"site": app}))
            client = await self.client()
            wire, _ = await self.exchange(
                client, GET, b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"
            )
            await client.until(b"\r\n\r\n")
            self.advance(100)
            wire.send(b"ok")
            await client.until(b"ok")
            client.send(GET)
            wire = await self.backend.next()
            await wire.until(b"\r\n\r\n")
            self.advance(timeout / 1000 - 0.5)
            await self.settle()
            self.assertEqual(b"", client.data)
            self.advance(1)
            self.advance(1)
            self.assertIn(b"504 Gateway Timeout", await client.until(b"\r\n"))
            await wire.end()

    async def test_an_app_that_does_not_read(self) -> None:
        """An upload that is stalled by a busy app doesn't count as a slow client."""
        client = await self.client()
        size = 40_000_000
        client.send(POST.replace(b" 9", b" %d" % size) + bytes(size))
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.transport.pauseProducing()  # type: ignore[union-attr]
        await self.settle()
        for _ in range(20):
            self.advance(60)
            await self.settle()
        wire.transport.resumeProducing()  # type: ignore[union-attr]
        await wire.take(size)
        wire.send(OK)
        await client.until(b"ok")

    async def test_a_body_that_stops(self) -> None:
        """After a 60 s pause in the body, the client gets 408 and the upstream is closed."""
        client = await self.client()
        client.send(POST.replace(b" 9", b" 99999") + b"a")
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\na")
        for _ in range(3):
            self.advance(50)
            client.send(b"b" * 10_000)
            await wire.take(10_000)
        self.advance(61)
        self.assertIn(b"408 Request Timeout", await client.end())
        await wire.end()

    async def test_an_event_stream(self) -> None:
        """Server-sent events may be silent for hours."""
        client = await self.client()
        head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
        wire, _ = await self.exchange(client, GET, head)
        await client.until(b"\r\n\r\n")
        self.advance(7200)
        wire.send(b"data: x\n\n")
        await client.until(b"data: x\n\n")


class HalfOpenTests(ProxyTestCase):
    address = LOOPBACK

    async def opened(self, count: int) -> list[Wire]:
        """Return connections that have sent the start of a request, oldest first."""
        wires = []
        for _ in range(count):
            wires.append(await self.client())
            wires[-1].send(b"GET")
            await self.eventually(lambda: self.proxy.context.counters.connections == len(wires))
            await self.settle()
        return wires

    async def test_half_open_connections_are_limited_per_client(self) -> None:
        """Over the per-client limit, half-open connections are closed but requests are served."""
        self.patch(limits, "HALF_OPEN_PER_CLIENT_MAX", 3)
        wires = await self.opened(3)
        extra = await self.client()
        extra.send(b"GET")
        await extra.end()
        self.assertFalse(any(wire.over for wire in wires))
        client = await self.client()
        await self.exchange(client, GET, OK)
        await client.until(b"ok")

    async def test_too_many_of_all(self) -> None:
        """Over the global limit, the oldest half-open connection is closed."""
        self.patch(limits, "PENDING_MAX", 3)
        wires = await self.opened(4)
        await wires[0].end()
        self.assertFalse(any(wire.over for wire in wires[1:]))

    async def test_only_half_open_ones_count(self) -> None:
        """Connections with a complete request don't count towards the half-open limit."""
        self.patch(limits, "HALF_OPEN_PER_CLIENT_MAX", 2)
        for _ in range(6):
            client = await self.client()
            client.send(GET[:9])
            await self.settle()
            client.send(GET[9:])
            wire = await self.backend.next()
            await wire.until(b"\r\n\r\n")

    async def test_a_client_that_leaves(self) -> None:
        """A connection that ends before its request is closed and forgotten."""
        for wire in await self.opened(2):
            wire.close()
            await wire.end()
        await self.eventually(lambda: not len(self.proxy.context.live))
        self.assertEqual(0, self.proxy.pending_count)


class ExhaustionTests(ProxyTestCase):
    address = LOOPBACK

    async def test_no_descriptors_left(self) -> None:
        """Accepting pauses when descriptors run out, and resumes when some are available."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        client = await self.client()
        await self.settle()
        with socket.socket() as late:
            late.setblocking(False)
            with socket.socket() as probe:
                lowest = probe.fileno()
            resource.setrlimit(resource.RLIMIT_NOFILE, (lowest, hard))
            self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
            late.connect_ex((LOOPBACK, self.port))
            late.send(GET)
            await self.settle()
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
            self.assertEqual(0, self.backend.count)
            self.advance(1)
            wire = await self.backend.next()
            await wire.until(b"\r\n\r\n")
        client.close()

    async def test_some_descriptors_are_kept_back(self) -> None:
        """The listener stops accepting short of the descriptor limit, and resumes later."""
        first = await self.client()
        await self.exchange(first, GET, OK)
        with socket.socket() as probe:
            listener = self.listener()
            listener._ceiling = probe.fileno()
        late = [await self.client(), await self.client()]
        accepted = self.proxy.context.counters.connections
        for client in late:
            client.send(GET)
        await self.settle()
        self.advance(2)
        await self.settle()
        self.assertLessEqual(self.proxy.context.counters.connections, accepted + 1)
        listener._ceiling = 1 << 20
        self.advance(1)
        await self.eventually(lambda: self.proxy.context.counters.connections == 3)

    async def test_a_long_shortage_is_told_now_and_then(self) -> None:
        """A listener that pauses repeatedly warns only once a minute."""
        listener = self.listener()
        with capturedLogs() as events:
            for number, seconds in enumerate((1, 1, limits.ACCEPT_WARNING_SECONDS, 1), 1):
                listener._ceiling = 0
                client = await self.client()
                await self.exchange(client, GET, OK)
                self.assertEqual(number, self.proxy.context.counters.connections)
                listener._ceiling = 1 << 20
                self.advance(seconds)
        warnings = [one for one in events if "can't accept" in (one["log_format"] or "")]
        self.assertEqual(2, len(warnings))


class FlowTests(ProxyTestCase):
    def backlog(self) -> int:
        return max(member.backlog for member in self.proxy.context.live)

    async def test_a_slow_reader(self) -> None:
        """A client that doesn't read pauses the upstream, so the proxy's buffer stays small."""
        client = await self.client()
        client.transport.pauseProducing()  # type: ignore[union-attr]
        client.send(GET)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        size = 40_000_000
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + bytes(size))
        await self.eventually(lambda: self.backlog() > 0)
        await self.settle()
        self.assertLess(self.backlog(), 1_000_000)
        client.transport.resumeProducing()  # type: ignore[union-attr]
        await client.until(b"\r\n\r\n")
        self.assertEqual(size, len(await client.take(size)))

    async def test_a_slow_app(self) -> None:
        """An app that doesn't read pauses the client, so the proxy's buffer stays small."""
        client = await self.client()
        size = 40_000_000
        client.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % size)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.transport.pauseProducing()  # type: ignore[union-attr]
        client.send(bytes(size))
        await self.eventually(lambda: self.backlog() > 0)
        await self.settle()
        self.assertLess(self.backlog(), 1_000_000)
        wire.transport.resumeProducing()  # type: ignore[union-attr]
        self.assertEqual(size, len(await wire.take(size)))
        wire.send(OK)
        await client.until(b"ok")


UPGRADE = GET.replace(b"\r\n\r\n", b"\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
SWITCH = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


class TunnelTests(ProxyTestCase):
    async def tunnel(self, early: bytes = b"") -> tuple[Wire, Wire]:
        client = await self.client()
        client.send(UPGRADE + early)
        wire = await self.backend.next()
        head = await wire.until(b"\r\n\r\n")
        self.assertIn(b"Connection: Upgrade\r\nUpgrade: websocket\r\n", head)
        self.assertEqual(b"", wire.data, "nothing passes before the 101")
        wire.send(SWITCH + b"first")
        self.assertEqual(SWITCH, await client.until(b"\r\n\r\n"))
        self.assertEqual(b"first", await client.take(5))
        return client, wire

    async def test_data_flows_both_ways_from_the_handshake_on(self) -> None:
        """Data flows both ways, including bytes sent together with the handshake."""
        client, wire = await self.tunnel(b"early")
        self.assertEqual(b"early", await wire.take(5))
        client.send(b"ping")
        self.assertEqual(b"ping", await wire.take(4))
        wire.send(b"pong")
        self.assertEqual(b"pong", await client.take(4))

    async def test_idle_websocket_stays_open(self) -> None:
        """An idle WebSocket stays open."""
        client, wire = await self.tunnel()
        self.advance(7200)
        client.send(b"ping")
        self.assertEqual(b"ping", await wire.take(4))

    async def test_half_close_by_the_app_delivers_the_last_data(self) -> None:
        """When the app half-closes, the client gets the last data and both connections end."""
        client, wire = await self.tunnel()
        assert wire.transport is not None
        wire.send(b"last")
        wire.transport.loseWriteConnection()  # type: ignore[attr-defined]
        self.assertEqual(b"last", await client.take(4))
        await client.end()
        await wire.end()

    async def test_the_client_ends_first(self) -> None:
        """A client's half-close is passed on to the app."""
        client, wire = await self.tunnel()
        assert client.transport is not None
        client.transport.loseWriteConnection()  # type: ignore[attr-defined]
        await wire.end()
        await client.end()

    async def test_client_reset_ends_the_upstream_connection(self) -> None:
        client, wire = await self.tunnel()
        client.abort()
        await wire.end()

    async def test_declined_upgrade_is_relayed_as_usual(self) -> None:
        """If the app declines the upgrade, its response is relayed as usual."""
        client = await self.client()
        await self.exchange(client, UPGRADE, OK)
        self.assertEqual(OK, await client.take(len(OK)))

    async def test_other_protocols_are_tunnelled_too(self) -> None:
        """Upgrades to protocols other than WebSocket are tunnelled too."""
        client = await self.client()
        switch = SWITCH.replace(b"websocket", b"SPDY/3.1")
        request = UPGRADE.replace(b"websocket", b"SPDY/3.1, x")
        wire, head = await self.exchange(client, request, switch)
        self.assertIn(b"Connection: Upgrade\r\nUpgrade: SPDY/3.1, x\r\n", head)
        self.assertEqual(switch, await client.until(b"\r\n\r\n"))
        client.send(b"ping")
        self.assertEqual(b"ping", await wire.take(4))

    async def test_h2c_upgrade_is_never_forwarded(self) -> None:
        client = await self.client()
        request = UPGRADE.replace(b"websocket", b"h2c")
        _, head = await self.exchange(client, request, OK)
        self.assertNotIn(b"h2c", head)
        self.assertNotIn(b"Upgrade", head)


class DrainTests(ProxyTestCase):
    async def stopped(self, stopped: Deferred[None]) -> None:
        """Wait for the proxy to stop, which happens one turn after its last connection ends."""

        def over() -> bool:
            self.clock.advance(0)
            return bool(stopped.called)

        await self.eventually(over)

    async def test_exchanges_end_in_peace(self) -> None:
        """Shutdown finishes requests in flight, closes idle connections and refuses new ones."""
        idle = await self.client()
        first, _ = await self.exchange(idle, GET, OK)
        await idle.until(b"ok")
        client = await self.client()
        client.send(GET)
        wire = first
        await wire.until(b"\r\n\r\n")
        stopped = self.proxy.stopService()
        await idle.end()
        with socket.socket() as sock:
            self.assertNotEqual(0, sock.connect_ex((LOOPBACK, self.port)))
        self.assertNoResult(stopped)
        wire.send(OK)
        self.assertIn(b"Connection: close", await client.end())
        await self.stopped(stopped)
        self.assertEqual([], self.clock.getDelayedCalls())

    async def test_who_has_just_come(self) -> None:
        """Before shutdown, connected clients can still send a request, but new ones are refused."""
        client = await self.client()
        client.send(GET[:-4])
        await self.eventually(lambda: self.proxy.pending_count == 1)
        settled = Deferred.fromCoroutine(self.proxy.settle())
        with socket.socket() as sock:
            self.assertNotEqual(0, sock.connect_ex((LOOPBACK, self.port)))
        self.converge("site", "other")
        with socket.socket() as sock:
            self.assertNotEqual(0, sock.connect_ex((LOOPBACK, self.ports["other"])))
        self.advance(1)
        self.assertNoResult(settled)
        client.send(GET[-4:])
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        self.advance(1)
        await settled
        stopped = self.proxy.stopService()
        wire.send(OK)
        self.assertIn(b"200 OK", await client.end())
        await self.stopped(stopped)

    async def test_who_says_nothing(self) -> None:
        """Shutdown waits at most 2 s for a silent connection."""
        client = await self.client()
        await self.eventually(lambda: self.proxy.pending_count == 1)
        settled = Deferred.fromCoroutine(self.proxy.settle())
        self.advance(1.75)
        self.assertNoResult(settled)
        self.advance(0.5)
        self.successResultOf(settled)
        await self.proxy.stopService()
        self.assertEqual(b"", await client.end())

    async def test_shutdown_closes_remaining_connections_at_the_limit(self) -> None:
        """Shutdown closes the remaining connections after 30 s."""
        client = await self.client()
        client.send(GET)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        stopped = self.proxy.stopService()
        self.advance(29)
        await self.settle()
        self.assertFalse(client.over)
        self.advance(2)
        await stopped
        await client.end()
        await wire.end()

    async def test_tunnels_end_at_once(self) -> None:
        client = await self.client()
        await self.exchange(client, UPGRADE, SWITCH)
        await client.until(b"\r\n\r\n")
        await self.proxy.stopService()
        await client.end()


class ResetTests(ProxyTestCase):
    async def test_resets_leave_nothing(self) -> None:
        """Clients that reset at any point leave no socket behind."""
        for cut in range(0, len(POST) + 5, 7):
            with socket.create_connection((LOOPBACK, self.port)) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                sock.send((POST + b"abcde")[:cut])
                await self.settle()
        await self.eventually(lambda: self.backend.count > 0)
        self.advance(5)
        await self.eventually(lambda: not len(self.proxy.context.live))
        self.assertEqual(0, self.proxy.context.counters.in_flight)


class Connection:
    def __init__(self, address: str) -> None:
        self.address = address


class PendingLimiterTests(SynchronousTestCase):
    def test_client_cannot_evade_the_limit_within_its_ipv6_network(self) -> None:
        """A client can't evade the limit by using more addresses from its /64."""

        self.patch(limits, "HALF_OPEN_PER_CLIENT_MAX", 2)
        limiter, first = PendingLimiter(), Connection("2001:db8::1")
        self.assertTrue(limiter.add(first) and limiter.add(Connection("2001:db8::2")))
        self.assertFalse(limiter.add(Connection("2001:db8::3")))
        self.assertTrue(limiter.add(Connection("2001:db8:0:1::3")))
        limiter.discard(first)
        self.assertTrue(limiter.add(Connection("2001:db8::3")))

    def test_connection_added_twice_counts_once(self) -> None:
        """A connection that is added again when its first bytes arrive counts only once."""
        self.patch(limits, "HALF_OPEN_PER_CLIENT_MAX", 2)
        limiter = PendingLimiter()
        for _ in range(3):
            connection = Connection("192.0.2.1")
            self.assertTrue(limiter.add(connection) and limiter.add(connection))
            limiter.discard(connection)
