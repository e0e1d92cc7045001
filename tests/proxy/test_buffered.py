"""Request buffering: the app gets the complete body, with a Content-Length."""

from __future__ import annotations

from ood.proxy import limits
from ood.proxy.bufferbudget import BufferBudget
from tests.proxy.external import GET, HOST, POST, RemoteTestCase
from tests.proxy.support import Wire

CHUNKED = b"POST / HTTP/1.1\r\n" + HOST + b"Transfer-Encoding: chunked\r\n\r\n"
BODY = b"2\r\nab\r\n1\r\nc\r\n0\r\n\r\n"
OLD = b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok"
DEMANDING = b"HTTP/1.1 411 Length Required\r\nContent-Length: 2\r\n\r\nno"


class BufferedTests(RemoteTestCase):
    async def test_servers_without_chunks(self) -> None:
        """A server that turns out not to support chunked requests gets buffered ones instead."""
        for asked, answer in ((GET, OLD), (CHUNKED + BODY, DEMANDING)):
            server, address = self.server()
            self.upstreams(address)
            client = await self.client()
            client.send(asked)
            wire = await server.next()
            await wire.until(b"\r\n\r\n")
            wire.send(answer)
            wire.close()
            await client.response()
            client.send(CHUNKED + BODY)
            await self.gets_length(await server.next(), client)
            self.assertTrue(self.shared[-1].needs_length)  # shared with the other edges

    async def gets_length(self, wire: Wire, client: Wire) -> None:
        head = await wire.until(b"\r\n\r\n")
        self.assertIn(b"\r\nContent-Length: 3\r\n", head)
        self.assertNotIn(b"Transfer-Encoding", head)
        self.assertEqual(b"abc", await wire.take(3))
        wire.send(OLD)
        await client.until(b"ok")

    async def test_app_gets_nothing_until_the_whole_body_has_arrived(self) -> None:
        """With request buffering, the app gets nothing until the whole body has arrived."""
        server, address = self.server()
        self.upstreams(address, request_buffering=True)
        for whole in (CHUNKED + BODY, POST):
            client = await self.client()
            client.send(whole[:-1])
            await self.settle()
            self.assertEqual([], server.wires)
            client.send(whole[-1:])
            if whole is POST:
                await self.answered(server, client)
            else:
                await self.gets_length(await server.next(), client)

    async def test_continue_comes_from_ood_and_not_again_from_the_app(self) -> None:
        """A client that waits for 100 Continue gets it from ood, and not again from the app."""
        server, address = self.server()
        self.upstreams(address, request_buffering=True)
        client = await self.client()
        client.send(POST.replace(b"\r\n\r\nhi", b"\r\nexpect: 100-Continue\r\n\r\n"))
        await self.settle()
        self.assertEqual(b"HTTP/1.1 100 Continue\r\n\r\n", client.data)
        client.send(b"hi")
        self.assertNotIn(b"expect", await self.answered(server, client))

    async def test_empty_chunked_body_gets_a_length_of_zero(self) -> None:
        server, address = self.server()
        self.upstreams(address, request_buffering=True)
        client = await self.client()
        client.send(CHUNKED + b"0\r\n\r\n")
        self.assertIn(b"\r\nContent-Length: 0\r\n", await self.answered(server, client))

    async def test_body_over_the_limit_is_refused_or_streamed(self) -> None:
        """Over the limit, a chunked body is refused and a body of known length is streamed."""
        server, address = self.server()
        self.upstreams(address, request_buffering=True)
        self.patch(limits, "BUFFERED_BODY_BYTES_MAX", 2)
        client = await self.client()
        client.send(CHUNKED + BODY)
        self.assertIn(b" 411 Length Required\r\n", await client.response())
        client = await self.client()
        client.send(POST.replace(b": 2", b": 3"))
        wire = await server.next()
        self.assertIn(b"Content-Length: 3", await wire.until(b"hi"))

    async def test_largest_body_is_refused_when_the_budget_is_exceeded(self) -> None:
        """When the total buffer budget is exceeded, the largest body is refused."""
        _, address = self.server()
        self.upstreams(address, request_buffering=True)
        self.proxy.context.buffers = BufferBudget(self.clock, limit=4)
        clients = [await self.client() for _ in range(3)]
        for client, length in zip(clients, (1, 2, 2), strict=True):
            client.send(CHUNKED + b"%d\r\n%b\r\n" % (length, b"a" * length))
            await self.settle()
        self.assertIn(b" 503 ", await clients[1].response())
        self.assertEqual(3, self.proxy.context.buffers.total)
        for client in clients:
            client.abort()
        await self.eventually(lambda: not self.proxy.context.buffers.total)
