"""Proxying to external servers: forwarding, balancing and sticky sessions."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

from twisted.internet import reactor

from tests.proxy.external import GET, HOST, OK, POST, Backend, RemoteTestCase


class RemoteTests(RemoteTestCase):
    async def test_server_gets_the_client_address_over_a_reused_connection(self) -> None:
        """The server gets the request with X-Forwarded-For, and its connection is reused."""
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        client.send(GET)
        wire = await server.next()
        head = await wire.until(b"\r\n\r\n")
        self.assertIn(b"X-Forwarded-For: 127.0.0.1\r\n", head)
        self.assertNotIn(b"X-Ood", head)
        wire.send(OK)
        await client.until(b"ok")
        client.send(GET)
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        await client.until(b"ok")
        self.assertEqual(1, server.count)
        (status,) = self.external.status().upstreams
        self.assertEqual((2, 0, 0), (status.requests, status.failures, status.busy))

    async def test_destination_is_rewritten_to_the_scheme_of_the_server(self) -> None:
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        target = b"Destination: %b://site.localhost/b\r\n"
        client.send(b"MOVE /a HTTP/1.1\r\n" + HOST + target % b"https" + b"\r\n")
        self.assertIn(target % b"http", await self.answered(server, client))

    async def test_max_forwards_is_decremented_and_answered_at_zero(self) -> None:
        """Max-Forwards of OPTIONS is decremented; at 0 the proxy answers OPTIONS and TRACE."""
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        for method, left, status in ((b"OPTIONS", b"0", b"200"), (b"TRACE", b"0", b"405")):
            client.send(b"%b / HTTP/1.1\r\n%bMax-Forwards: %b\r\n\r\n" % (method, HOST, left))
            self.assertIn(b" %b " % status, await client.response())
        for method, left in ((b"OPTIONS", b"2"), (b"GET", b"3")):
            client.send(b"%b / HTTP/1.1\r\n%bMax-Forwards: 3\r\n\r\n" % (method, HOST))
            self.assertIn(b"\r\nMax-Forwards: %b\r\n" % left, await self.answered(server, client))

    async def test_a_host_of_its_own(self) -> None:
        """With ``host=``, the server gets its own name, and its redirects are mapped back."""
        server, address = self.server()
        self.upstreams(f"{address} host=b.example")
        client = await self.client()
        target = b"Destination: https://site.localhost/b\r\n"
        client.send(b"MOVE /a HTTP/1.1\r\n" + HOST + target + b"\r\n")
        wire = await server.next()
        head = await wire.until(b"\r\n\r\n")
        for field in (
            b"Host: b.example",
            b"X-Forwarded-Host: site.localhost",
            b"Destination: http://b.example/b",
        ):
            self.assertIn(b"\r\n" + field + b"\r\n", head)
        moved = b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\nLocation: %b\r\n\r\n"
        wire.send(moved % b"https://b.example/b?c")
        answer = await client.until(b"\r\n\r\n")
        self.assertEqual(moved % b"http://site.localhost/b?c", answer)
        client.send(GET)
        await wire.until(b"\r\n\r\n")
        wire.send(moved % b"https://c.example/")
        self.assertIn(b"Location: https://c.example/\r\n", await client.until(b"\r\n\r\n"))

    async def test_a_unix_socket(self) -> None:
        """A server may listen on a unix socket."""
        server, path = Backend(), str(Path(tempfile.mkdtemp()) / "s")
        self.addCleanup(reactor.listenUNIX(path, server).stopListening)
        self.upstreams(f"unix:{path}")
        client = await self.client()
        client.send(GET)
        head = await self.answered(server, client)
        self.assertIn(b"X-Forwarded-For: 127.0.0.1\r\n", head)

    async def test_no_unix_socket(self) -> None:
        """A missing Unix socket, which fails at once, is skipped like any unreachable server."""
        server, address = self.server()
        self.upstreams("unix:/nonexistent/socket weight=1000", address)
        for _ in range(2):
            client = await self.client()
            client.send(POST)
            await self.answered(server, client)

    async def test_round_robin_alternates_even_on_keep_alive_connections(self) -> None:
        """With roundRobin the servers alternate, even on keep-alive connections."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first, second, balance="roundRobin")
        client = await self.client()
        client.send(GET)
        await self.answered(one, client)
        client.send(GET)
        await self.answered(two, client)
        client.send(GET * 2)
        await self.settle()
        self.assertEqual([1, 1], [one.count, two.count])
        self.assertEqual([2, 1], [u.requests + u.busy for u in self._statuses()])

    def _statuses(self) -> Any:
        return self.external.status().upstreams

    async def test_busy_server_gets_no_requests_while_the_other_is_idle(self) -> None:
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first, second)
        slow = await self.client()
        slow.send(GET)
        await self.eventually(lambda: one.count + two.count == 1)
        idle = two if one.count else one
        for _ in range(3):
            client = await self.client()
            client.send(GET)
            await self.answered(idle, client)

    async def test_open_websocket_keeps_its_server_busy(self) -> None:
        """A WebSocket is tunnelled to one server, which counts as busy while it is open."""
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        client.send(b"GET /chat HTTP/1.1\r\n" + HOST + upgrade + b"early")
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + upgrade + b"hello")
        await client.until(b"\r\n\r\nhello")
        await wire.until(b"early")
        self.advance(1000)
        client.send(b"x")
        await wire.until(b"x")
        self.assertEqual(1, self.external.status().upstreams[0].busy)
        client.close()
        await wire.end()
        await self.eventually(lambda: not self.external.status().upstreams[0].busy)

    async def test_stopped_app_responds_with_503_until_started(self) -> None:
        """A stopped app responds with 503, and serves requests again once started."""
        server, address = self.server()
        self.upstreams(address, running=False)
        self.assertEqual("stopped", self.external.status().state)
        client = await self.client()
        client.send(GET)
        self.assertIn(b"503 Service Unavailable", await client.response())
        self.upstreams(address)
        client.send(GET)
        await self.answered(server, client)

    async def test_a_server_that_is_taken_away(self) -> None:
        """A server that is removed from the document gets no more requests."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first)
        client = await self.client()
        client.send(GET)
        await self.answered(one, client)
        self.upstreams(second)
        client.send(GET)
        await self.answered(two, client)
        self.assertEqual({second: "online"}, self.states())


class StayingTests(RemoteTestCase):
    async def where(self, one: Backend, two: Backend, request: bytes) -> tuple[Backend, bytes]:
        """Return the server that got the request, and the response."""
        client = await self.client()
        client.send(request)
        every = one.every, two.every
        await self.eventually(lambda: any(wire.data for wires in every for wire in wires))
        server = one if any(wire.data for wire in one.every) else two
        wire = next(wire for wire in server.every if wire.data)
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        return server, await client.until(b"\r\n\r\nok")

    async def test_cookie_pins_a_client_to_a_server(self) -> None:
        """A cookie pins a client to a server; if that is removed, the client gets a new cookie."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first, second, balance="cookie")
        server, answer = await self.where(one, two, GET)
        value = answer.split(b"ood-worker=")[1].split(b";")[0]
        again = GET.replace(b"\r\n\r\n", b"\r\nCookie: ood-worker=" + value + b"\r\n\r\n")
        for _ in range(4):
            found, answer = await self.where(one, two, again)
            self.assertIs(server, found)
            self.assertNotIn(b"Set-Cookie", answer)
        self.upstreams(second if server is one else first, balance="cookie")
        found, answer = await self.where(one, two, again)
        self.assertIsNot(server, found)
        self.assertIn(b"Set-Cookie: ood-worker=", answer)
        self.assertNotIn(value, answer)
        self.upstreams(first, second, balance="cookie")
        self.assertIs(server, (await self.where(one, two, again))[0])

    async def test_address_maps_to_the_same_server_while_it_is_available(self) -> None:
        """A client address maps to the same server as long as that server is available."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first, second, balance="ipHash")
        server, answer = await self.where(one, two, GET)
        self.assertNotIn(b"Set-Cookie", answer)
        for _ in range(4):
            self.assertIs(server, (await self.where(one, two, GET))[0])
        nobody = self.nobody()
        kept = second if server is one else first
        self.upstreams(nobody, kept, sticky="ip", balance="leastConn", max_fails=1)
        for _ in range(3):
            self.assertIsNot(server, (await self.where(one, two, GET))[0])
