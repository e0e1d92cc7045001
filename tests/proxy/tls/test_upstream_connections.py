from __future__ import annotations

from typing import Any

from ood.proxy import limits
from ood.proxy.core import tls_errors
from tests.proxy.external import GET, OK, POST
from tests.proxy.support import Wire
from tests.proxy.tls.upstream import GOOD, OutgoingTestCase, Settings, raw


class ConnectionTests(OutgoingTestCase):
    async def server_and_wire(self, request: bytes = GET, **keys: Any) -> tuple[Wire, Wire]:
        """Send a request; return the client and the server's connection once the head arrives."""
        self.tls_server, address = self.secure(Settings(GOOD))
        self.upstreams(f"{address} caFile={self.ca}", **keys)
        client = await self.client()
        client.send(request)
        wire = await self.tls_server.next()
        await wire.until(b"\r\n\r\n")
        return client, wire

    def reason(self) -> str:
        return self.external.status().upstreams[0].reason

    async def test_an_orderly_end(self) -> None:
        """A close-delimited body is complete if it ends with close_notify."""
        client, wire = await self.server_and_wire()
        wire.send(b"HTTP/1.1 200 OK\r\n\r\nall of it")
        wire.close()
        await client.until(b"0\r\n\r\n")
        self.assertEqual("", self.reason())

    async def test_body_cut_without_close_notify_is_visibly_truncated(self) -> None:
        """Without close_notify a close-delimited body is truncated, and the client can tell."""
        client, wire = await self.server_and_wire(max_fails=1)
        wire.send(b"HTTP/1.1 200 OK\r\n\r\na part of it")
        await client.until(b"a part of it")
        raw(wire).loseConnection()
        rest = await client.end()
        self.assertNotIn(b"0\r\n\r\n", rest)
        self.assertEqual(tls_errors.ENDED, self.reason())

    async def test_a_kept_connection_that_ends(self) -> None:
        """No request is lost when an idle connection closes, with or without close_notify."""
        client, wire = await self.server_and_wire()
        wire.send(OK)
        await client.until(b"ok")
        for end in (lambda one: raw(one).loseConnection(), Wire.close, Wire.abort):
            client.send(GET)
            if wire.over:
                wire = await self.tls_server.next()
            await wire.until(b"\r\n\r\n")
            wire.send(OK)
            await client.until(b"ok")
            end(wire)
            await wire.end()
        client.send(GET)
        wire = await self.tls_server.next()
        await wire.until(b"\r\n\r\n")
        self.assertEqual(0, self.external.status().upstreams[0].failures)

    async def test_a_request_on_a_connection_that_is_cut(self) -> None:
        """A request is retried on a new connection if a reused one closes without responding."""
        client, wire = await self.server_and_wire()
        wire.send(OK)
        await client.until(b"ok")
        client.send(GET)
        await wire.until(b"\r\n\r\n")
        raw(wire).loseConnection()
        wire = await self.tls_server.next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        await client.until(b"ok")
        self.assertEqual(0, self.external.status().upstreams[0].failures)

    async def test_a_slow_handshake(self) -> None:
        """If a server's handshake times out, another server gets the request."""
        (silent, first), (server, second) = self.server(), self.secure(Settings(GOOD))
        self.upstreams(
            f"https://{first} weight=1000 verify=false", f"{second} caFile={self.ca}", max_fails=1
        )
        client = await self.client()
        client.send(POST)
        wire = await silent.next()
        await wire.take(5)
        self.advance(limits.UPSTREAM_HANDSHAKE_SECONDS + 1)
        await self.answered(server, client)
        reasons = [one.reason for one in self.external.status().upstreams]
        self.assertEqual(["its TLS handshake took longer than 5 s", ""], reasons)
        await wire.end()

    async def test_a_client_that_leaves_in_the_handshake(self) -> None:
        """A client that disconnects during the upstream handshake leaves nothing behind."""
        silent, address = self.server()
        self.upstreams(f"https://{address} verify=false")
        client = await self.client()
        client.send(GET)
        wire = await silent.next()
        await wire.take(5)
        self.advance(limits.WATCH_SECONDS + 1)
        client.abort()
        await wire.end()
        self.assertEqual(0, self.external.status().upstreams[0].busy)

    async def test_bodies_spanning_many_records_arrive_intact(self) -> None:
        """Bodies spanning many records arrive intact in both directions."""
        data = bytes(range(251)) * 20_000
        head = b"POST / HTTP/1.1\r\nHost: site.localhost\r\nContent-Length: %d\r\n\r\n"
        client, wire = await self.server_and_wire(head % len(data) + data)
        self.assertEqual(data, await wire.take(len(data)))
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(data) + data)
        await client.until(b"\r\n\r\n")
        self.assertEqual(data, await client.take(len(data)))

    async def test_a_client_that_does_not_read(self) -> None:
        """The proxy stops reading from the server while the client doesn't read."""
        client, wire = await self.server_and_wire()
        client.transport.pauseProducing()  # type: ignore[union-attr]
        size = 60_000_000
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + bytes(size))
        live = self.proxy.context.live
        await self.eventually(lambda: any(getattr(one, "backlog", 0) for one in live))
        await self.settle()
        kept = max(getattr(one, "backlog", 0) for one in live)
        self.assertLess(kept, 1_000_000)
        client.transport.resumeProducing()  # type: ignore[union-attr]
        await client.until(b"\r\n\r\n")
        self.assertEqual(size, len(await client.take(size)))

    async def test_tunnel_carries_data_both_ways_and_closes_cleanly(self) -> None:
        """A tunnel carries data both ways and passes on a clean close."""
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        asked = b"GET /chat HTTP/1.1\r\nHost: site.localhost\r\n" + upgrade
        client, wire = await self.server_and_wire(asked + b"early")
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + upgrade + b"hello")
        await client.until(b"\r\n\r\nhello")
        await wire.until(b"early")
        self.advance(1000)
        client.send(b"x" * 100_000)
        await wire.take(100_000)
        wire.send(b"y" * 100_000)
        await client.take(100_000)
        wire.close()
        await client.end()
        self.assertFalse(client.reset)

    async def test_a_websocket_that_is_cut(self) -> None:
        """The client is reset if the server's end of the tunnel closes without close_notify."""
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        asked = b"GET /chat HTTP/1.1\r\nHost: site.localhost\r\n" + upgrade
        client, wire = await self.server_and_wire(asked)
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + upgrade + b"hello")
        await client.until(b"\r\n\r\nhello")
        raw(wire).loseConnection()
        await client.end()
        self.assertTrue(client.reset)

    async def test_health_checks_use_tls_and_report_certificate_problems(self) -> None:
        """Health checks use TLS, with or without a path, and report certificate problems."""
        server, address = self.secure(Settings(GOOD))
        keys: dict[str, Any] = {"health_interval": 1000, "max_fails": 1}
        self.upstreams(f"{address} caFile={self.ca}", health_path="/well", **keys)
        settled = self.external.when_settled()
        wire = await server.next()
        self.assertIn(b"GET /well", await wire.until(b"\r\n\r\n"))
        wire.send(OK)
        await settled
        self.assertFalse((await wire.end()) or wire.reset)
        self.upstreams(f"{address} caFile={self.ca} serverName=api.example", **keys)
        await self.external.when_settled()
        self.assertEqual("online", self.external.status().state)
        self.upstreams(f"{address} caFile={self.ca} serverName=other.example", **keys)
        await self.assertFailure(self.external.when_settled(), Exception)
        self.assertIn("not for other.example", self.reason())
