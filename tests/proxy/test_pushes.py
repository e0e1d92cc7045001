"""Push webhooks: ood handles them itself, in full, and only at a known path."""

from __future__ import annotations

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.interfaces import IPushHooks
from ood.model.deployment.pushes import ADDRESS, BODY_BYTES_MAX
from tests.proxy.h2client import GET, Http2TestCase

KNOWN = f"{ADDRESS}known".encode()
HEAD = b"%b %b HTTP/1.1\r\nHost: site.localhost\r\nX-Signature: abc\r\n"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


@implementer(IPushHooks)
class Hooks:
    """Accepts every webhook at one path."""

    def __init__(self) -> None:
        self.taken: list[tuple[str, bytes, bytes]] = []

    def knows(self, app: str, target: bytes) -> bool:
        return target == KNOWN

    def take(self, app: str, fields: bytes, body: bytes) -> Deferred[tuple[int, str]]:
        self.taken.append((app, fields, body))
        return succeed((202, "taken"))


class PushTests(Http2TestCase):
    def setUp(self) -> None:
        super().setUp()
        self.hooks = Hooks()
        self.proxy.context.pushes = self.hooks

    async def test_hook_gets_the_whole_body_and_the_app_nothing(self) -> None:
        """The hook gets the whole body with any framing, and the app never sees the request."""
        chunked = b"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n"
        for framed in (b"Content-Length: 5\r\n\r\nhello", chunked):
            client = await self.client()
            client.send(HEAD % (b"POST", KNOWN) + framed)
            self.assertTrue((await client.response()).startswith(b"HTTP/1.1 202 Accepted"))
            app, fields, body = self.hooks.taken.pop()
            self.assertEqual((app, body), ("site", b"hello"))
            self.assertIn(b"X-Signature: abc\r\n", fields)
        streams = await self.h2()
        post = {**dict(GET), b":method": b"POST", b":path": KNOWN}
        number = streams.request(list(post.items()), b"hello")
        self.assertEqual((await streams.answer(number)).body, b"taken\n")
        self.assertEqual(self.hooks.taken.pop()[2], b"hello")
        self.assertEqual(self.backend.count, 0)

    async def test_post_without_a_body_reaches_the_hook_once(self) -> None:
        client = await self.client()
        for framed in (b"\r\n", b"Content-Length: 0\r\n\r\n"):
            client.send(HEAD % (b"POST", KNOWN) + framed)
            self.assertTrue((await client.response()).startswith(b"HTTP/1.1 202 Accepted"))
        streams = await self.h2()
        number = streams.request(list({**dict(GET), b":method": b"POST", b":path": KNOWN}.items()))
        self.assertEqual((await streams.answer(number)).body, b"taken\n")
        self.assertEqual([body for _, _, body in self.hooks.taken], [b""] * 3)

    async def test_get_and_oversized_bodies_are_refused(self) -> None:
        """A GET gets 405, and an oversized body 413."""
        client = await self.client()
        client.send(HEAD % (b"GET", KNOWN) + b"\r\n")
        self.assertTrue((await client.response()).startswith(b"HTTP/1.1 405 "))
        client.send(HEAD % (b"POST", KNOWN) + b"Content-Length: %d\r\n\r\n" % (2 * BODY_BYTES_MAX))
        client.send(bytes(BODY_BYTES_MAX + 1))
        self.assertTrue((await client.response()).startswith(b"HTTP/1.1 413 "))
        self.assertEqual(self.hooks.taken, [])

    async def test_other_paths_go_to_the_app(self) -> None:
        client = await self.client()
        client.send(HEAD % (b"GET", KNOWN + b"x") + b"\r\n")
        wire = await self.backend.next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        await client.until(b"ok")
