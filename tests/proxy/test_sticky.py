from __future__ import annotations

import re

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend
from ood.model.document import App, Document
from ood.model.http.rules import Route
from ood.proxy.core import cookie
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Request, parse_request, parse_response
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.upstream.sticky import SessionAffinity
from ood.testing.workerpool import FakeBackend, FakeWorkerPool
from tests.proxy.support import ProxyTestCase, Server, Wire
from tests.support.ports import free_port

HOST = b"Host: site.localhost\r\n"
GET = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
SECRET = b"s" * 32
SET = re.compile(
    rb"Set-Cookie: ood-worker=([A-Za-z0-9_-]{24}); Path=/; HttpOnly; SameSite=Lax(; Secure)?\r\n"
)


class CookieTests(SynchronousTestCase):
    def sent(self, *lines: str) -> bytes:
        text = "".join(f"{line}\r\n" for line in ("GET / HTTP/1.1", "Host: a", *lines, ""))
        request = parse_request(text.encode())
        assert request is not None
        return cookie.read_value(request.fields)

    def test_cookie_is_found_in_any_position(self) -> None:
        """The cookie is found in any position, and lookalikes are ignored."""
        value = "A" * 24
        for line in (
            f"Cookie: ood-worker={value}",
            f"cookie:ood-worker={value}",
            f"Cookie: a=b; ood-worker={value}; c=d",
            f"COOKIE: a=b;ood-worker={value} ",
        ):
            self.assertEqual(value.encode(), self.sent(line), line)
        for line in (
            f"Cookie: xood-worker={value}",
            f"Cookie: ood-worker={value}A",
            f"Cookie: ood-worker={value[1:]}",
            f"Cookie: ood-worker={value[1:]}!",
            f"X-Cookie: ood-worker={value}",
            "Cookie: ood-worker=",
        ):
            self.assertEqual(b"", self.sent(line), line)

    @given(st.text(alphabet="ood-workerA=; ,\t", max_size=200))
    def test_result_is_empty_or_has_the_right_length(self, text: str) -> None:
        """The result is always empty or a value of the right length."""
        self.assertIn(len(self.sent(f"Cookie: {text}")), (0, 24))

    def test_cookie_maps_to_its_worker_or_the_successor(self) -> None:
        """A cookie maps to its worker, then to that worker's successor, never to another app."""
        old, new, other = Backend("site", 0), Backend("site", 0), Backend("site", 1)
        value = cookie.make_value(SECRET, old)
        old.accepting = False
        self.assertIs(old, cookie.find_worker(SECRET, [new, other, old], value))
        self.assertIs(new, cookie.find_worker(SECRET, [other, new], value))
        self.assertIsNone(cookie.find_worker(SECRET, [other], value))
        self.assertIsNone(cookie.find_worker(SECRET, [Backend("blog", 0)], value))
        self.assertIsNone(cookie.find_worker(b"t" * 32, [old, new], value))

    def test_nothing_is_told(self) -> None:
        """Two workers' cookie values differ in both halves."""
        first, second = (cookie.make_value(SECRET, Backend("site", number)) for number in (0, 1))
        self.assertNotEqual(first[:12], second[:12])
        self.assertNotEqual(first[12:], second[12:])

    def test_pages_of_other_sites(self) -> None:
        """Cross-site HTTPS requests get a ``SameSite=None`` cookie, which browsers send back."""
        for fields, attributes in (
            ("", "Lax; Secure"),
            ("Sec-Fetch-Site: same-origin\r\nOrigin: https://a.org\r\n", "Lax; Secure"),
            ("Sec-Fetch-Site: same-site\r\nOrigin: https://b.a.org\r\n", "Lax; Secure"),
            ("Sec-Fetch-Site: cross-site\r\n", "None; Secure; Partitioned"),
            ("Origin: https://A.org\r\n", "Lax; Secure"),
            ("Origin: https://b.org\r\n", "None; Secure; Partitioned"),
            ("Origin: capacitor://localhost\r\n", "None; Secure; Partitioned"),
            ("Origin: null\r\n", "None; Secure; Partitioned"),
        ):
            request = parse_request(f"GET / HTTP/1.1\r\nHost: a.org\r\n{fields}\r\n".encode())
            assert request is not None
            self.assertIn(f"SameSite={attributes}\r\n", self.cookie_for(request, b"https"), fields)
            self.assertIn("SameSite=Lax\r\n", self.cookie_for(request, b"http"), fields)

    def cookie_for(self, request: Request, scheme: bytes) -> str:
        """Return the fields of a response to a client that has no cookie yet."""
        sticky = SessionAffinity(SECRET)
        sticky.converge({"site": App(cwd="/", sticky="cookie")})
        affinity = sticky.affinity(RoutedRequest("site", request, Peer("::1", 1, scheme, 443)))
        response = parse_response(OK, to_head=False)
        assert affinity is not None and response is not None
        return affinity.with_cookie(response, Backend("site", 0), 0).fields.decode()


class StickyTestCase(ProxyTestCase):
    sticky = "cookie"

    def setUp(self) -> None:
        super().setUp()
        self.second = Server()
        self.app.backends.append(FakeBackend(Backend("site", 1), self.listen(self.second)))
        site = App(cwd="/", port=self.ports["site"], sticky=self.sticky)
        self.proxy.converge(Document(apps={"site": site}))

    async def ask(self, server: Server, client: Wire, request: bytes = GET) -> bytes:
        """Send a request that ``server`` gets on a new connection; return the response head."""
        client.send(request)
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        head = await client.until(b"\r\n\r\n")
        await client.take(2)
        return head

    def server(self, worker: int) -> Server:
        return (self.backend, self.second)[worker]

    def with_cookie(self, value: bytes) -> bytes:
        return b"GET / HTTP/1.1\r\n" + HOST + b"Cookie: ood-worker=" + value + b"\r\n\r\n"


class ByCookieTests(StickyTestCase):
    async def first(self, client: Wire) -> tuple[int, bytes]:
        """Send a request without a cookie; return the worker that answered and the new cookie."""
        client.send(GET)
        await self.eventually(lambda: bool(self.backend.wires or self.second.wires))
        number = 0 if self.backend.wires else 1
        wire = await self.server(number).next()
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        match = SET.search(await client.until(b"\r\n\r\nok"))
        assert match is not None
        self.assertIsNone(match[2])
        return number, match[1]

    async def test_cookie_sends_later_requests_to_the_same_worker(self) -> None:
        """The first response sets a cookie that sends later requests to the same worker."""
        client = await self.client()
        number, value = await self.first(client)
        for _ in range(4):
            head = await self.ask(self.server(number), client, self.with_cookie(value))
            self.assertNotIn(b"Set-Cookie", head)

    async def test_cookie_applies_to_reused_upstream_connections(self) -> None:
        """The cookie also applies when keep-alive upstream connections are reused."""
        client = await self.client()
        number, value = await self.first(client)
        client.send(self.with_cookie(value))
        wire = await self.server(number).next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        await client.until(b"\r\n\r\nok")
        client.send(self.with_cookie(value))
        await wire.until(b"\r\n\r\n")
        wire.send(OK)
        await client.until(b"\r\n\r\nok")

    async def test_a_worker_that_drains(self) -> None:
        """A draining worker keeps its clients but gets no new ones; its successor inherits them."""
        client = await self.client()
        number, value = await self.first(client)
        old = self.app.backends[number]
        old.worker.accepting = False
        await self.ask(self.server(number), client, self.with_cookie(value))
        other, _ = await self.first(await self.client())
        self.assertEqual(1 - number, other)
        successor = Server()
        new = FakeBackend(Backend("site", number), self.listen(successor))
        self.app.backends[number] = new
        head = await self.ask(successor, client, self.with_cookie(value))
        match = SET.search(head)
        assert match is not None
        self.assertNotEqual(value, match[1])
        self.assertEqual(value[:12], match[1][:12])

    async def test_a_worker_that_is_gone(self) -> None:
        """Without a successor, another worker takes over and the cookie is replaced."""
        client = await self.client()
        number, value = await self.first(client)
        del self.app.backends[number]
        head = await self.ask(self.server(1 - number), client, self.with_cookie(value))
        self.assertIsNotNone(SET.search(head))

    async def test_foreign_cookie_is_replaced(self) -> None:
        """A cookie that ood didn't issue is replaced."""
        client = await self.client()
        client.send(self.with_cookie(b"x" * 24))
        await self.eventually(lambda: bool(self.backend.wires or self.second.wires))
        wire = (self.backend.wires + self.second.wires)[0]
        wire.send(OK)
        self.assertIsNotNone(SET.search(await client.until(b"\r\n\r\nok")))

    async def test_below_a_route(self) -> None:
        """Two apps on one host use separate cookies, so neither overwrites the other's."""
        below = Server()
        self.pool.add("below", self.listen(below))
        app = App(cwd="/", port=self.ports["site"], sticky="cookie", default=True)
        routes = {"/below": Route("below")}
        apps = {
            "site": msgspec.structs.replace(app, routes=routes),
            "below": App(cwd="/", port=free_port(), sticky="cookie"),
        }
        self.proxy.converge(Document(apps=apps))
        client = await self.client()
        number, value = await self.first(client)
        head = await self.ask(below, client, self.with_cookie(value).replace(b" / ", b" /below "))
        match = re.search(rb"Set-Cookie: (ood-worker-[A-Za-z0-9_-]{12}=[A-Za-z0-9_-]{24});", head)
        assert match is not None, head
        both = GET[:-2] + b"Cookie: %b; ood-worker=%b\r\n\r\n" % (match[1], value)
        for path, server in ((b" / ", self.server(number)), (b" /below ", below)):
            head = await self.ask(server, client, both.replace(b" / ", path))
            self.assertNotIn(b"Set-Cookie", head)

    async def test_not_handed_off(self) -> None:
        """An app with cookie stickiness gets no hand-offs, as the proxy must see each request."""
        self.app.sockets = lambda sock, refused: self.fail("handed off")
        await self.first(await self.client())


class ByAddressTests(StickyTestCase):
    sticky = "ip"

    async def test_requests_of_a_client_go_to_one_worker_without_a_cookie(self) -> None:
        """A client's requests go to one worker, whatever the load; no cookie is set."""
        client = await self.client()
        client.send(GET)
        await self.eventually(lambda: bool(self.backend.wires or self.second.wires))
        server = self.backend if self.backend.wires else self.second
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        for _ in range(4):
            another = await self.client()
            self.assertNotIn(b"Set-Cookie", await self.ask(server, another))

    async def test_handoffs_are_keyed_by_the_client_address(self) -> None:
        """Hand-offs are keyed by the client address too."""
        taken = []

        def take(sock: object, refused: object) -> bool:
            taken.append(sock)
            return True

        self.app.sockets, self.address = take, "127.0.0.1"
        (await self.client()).send(GET)
        await self.eventually(lambda: bool(taken))
        self.assertEqual([b"\x7f\0\0\1"], self.pool.keys)
        taken[0].close()  # type: ignore[attr-defined]


class BusyWorkersTests(StickyTestCase):
    sticky = "ip"

    async def test_request_waits_however_many_workers_are_busy(self) -> None:
        address = self.app.backends[0].address
        self.app.backends[:] = [FakeBackend(Backend("site", index), address) for index in range(5)]
        room: Deferred[None] = Deferred()
        busy = self.patch(FakeWorkerPool, "connect", lambda *_: None)
        unused = [room]
        self.patch(FakeWorkerPool, "when_available", lambda *_: unused.pop())
        client = await self.client()
        client.send(GET)
        await self.eventually(lambda: not unused)
        busy.restore()
        room.callback(None)
        self.assertIn(b" 200 ", await self.ask(self.backend, client, b""))
