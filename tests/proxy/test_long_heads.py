"""Request heads over the default limit, for apps that accept them."""

from __future__ import annotations

from ood.proxy.core.grammar import HEAD_BYTES_CEILING, HEAD_BYTES_MAX
from tests.proxy.h2client import GET, OK, Http2TestCase
from tests.proxy.support import Wire

LONG = HEAD_BYTES_MAX * 2


def asking(size: int, host: bytes = b"site") -> bytes:
    """Return a request with a head of ``size`` bytes."""
    head = b"GET / HTTP/1.1\r\nHost: %b.localhost\r\nCookie: " % host
    return head.ljust(size - 4, b"c") + b"\r\n\r\n"


class LongHeadTests(Http2TestCase):
    async def asked_for(self, client: Wire, request: bytes, *, slowly: bool = False) -> int:
        """Send a request and return the length of the head that the app gets."""
        for at in range(0, len(request), 5_000 if slowly else len(request)):
            client.send(request[at : at + (5_000 if slowly else len(request))])
            await self.settle()
        wire = await self.backend.next()
        head = await wire.until(b"\r\n\r\n")
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        await client.until(b"hello")
        return len(head)

    async def test_an_app_that_takes_them(self) -> None:
        """A long head is accepted as the first or a later request, whole or in parts."""
        self.app.backends[0].worker.head_bytes = LONG
        for slowly in (False, True):
            client = await self.client()
            for _ in range(2):
                self.assertGreater(
                    await self.asked_for(client, asking(LONG), slowly=slowly), 32_000
                )
            client.send(asking(LONG + 1))
            self.assertIn(b"431 Request Header Fields Too Large", await client.end())

    async def test_higher_limit_of_one_app_does_not_apply_to_others(self) -> None:
        """One app's higher limit doesn't apply to other apps, and is capped by the ceiling."""
        self.converge("site", "other")
        self.pool.add("other", self.app.backends[0].address)
        self.app.backends[0].worker.head_bytes = HEAD_BYTES_CEILING * 9
        for request in (asking(LONG, b"other"), asking(HEAD_BYTES_CEILING + 1)):
            client = await self.client()
            client.send(request)
            self.assertIn(b"431 Request Header Fields Too Large", await client.response())
        self.assertEqual(0, self.backend.count)

    async def test_oversized_http2_head_gets_431_and_keeps_the_connection(self) -> None:
        """Over HTTP/2 an oversized head gets 431 and the connection stays usable."""
        client = await self.h2()
        long = [*GET, *((b"x-%d" % number, b"#" * 5_000) for number in range(6))]
        self.assertEqual((await client.answer(client.request(long))).status, 431)
        self.app.backends[0].worker.head_bytes = LONG
        number = client.request(long)
        wire = await self.asked()
        wire.send(OK)
        self.assertEqual((await client.answer(number)).status, 200)

    async def test_http2_with_many_cookies(self) -> None:
        """Cookies, which browsers send as separate fields, count as one field."""
        client = await self.h2()
        number = client.request([*GET, *([(b"cookie", b"a=b")] * 400)])
        wire = await self.asked()
        wire.send(OK)
        self.assertEqual((await client.answer(number)).status, 200)
