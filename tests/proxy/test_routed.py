from __future__ import annotations

from ood.proxy.core.forward import Peer
from ood.proxy.core.framing import CHUNKED
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import BodyFilter, ResponseChange, RoutedRequest
from ood.proxy.rules.engine import RuleEngine
from tests.proxy.support import ProxyTestCase

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX-Old: 1\r\n\r\nhello"
HOST = b"Host: site.localhost\r\n"
GET = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"
CHUNKS = b"POST / HTTP/1.1\r\n" + HOST + b"Transfer-Encoding: chunked\r\n\r\n"


class AddField:
    """Replaces X-Old with X-New and leaves the body alone."""

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        fields = response.fields.replace(b"X-Old: 1\r\n", b"") + b"X-New: 2\r\n"
        return response.changed(fields), None


class Doubled:
    """Doubles every byte of the body and appends the original length."""

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        if not response.length:
            return response, None
        fields = response.fields.replace(b"Content-Length: 5\r\n", b"")
        return response.changed(fields, length=CHUNKED), Doubling()


class Doubling:
    def __init__(self) -> None:
        self.size = 0

    def feed(self, data: bytes) -> bytes:
        self.size += len(data)
        return bytes(byte for one in data for byte in (one, one))

    def end(self) -> bytes:
        return b"=%d" % self.size


class RoutedTestCase(ProxyTestCase):
    def rule(
        self,
        *changes: ResponseChange,
        body_bytes_max: int | None = None,
        page: LocalReply | None = None,
    ) -> None:
        """Make the rules decide every request this way."""

        class Rules(RuleEngine):
            def decide(
                _, app: str, request: Request, peer: Peer, *, again: bool = False
            ) -> RoutedRequest | LocalReply:
                self.assertFalse(again)
                return page or RoutedRequest(app, request, peer, changes, body_bytes_max)

        context = self.proxy.context
        self.patch(context, "rules", Rules(self.clock, context.background))
        self.patch(context, "direct", frozenset())  # apps listed here skip the rules


class ChangeTests(RoutedTestCase):
    async def test_header_change_leaves_the_body_unchanged(self) -> None:
        """A header change reaches the client and leaves the body unchanged."""
        self.rule(AddField())
        client = await self.client()
        await self.exchange(client, GET, OK)
        answer = await client.until(b"hello")
        self.assertEqual(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX-New: 2\r\n\r\nhello", answer)

    async def test_body_is_filtered_as_it_streams(self) -> None:
        """A body is filtered as it streams, and the connection stays usable."""
        self.rule(Doubled(), AddField())
        client = await self.client()
        wire, _ = await self.exchange(client, GET, OK[:-3])
        self.assertIn(b"Transfer-Encoding: chunked\r\n", await client.until(b"\r\n\r\n"))
        await client.until(b"4\r\nhhee\r\n")
        wire.send(b"llo")
        self.assertEqual(b"8\r\nlllloo=5\r\n0\r\n\r\n", await client.until(b"0\r\n\r\n"))
        client.send(GET)
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        self.assertIn(b"\r\n\r\n" + b"c\r\nhheelllloo=5\r\n", await client.until(b"=5\r\n"))

    async def test_a_filter_in_one_go(self) -> None:
        """A response that arrives in one read is filtered, and close-delimited for HTTP/1.0."""
        self.rule(Doubled())
        client = await self.client()
        await self.exchange(client, b"GET / HTTP/1.0\r\n" + HOST + b"\r\n", OK)
        self.assertTrue((await client.end()).endswith(b"close\r\n\r\nhheelllloo=5"))

    async def test_response_to_head_is_not_filtered(self) -> None:
        self.rule(Doubled())
        client = await self.client()
        await self.exchange(client, GET.replace(b"GET", b"HEAD"), OK[:-5])
        self.assertIn(b"Content-Length: 5\r\n", await client.until(b"\r\n\r\n"))
        await self.settle()
        self.assertEqual(b"", client.data)

    async def test_connection_stays_usable_after_a_local_answer(self) -> None:
        """The connection stays usable after a rule answers a request itself."""
        self.rule(page=LocalReply(404, "No."))
        client = await self.client()
        client.send(GET)
        await client.response()
        client.send(GET)
        await client.response()
        self.assertEqual(0, self.pool.connects)


class LargeBodyTests(RoutedTestCase):
    async def test_length_over_the_limit_gets_a_readable_413(self) -> None:
        """A Content-Length over the limit gets a 413 that the client can read without a reset."""
        self.rule(body_bytes_max=10)
        client = await self.client()
        client.send(b"POST / HTTP/1.1\r\n" + HOST + b"Content-Length: 1000000\r\n\r\n")
        client.send(b"x" * 1_000_000)
        answer = await client.end()
        self.assertTrue(answer.startswith(b"HTTP/1.1 413 Content Too Large\r\n"))
        self.assertIn(b"Connection: close\r\n", answer)
        self.assertFalse(client.reset)
        self.assertEqual(0, self.pool.connects)

    async def test_a_length_that_fits(self) -> None:
        """A body exactly at the limit is accepted."""
        self.rule(body_bytes_max=10)
        client = await self.client()
        request = b"POST / HTTP/1.1\r\n" + HOST + b"Content-Length: 10\r\n\r\n0123456789"
        await self.exchange(client, request, OK)
        await client.until(b"hello")

    async def test_chunked_body_gets_413_as_soon_as_it_exceeds_the_limit(self) -> None:
        """A chunked body gets 413, and the upstream is closed, as soon as it exceeds the limit."""
        self.rule(body_bytes_max=10)
        client = await self.client()
        client.send(CHUNKS + b"a\r\n0123456789\r\n")
        wire = await self.backend.next()
        await wire.until(b"789\r\n")
        client.send(b"1\r\nx\r\n")
        self.assertTrue((await client.end()).startswith(b"HTTP/1.1 413 "))
        await wire.end()

    async def test_chunks_after_the_reply(self) -> None:
        """If the response has begun when the body exceeds the limit, the connection is closed."""
        self.rule(body_bytes_max=10)
        client = await self.client()
        client.send(CHUNKS + b"a\r\n0123456789\r\n")
        wire = await self.backend.next()
        await wire.until(b"789\r\n")
        wire.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n!\r\n")
        await client.until(b"!\r\n")
        client.send(b"1\r\nx\r\n")
        self.assertEqual(b"", await client.end())
        await wire.end()

    async def test_broken_chunks_after_the_reply(self) -> None:
        """An error page is never inserted into a response that has begun."""
        client = await self.client()
        client.send(CHUNKS)
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n!\r\n")
        await client.until(b"!\r\n")
        client.send(b"no size\r\n")
        self.assertEqual(b"", await client.end())
        await wire.end()
