"""The fast path for single-request connections must behave exactly like the general path."""

from __future__ import annotations

import socket

from twisted.internet import reactor

from ood.model.document import App, Document
from ood.net.listen import bind
from ood.proxy import limits
from ood.proxy.core.heads import parse_request
from ood.proxy.http1.fastpath import FastPath
from ood.proxy.upstream.connection import UpstreamConnection
from ood.traffic.access import AccessLog
from ood.traffic.records import RequestRecord
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire, free_port
from tests.support.proxy import ProxyAlone

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
CLOSING_OK = OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
HOST = b"Host: site.localhost\r\n"
GET = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"
CLOSE = b"GET /a?b HTTP/1.1\r\n" + HOST + b"Accept: x\r\nConnection: close\r\n\r\n"
SMALL_BUFFER_BYTES = 4096


class Lines(AccessLog):
    """An access log in memory."""

    def __init__(self) -> None:
        self.records: list[RequestRecord] = []

    def write(self, record: RequestRecord, form: str) -> None:
        self.records.append(record)


class BriefCase(ProxyTestCase):
    """A proxy with an idle connection to its app."""

    address = LOOPBACK

    async def warm(self) -> Wire:
        """Create an idle connection to the app and return the app's end."""
        client = await self.client()
        wire, _ = await self.exchange(client, GET, OK)
        await client.take(len(OK))
        return wire

    def briefs(self) -> int:
        """Return the number of requests on the fast path."""
        return sum(isinstance(one, FastPath) for one in self.proxy.context.live)

    async def asked(self, wire: Wire, request: bytes = CLOSE) -> tuple[Wire, bytes]:
        """Send a request on a new connection; return the client and the head that the app gets."""
        client = await self.client()
        client.send(request)
        return client, await wire.until(b"\r\n\r\n")

    def check_books(self, proxied: int) -> None:
        """Assert that ``proxied`` requests were counted and none is in flight."""
        counters = self.proxy.context.counters
        self.assertEqual((proxied, 0), (counters.proxied, counters.in_flight))
        traffic = self.proxy.context.traffic.of("site")
        self.assertEqual(0, traffic.in_flight)
        self.assertEqual(proxied, sum(sum(one.classes) for one in traffic.tallies.values()))
        self.assertEqual(0, self.app.backends[0].worker.busy)
        self.assertEqual(0, self.briefs())


class BriefTests(BriefCase):
    async def test_request_is_proxied_and_its_upstream_connection_reused(self) -> None:
        """A fast-path request is proxied like any other, and its upstream connection is reused."""
        wire = await self.warm()
        for number in range(2, 5):
            client, head = await self.asked(wire)
            self.assertEqual(1, self.briefs())
            self.assertEqual(1, self.proxy.context.counters.in_flight)
            line, _, fields = head.partition(b"\r\n")
            self.assertEqual(b"GET /a?b HTTP/1.1", line)
            self.assertRegex(
                fields,
                rb"^Host: site.localhost\r\nAccept: x\r\nX-Ood-Peer: 127.0.0.1 \d+ \d+\r\n\r\n$",
            )
            wire.send(OK)
            self.assertEqual(CLOSING_OK, await client.end())
            self.assertFalse(client.reset)
            self.check_books(number)
        self.assertEqual(1, self.backend.count)
        self.assertEqual({200: 4}, self.proxy.context.counters.statuses)

    async def test_bodiless_responses_are_complete_after_the_head(self) -> None:
        """Responses to HEAD, and other bodiless responses, are complete after the head."""
        wire = await self.warm()
        client, _ = await self.asked(wire, CLOSE.replace(b"GET", b"HEAD"))
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n")
        self.assertTrue(
            (await client.end()).endswith(b"Content-Length: 5\r\nConnection: close\r\n\r\n")
        )
        client, _ = await self.asked(wire)
        wire.send(b"HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n")
        self.assertTrue((await client.end()).startswith(b"HTTP/1.1 304 Not Modified\r\n"))
        self.check_books(3)

    async def test_the_apps_own_end(self) -> None:
        """An upstream connection is not reused after the app sends ``Connection: close``."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        self.assertEqual(CLOSING_OK, await client.end())
        await wire.end()
        self.check_books(2)

    async def test_response_clears_the_suspicion_of_crashing_workers(self) -> None:
        wire = await self.warm()
        request = parse_request(CLOSE)
        assert request is not None
        retries = self.proxy.context.retries
        retries.mark_poisoned("site", request)
        self.assertFalse(retries.may_retry("site", request))
        client, _ = await self.asked(wire)
        self.assertEqual(1, self.briefs())
        wire.send(OK)
        await client.end()
        self.assertTrue(retries.may_retry("site", request))

    async def test_complex_requests_do_not_use_the_fast_path(self) -> None:
        """Keep-alive, bodies, upgrades, absolute targets and pipelining rule out the fast path."""
        upgrade = b"Connection: upgrade, close\r\nUpgrade: websocket\r\n"
        for request in (
            GET,
            CLOSE.replace(b"Accept: x", b"Content-Length: 2") + b"ab",
            CLOSE.replace(b"Connection: close\r\n", upgrade),
            CLOSE.replace(b"GET /a?b", b"GET http://site.localhost/a?b"),
            CLOSE + CLOSE,
        ):
            wire = await self.warm()
            client, _ = await self.asked(wire, request)
            self.assertEqual(0, self.briefs(), request)
            wire.send(OK)
            await client.until(b"ok")
            client.close()
            wire.close()
            await self.settle()

    async def test_apps_with_rules_do_not_use_the_fast_path(self) -> None:
        """Apps with a body limit, compression or sticky sessions don't use the fast path."""
        wire = await self.warm()
        for app in (
            App(cwd="/", port=free_port(), body_limit=1 << 20),
            App(cwd="/", port=free_port(), compress=True),
            App(cwd="/", port=free_port(), sticky="ip"),
            App(cwd="/", port=free_port(), sticky="cookie"),
        ):
            self.proxy.converge(Document(apps={"site": app}))
            client = await self.client()
            client.send(CLOSE)
            await self.eventually(lambda: bool(self.proxy.context.counters.in_flight))
            self.assertEqual(0, self.briefs())
            await wire.until(b"\r\n\r\n")
            wire.send(OK)
            self.assertIn(b"ok", await client.end())


class GrownTests(BriefCase):
    """Requests that start on the fast path and then need the general path."""

    async def test_an_answer_in_parts(self) -> None:
        """A response may arrive in any number of reads."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        for byte in OK:
            wire.send(bytes([byte]))
            await self.settle()
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(2)

    async def test_chunked_response_is_relayed(self) -> None:
        wire = await self.warm()
        client, _ = await self.asked(wire)
        wire.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n")
        self.assertIn(b"chunked", await client.until(b"2\r\nok\r\n"))
        wire.send(b"0\r\n\r\n")
        self.assertEqual(b"0\r\n\r\n", await client.end())
        self.check_books(2)

    async def test_interim_response_reaches_the_client(self) -> None:
        wire = await self.warm()
        client, _ = await self.asked(wire)
        wire.send(b"HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n")
        self.assertEqual(
            b"HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n", await client.until(b"\r\n\r\n")
        )
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(2)

    async def test_a_malformed_answer(self) -> None:
        """A malformed response becomes a 502."""
        for answer in (b"HTTP/1.1 200 OK\r\nA : b\r\n\r\n", b"220 ready\r\n\r\n"):
            wire = await self.warm()
            client, _ = await self.asked(wire)
            wire.send(answer)
            self.assertIn(b"HTTP/1.1 502 Bad Gateway\r\n", await client.end())
            await wire.end()
        self.check_books(4)

    async def test_more_than_the_answer(self) -> None:
        """An upstream connection that sends data after the response is not reused."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        wire.send(OK + OK)
        self.assertEqual(CLOSING_OK, await client.end())
        await wire.end()
        self.check_books(2)

    async def test_an_end_without_an_answer(self) -> None:
        """If the app closes without responding, the request is retried on a new connection."""
        for abort in (False, True):
            wire = await self.warm()
            client, _ = await self.asked(wire)
            self.assertEqual(1, self.briefs())
            if abort:
                wire.abort()
            else:
                wire.close()
            await self.eventually(lambda: not self.briefs())
            self.clock.advance(limits.RETRY_PAUSE_SECONDS)
            again = await self.backend.next()
            self.assertIn(b"GET /a?b HTTP/1.1\r\n", await again.until(b"\r\n\r\n"))
            again.send(OK)
            self.assertEqual(CLOSING_OK, await client.end())
            again.close()
            await self.settle()
        self.check_books(4)

    async def test_a_connection_that_ended(self) -> None:
        """An idle upstream connection is not used if it has closed unnoticed."""
        wire = await self.warm()
        client = await self.client()
        context = self.proxy.context
        (idle,) = (one for one in context.live if isinstance(one, UpstreamConnection))
        context.reactor.removeReader(idle)
        wire.close()
        await self.settle()
        client.send(CLOSE)
        again = await self.backend.next()
        await again.until(b"\r\n\r\n")
        again.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(2)

    async def test_a_long_wait(self) -> None:
        """During a long wait, the proxy starts watching the client and notices a disconnect."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        self.advance(limits.WATCH_SECONDS + 1)
        self.assertEqual(0, self.briefs())
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        wire = await self.warm()
        client, _ = await self.asked(wire)
        self.assertEqual(1, self.briefs())
        self.advance(limits.WATCH_SECONDS + 1)
        client.abort()
        await wire.end()
        self.check_books(4)

    async def test_a_late_answer(self) -> None:
        """A response that takes an hour still reaches the client."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        for _ in range(60):
            self.advance(60)
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(2)

    async def test_a_client_that_is_gone(self) -> None:
        """If the client has disconnected, the upstream connection is still reused."""
        wire = await self.warm()
        client, _ = await self.asked(wire)
        client.abort()
        await self.settle()
        wire.send(OK)
        await self.eventually(lambda: not self.briefs())
        client, _ = await self.asked(wire)
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(3)

    async def test_request_is_logged_with_the_settings_at_its_response(self) -> None:
        """Each request is logged with the settings in effect when its response arrives."""
        wire = await self.warm()
        log = Lines()
        traffic = self.proxy.context.traffic.of("site")
        client, _ = await self.asked(wire)
        traffic.configure("combined", log)
        for number in range(1, 3):
            self.clock.advance(0.25)
            wire.send(OK)
            await client.end()
            self.assertEqual(number, len(log.records))
            record = log.records[-1]
            self.assertEqual(
                ("/a?b", 200, 2, "pipe", 0.25),
                (record.target, record.status, record.size, record.via, record.seconds),
            )
            client, _ = await self.asked(wire)
            self.assertEqual(1, self.briefs())
        wire.send(OK)
        await client.end()
        self.check_books(4)

    async def test_shutdown_waits_for_responses_up_to_the_drain_timeout(self) -> None:
        """Shutdown waits for fast-path responses, up to the usual drain timeout."""
        wire = await self.warm()
        answered, _ = await self.asked(wire)
        silent = await self.client()
        silent.send(CLOSE)
        await self.eventually(lambda: self.proxy.context.counters.in_flight == 2)
        stopped = self.proxy.stopService()
        await self.settle()
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await answered.end())
        self.assertFalse(stopped.called)
        self.clock.advance(limits.DRAIN_SECONDS + 1)
        await stopped
        await silent.end()


class SlowClientTests(BriefCase):
    """A client with small socket buffers that doesn't read."""

    def make_proxy(self) -> ProxyAlone:
        http = bind(LOOPBACK, 0, what="test")
        http.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SMALL_BUFFER_BYTES)
        self.port = http.getsockname()[1]
        return ProxyAlone(reactor, self.clock, self.pool, [http])

    async def test_a_slow_client(self) -> None:
        """A response that doesn't fit the socket buffer still reaches the client in full."""
        wire = await self.warm()
        body = b"x" * 60_000
        with socket.create_connection((LOOPBACK, self.port)) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER_BYTES)
            client.setblocking(False)
            client.send(CLOSE)
            await wire.until(b"\r\n\r\n")
            self.assertEqual(1, self.briefs())
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
            await self.eventually(lambda: not self.proxy.context.counters.in_flight)
            self.check_books(2)
            got = bytearray()

            def ended() -> bool:
                try:
                    data = client.recv(65_536)
                except BlockingIOError:
                    return False
                got.extend(data)
                return not data

            await self.eventually(ended)
        self.assertTrue(got.endswith(b"\r\n\r\n" + body))


class PlainUpstreamTests(BriefCase):
    """The fast path with a TCP upstream."""

    pipe = False

    async def test_app_gets_the_client_address_and_the_request_is_counted(self) -> None:
        """The app gets X-Forwarded-For, and the request is counted for its worker."""
        wire = await self.warm()
        client, head = await self.asked(wire)
        self.assertEqual(1, self.briefs())
        self.assertIn(b"\r\nX-Forwarded-For: 127.0.0.1\r\n", head)
        self.assertNotIn(b"X-Ood", head)
        wire.send(OK)
        self.assertEqual(CLOSING_OK, await client.end())
        self.check_books(2)
        traffic = self.proxy.context.traffic.of("site")
        self.assertEqual(2, sum(traffic.worker(0).classes))
