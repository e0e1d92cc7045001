"""Connection-based authentication (NTLM, Negotiate) pins an upstream connection to one client."""

from __future__ import annotations

from ood.proxy.core.heads import parse_request
from ood.proxy.limits import UPSTREAM_IDLE_SECONDS
from tests.proxy.h2client import GET as GET2
from tests.proxy.h2client import Http2TestCase
from tests.proxy.support import Wire

GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
LOGIN = GET.replace(b"\r\n\r\n", b"\r\nAuthorization: %b TlRM\r\n\r\n")
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
OFFER = OK.replace(
    b"200 OK", b"401 Unauthorized\r\nWWW-Authenticate: Basic\r\nWWW-Authenticate: %b"
)


class LoginTests(Http2TestCase):
    async def asks(self, client: Wire, wire: Wire, request: bytes, answer: bytes = OK) -> None:
        """Send a request and answer it on the given upstream connection."""
        client.send(request)
        await wire.until(b"\r\n\r\n")
        wire.send(answer)
        await client.until(b"ok")

    async def test_pinned_connection_carries_only_requests_of_its_client(self) -> None:
        """A pinned connection carries only its client's requests and closes with that client."""
        for scheme in (b"NTLM", b"negotiate"):
            before = self.backend.count
            client, other = await self.client(), await self.client()
            client.send(LOGIN % scheme)
            wire = await self.backend.next()
            await self.asks(client, wire, b"")
            other.send(GET)
            second = await self.backend.next()
            await self.asks(other, second, b"")
            for _ in range(3):
                self.advance(70)
                await self.asks(client, wire, GET)
            self.assertEqual(2, self.backend.count - before)
            client.close()
            await wire.end()
            other.close()
            second.close()
            await self.settle()

    async def test_a_connection_that_was_shared_before(self) -> None:
        """A previously shared connection becomes exclusive once a client authenticates on it."""
        client, other = await self.client(), await self.client()
        other.send(GET)
        wire = await self.backend.next()
        await self.asks(other, wire, b"")
        await self.asks(client, wire, LOGIN % b"NTLM")
        other.send(GET)
        await self.asks(other, await self.backend.next(), b"")

    async def test_an_upstream_that_closes(self) -> None:
        """If the pinned connection closes, the next request uses a new, unauthenticated one."""
        client = await self.client()
        client.send(LOGIN % b"NTLM")
        wire = await self.backend.next()
        await self.asks(client, wire, b"")
        wire.close()
        await self.settle()
        client.send(GET)
        await self.asks(client, await self.backend.next(), b"")

    async def test_who_asks_once(self) -> None:
        """After a ``Connection: close`` or HTTP/2 request, the pinned connection is closed."""
        client = await self.client()
        client.send((LOGIN % b"NTLM").replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        wire = await self.backend.next()
        await self.asks(client, wire, b"")
        await wire.end()
        client = await self.h2()
        number = client.request([*GET2, (b"authorization", b"Negotiate abc")])
        wire = await self.asked()
        wire.send(OK)
        self.assertEqual((await client.answer(number)).body, b"ok")
        await wire.end()

    def test_ntlm_and_negotiate_are_recognised_in_any_spelling(self) -> None:
        """NTLM and Negotiate are recognised in any spelling and next to other credentials."""
        for value, binds in (
            (b"NTLM\tTlRM", True),
            (b"Basic eDp5\r\nAuthorization: NTLM TlRM", True),
            (b"Basic eDp5,negotiate abc", True),
            (b"Negotiated abc", False),
            (b"Bearer ntlm", False),
        ):
            request = parse_request(
                GET.replace(b"\r\n\r\n", b"\r\nAuthorization: %b\r\n\r\n" % value)
            )
            assert request is not None
            self.assertIs(binds, request.binds, value)

    async def test_an_upstream_that_offers(self) -> None:
        """An upstream's challenge pins the connection, whatever the client sends next."""
        client, other = await self.client(), await self.client()
        client.send(GET)
        wire = await self.backend.next()
        await self.asks(client, wire, b"", OFFER % b"Negotiate")
        other.send(GET)
        await self.asks(other, await self.backend.next(), b"")
        await self.asks(client, wire, GET)

    async def test_an_offer_that_is_not_taken(self) -> None:
        """A challenged connection expires when idle, since an app's connections are limited."""
        client = await self.client()
        client.send(GET)
        wire = await self.backend.next()
        await self.asks(client, wire, b"", OFFER % b"NTLM")
        self.advance(UPSTREAM_IDLE_SECONDS + 1)
        await wire.end()
        client.send(GET)
        await self.asks(client, await self.backend.next(), b"")

    async def test_an_upstream_that_offers_to_who_asks_once(self) -> None:
        """After a challenge to a ``Connection: close`` request, the upstream connection closes."""
        client, other = await self.client(), await self.client()
        other.send(GET)
        wire = await self.backend.next()
        await self.asks(other, wire, b"")
        once = GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
        await self.asks(client, wire, once, OFFER % b"NTLM")
        await wire.end()

    async def test_basic_and_bearer_leave_the_connection_shared(self) -> None:
        """Basic and Bearer apply to a single request, so the connection stays shared."""
        client, other = await self.client(), await self.client()
        client.send(LOGIN % b"Bearer")
        wire = await self.backend.next()
        await self.asks(client, wire, b"")
        await self.asks(other, wire, GET)
