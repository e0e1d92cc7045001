"""The queue in the real proxy, between raw clients and a raw backend."""

from __future__ import annotations

from typing import Any

from ood.model.document import App, Document
from ood.net.handoffmessages import Backlog
from ood.proxy.core.admission import fairqueue, policy
from ood.proxy.forwarding.abandoned import WAIT_SECONDS_MAX
from ood.traffic.queues import QueueCounts
from tests.proxy.h2client import Http2TestCase
from tests.proxy.support import Wire

OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
CRAWLER = "User-Agent: GPTBot/1.2\r\n"
UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n"


class QueueTests(Http2TestCase):
    def configure(self, **settings: Any) -> None:
        app = App(cwd="/", port=self.ports["site"], **settings)
        self.proxy.converge(Document(apps={"site": app}))

    async def flow(self) -> None:
        await self.settle()
        self.clock.advance(0)
        await self.settle()

    async def send(self, line: str, fields: str = "", body: str = "") -> Wire:
        client = await self.client()
        client.send(f"{line} HTTP/1.1\r\nHost: site.invalid\r\n{fields}\r\n{body}".encode())
        await self.flow()
        return client

    async def occupy(self, **settings: Any) -> Wire:
        """Fill the app's only place; return the backend's connection."""
        self.configure(concurrency=1, **settings)
        await self.send("GET /page")
        return await self.backend.next()

    async def finish(self, upstream: Wire, data: bytes = OK) -> None:
        upstream.send(data)
        await self.flow()

    def forwarded(self) -> list[bytes]:
        return [bytes(wire.data).split()[1] for wire in self.backend.wires]

    def counts(self) -> QueueCounts:
        return self.proxy.context.gates.take_counts()["site"]

    async def test_person_goes_before_an_earlier_crawler_and_keeps_the_body(self) -> None:
        upstream = await self.occupy()
        await self.send("GET /crawled", CRAWLER)
        person = await self.send("POST /form", "Content-Length: 3\r\n", "a=1")
        self.assertEqual(self.forwarded(), [])
        await self.finish(upstream)
        self.assertEqual(self.forwarded(), [b"/form"])
        self.assertTrue(self.backend.wires[0].data.endswith(b"\r\n\r\na=1"))
        await self.finish(self.backend.wires[0])
        self.assertIn(b" 200 ", await person.response())
        self.assertEqual(self.forwarded(), [b"/form", b"/crawled"])

    async def test_request_whose_client_has_left_is_not_forwarded(self) -> None:
        for cache in (False, True):
            upstream = await self.occupy(cache=cache)
            (await self.send("GET /closed")).close()
            (await self.send("GET /reset")).abort()
            await self.flow()
            await self.finish(upstream)
            self.advance(1)
            self.assertEqual((self.forwarded(), self.counts().abandoned), ([], 2))

    async def test_http2_streams_wait_and_can_be_cancelled(self) -> None:
        upstream, client = await self.occupy(), await self.h2()
        head = [(b":method", b"GET"), (b":scheme", b"http"), (b":authority", b"site.invalid")]
        cancelled, _ = (client.request([*head, (b":path", path)]) for path in (b"/1", b"/2"))
        await self.flow()
        client.h2.reset_stream(cancelled)
        client.flush()
        await self.flow()
        await self.finish(upstream)
        self.assertEqual(self.forwarded(), [b"/2"])

    async def test_only_a_crawler_is_refused_for_waiting_too_long(self) -> None:
        await self.occupy()
        crawler = await self.send("GET /item/7", CRAWLER)
        await self.send("GET /item/8", "X-Forwarded-For: 2001:db8::5\r\n")
        self.advance(policy.CRAWLER_WAIT_SECONDS + 1)
        self.assertRegex(await crawler.response(), rb"(?s)^HTTP/1.1 503 .*Retry-After: 30")
        counts = self.counts()
        self.assertEqual((counts.limit, counts.queued, counts.refused), (1, 1, 1))
        self.assertEqual(
            (counts.crawlers, counts.addresses, counts.routes),
            ({"GPTBot": 1}, {"2001:db8::/64": 1}, {"GET /item/:id": 2}),
        )

    async def test_assets_robots_and_websockets_pass_an_automatic_limit(self) -> None:
        for _ in range(policy.CRAWLER_RATE + 2):
            await self.send("GET /page", CRAWLER)
        await self.send("GET /spare", CRAWLER)
        before = self.forwarded()
        await self.send("GET /robots.txt", CRAWLER)
        await self.send("GET /logo.png?v=1", CRAWLER)
        await self.send("GET /ws", CRAWLER + UPGRADE)
        await self.send("GET /page?as=.png", CRAWLER)
        self.assertEqual(self.forwarded(), [*before, b"/robots.txt", b"/logo.png?v=1", b"/ws"])

    async def test_workers_backlog_holds_only_the_route_that_it_names(self) -> None:
        self.proxy.context.gates.backlog_reported("site", Backlog(900, "GET", "/shop/9"))
        for path in ("/shop/1", "/shop/2", "/shop/3", *["/shop/cart"] * 3):
            await self.send(f"GET {path}", "X-Forwarded-For: 192.0.2.1\r\n")
        self.assertEqual(self.forwarded(), [b"/shop/1", b"/shop/2", *[b"/shop/cart"] * 3])

    async def test_only_named_paths_and_own_checks_pass_a_fixed_limit(self) -> None:
        await self.occupy(concurrency_exempt=("/poll",))
        for path in ("/chart.png", "/poll?a", "/poll/7", "/polls", "/poll/../pdf"):
            await self.send(f"GET {path}")
        await self.send("GET /pdf", UPGRADE)
        await self.send("GET /health", "User-Agent: ood\r\n")
        self.assertEqual(self.forwarded(), [b"/poll?a", b"/poll/7", b"/health"])

    async def test_fixed_limit_holds_however_long_requests_take(self) -> None:
        upstream = await self.occupy()
        for _ in range(2):
            await self.send("GET /page")
            self.advance(12)
            await self.flow()
            self.assertEqual(self.forwarded(), [])
            await self.finish(upstream)
            upstream = await self.backend.next()

    async def test_fixed_limit_counts_a_request_whose_client_has_left(self) -> None:
        self.configure(concurrency=1)
        client = await self.send("GET /pdf")
        for leave in (Wire.close, Wire.abort):
            upstream = await self.backend.next()
            leave(client)
            client = await self.send("GET /pdf")
            for _ in range(4):
                self.advance(3)
                await self.flow()
            self.assertEqual(self.forwarded(), [])
            await self.finish(upstream)
            self.assertEqual(self.forwarded(), [b"/pdf"])

    async def test_place_of_an_abandoned_request_returns_if_the_app_never_answers(self) -> None:
        self.configure(concurrency=1)
        client = await self.send("GET /never")
        self.advance(3)
        client.abort()
        await self.send("GET /next")
        self.advance(WAIT_SECONDS_MAX + 3)
        await self.flow()
        self.assertEqual(self.forwarded(), [b"/never", b"/next"])

    async def test_websocket_frees_its_place_once_it_is_accepted(self) -> None:
        self.configure(concurrency=1)
        await self.send("GET /ws", UPGRADE)
        await self.send("GET /next")
        accepted = f"HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\n"
        await self.finish(await self.backend.next(), accepted.encode())
        self.assertEqual(self.forwarded(), [b"/next"])

    async def test_streamed_page_keeps_its_place_but_an_event_stream_does_not(self) -> None:
        head = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n"
        upstream = await self.occupy()
        await self.send("GET /events")
        await self.finish(upstream, head + b"\r\n")
        self.assertEqual(self.forwarded(), [])
        await self.finish(upstream, b"0\r\n\r\n")
        await self.send("GET /next")
        await self.finish(self.backend.wires[0], head + b"Content-Type: text/event-stream\r\n\r\n")
        self.assertEqual(self.forwarded(), [b"/events", b"/next"])

    async def test_full_queue_refuses_the_lowest_priority(self) -> None:
        self.patch(fairqueue, "BYTES_MAX", 1500)
        await self.occupy()
        crawler = await self.send("GET /" + "c" * 1000, CRAWLER)
        await self.send("GET /" + "p" * 1000)
        self.assertIn(b" 503 ", await crawler.response())
        self.assertEqual(self.counts().queued, 1)

    async def test_response_timeout_bounds_the_wait(self) -> None:
        upstream = await self.occupy(response_timeout=3000)
        await self.finish(upstream, b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n")
        client = await self.send("GET /late")
        self.advance(4)
        self.assertIn(b" 503 ", await client.response())

    async def test_crawlers_are_limited_until_the_setting_is_off(self) -> None:
        for number in range(policy.CRAWLER_RATE + 2):
            await self.send(f"GET /{number}", CRAWLER)
        self.assertIn(len(self.forwarded()), (policy.CRAWLER_PLACES, policy.CRAWLER_RATE))
        self.configure(concurrency="off")
        await self.flow()
        self.assertEqual(len(self.forwarded()), policy.CRAWLER_RATE + 2)
        self.assertEqual(self.counts().limit, 0)

    def test_proxy_processes_divide_a_fixed_limit(self) -> None:
        self.configure(concurrency=10)
        shares = []
        for rank in range(4):
            self.proxy.context.gates.share(rank, 4)
            shares.append(self.counts().limit)
        self.assertEqual(shares, [2, 2, 3, 3])
