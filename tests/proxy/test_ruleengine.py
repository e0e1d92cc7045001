"""Rules in the running proxy: held requests, limits, and settings read from files."""

from __future__ import annotations

import os
import shutil
import tempfile
from base64 import b64encode
from pathlib import Path
from typing import Any
from unittest import SkipTest

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import Background
from ood.model.document import App, Document, Settings
from ood.model.http import passwords
from ood.model.http.passwords import make_hash
from ood.model.http.rules import Maintenance, PathRule, Route
from ood.proxy import limits
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import parse_request
from ood.proxy.core.localreply import LocalReply
from ood.proxy.rules.engine import RuleEngine
from ood.proxysupervisor import rulefiles
from ood.proxysupervisor.rulefiles import RuleFilesWatch, read_error_pages
from tests.proxy.support import LOOPBACK, ProxyTestCase, Wire
from tests.proxy.test_fastpath import Lines
from tests.support.ports import free_port

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nHost: site.localhost\r\nContent-Length: 4\r\n\r\nbody"


class SitesTestCase(ProxyTestCase):
    def rules(self, settings: Settings | None = None, **keys: Any) -> None:
        """Configure the app ``site`` with the given keys."""
        app = App(cwd="/", port=self.ports["site"], **keys)
        self.proxy.converge(Document(apps={"site": app}, settings=settings or Settings()))

    async def answered(self, client: Wire, request: bytes = GET) -> bytes:
        """Send a request, answer it on a new upstream connection and return the forwarded head."""
        wire, head = await self.exchange(
            client, request, OK.replace(b"Con", b"Connection: close\r\nCon", 1)
        )
        await client.until(b"ok")
        wire.close()
        return head


class HoldTests(SitesTestCase):
    hold = Maintenance(hold=20_000)

    async def test_held_request_is_forwarded_after_maintenance(self) -> None:
        """A held request is forwarded with its body after maintenance, and keep-alive works."""
        self.rules(maintenance=self.hold)
        client = await self.client()
        client.send(POST)
        await self.settle()
        self.assertEqual(b"", client.data)
        self.rules()
        wire = await self.backend.next()
        self.assertTrue((await wire.until(b"body")).startswith(b"POST / "))
        wire.send(OK)
        await client.until(b"ok")
        client.send(GET)
        await wire.until(b"\r\n\r\n")

    async def test_held_request_gets_503_when_its_time_expires(self) -> None:
        """A held request gets 503 when the hold time expires, and is never forwarded."""
        self.rules(maintenance=self.hold)
        client = await self.client()
        client.send(GET)
        await self.settle()
        self.advance(19)
        await self.settle()
        self.assertEqual(b"", client.data)
        self.advance(2)
        self.assertIn(b"503 Service Unavailable", await client.until(b"soon."))
        self.rules()
        await self.answered(client)
        self.assertEqual(1, self.backend.count)

    async def test_disconnected_client_frees_its_place(self) -> None:
        """A client that disconnects while it waits is forgotten, and frees its place."""
        self.patch(limits, "HELD_PER_APP_MAX", 1)
        self.rules(maintenance=self.hold)
        first, second = await self.client(), await self.client()
        first.send(GET)
        await self.settle()
        first.abort()
        await self.settle()
        second.send(GET)
        await self.settle()
        self.assertEqual(b"", second.data)
        self.rules()
        await self.settle()
        self.assertEqual(1, self.backend.count)

    async def test_request_over_the_limit_gets_503_at_once(self) -> None:
        """A request over the limit of held requests gets 503 at once."""
        self.patch(limits, "HELD_PER_APP_MAX", 1)
        self.rules(maintenance=self.hold)
        first, second = await self.client(), await self.client()
        first.send(GET)
        await self.settle()
        second.send(GET)
        self.assertIn(b" 503 ", await second.until(b"soon."))
        self.rules()
        await self.backend.next()

    async def test_again_in_maintenance(self) -> None:
        """A request that was already held once is not held again."""
        self.rules(maintenance=self.hold)
        client = await self.client()
        client.send(GET)
        await self.settle()
        sites = self.proxy.context.rules
        (waiting,) = sites._holding["site"]
        waiting.callback(None)
        self.assertIn(b" 503 ", await client.until(b"soon."))

    async def test_the_service_stops(self) -> None:
        """Shutdown answers held requests with 503 and finishes in time."""
        self.rules(maintenance=self.hold)
        client = await self.client()
        client.send(GET)
        await self.settle()
        await self.stop()
        self.assertIn(b" 503 ", await client.end())


class RequestHeaderTests(SitesTestCase):
    async def test_compression_follows_the_accept_encoding_of_the_client(self) -> None:
        """Compression follows the client's Accept-Encoding, not the one sent to the app."""
        body = b"x" * 4000
        answer = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 4000\r\n\r\n"
        for sent, accepted, coded in (("", b"gzip", True), ("gzip", b"identity", False)):
            self.rules(compress=True, request_headers={"Accept-Encoding": sent})
            client = await self.client()
            own = b"Accept-Encoding: %b\r\n\r\n" % accepted
            wire, head = await self.exchange(client, GET[:-2] + own, answer + body)
            self.assertEqual(bool(sent), b"Accept-Encoding: gzip" in head)
            shown = await client.until(b"\r\n\r\n")
            self.assertEqual(coded, b"Content-Encoding: gzip" in shown, shown)
            client.close()
            wire.close()
            await self.settle()

    async def test_access_log_shows_the_original_headers(self) -> None:
        """The access log shows the client's User-Agent and Referer, not the rewritten ones."""
        changes = {"User-Agent": "ood", "Referer": "", "X-Request-Id": "7"}
        self.rules(request_headers=changes)
        log = Lines()
        self.proxy.context.traffic.of("site").configure("combined", log)
        head = await self.answered(
            await self.client(), GET[:-2] + b"User-Agent: curl\r\nReferer: http://r/\r\n\r\n"
        )
        self.assertIn(b"User-Agent: ood\r\n", head)
        seen = [(one.agent, one.referer, one.request_id) for one in log.records]
        self.assertEqual([("curl", "http://r/", "7")], seen)


class PasswordTests(SitesTestCase):
    address = LOOPBACK

    def setUp(self) -> None:
        super().setUp()
        self.patch(passwords, "COST_LOG2", 10)
        self.checks: list[Deferred[bool]] = []
        self.held = False
        self.calls = 0
        self.error: Exception | None = None
        context = self.proxy.context
        context.rules = RuleEngine(self.clock, context.background, self.in_thread)
        self.rules(basic_auth={"ann": make_hash(b"secret", b"0123456789abcdef")})

    def in_thread(self, function: Any) -> Deferred[bool]:
        self.calls += 1
        if self.error is not None:
            raise self.error
        done: Deferred[bool] = Deferred()
        done.addCallback(lambda _: function())
        if self.held:
            self.checks.append(done)
        else:
            done.callback(True)
        return done

    def request(self, text: str) -> bytes:
        field = b"Authorization: Basic %b\r\n\r\n" % b64encode(text.encode())
        return GET[:-2] + field

    async def test_password_is_verified_once_and_hidden_from_the_app(self) -> None:
        """A password is verified once for many requests, and the app never sees it."""
        client = await self.client()
        client.send(GET)
        self.assertIn(b" 401 ", await client.response())
        log = Lines()
        self.proxy.context.traffic.of("site").configure("combined", log)
        head = await self.answered(client, self.request("ann:secret"))
        self.assertNotIn(b"uthorization", head)
        self.assertEqual(["ann"], [one.user for one in log.records])
        await self.answered(await self.client(), self.request("ann:secret"))
        self.assertEqual(1, self.calls)

    async def test_passwords_of_both_apps_are_checked_along_a_route(self) -> None:
        """If a route leads to an app with its own passwords, both apps' passwords are checked."""
        users = {"ann": make_hash(b"secret", b"0123456789abcdef")}
        basic_auth = App(cwd="/", port=self.ports["site"], basic_auth=users)
        for salt, answer in ((b"fedcba9876543210", b" 200 "), (b"0000000000000000", b" 401 ")):
            password = b"secret" if answer == b" 200 " else b"other"
            own = {"ann": make_hash(password, salt)}
            routed = msgspec.structs.replace(basic_auth, routes={"/": Route("below")}, default=True)
            below = App(cwd="/", port=free_port(), basic_auth=own)
            self.pool.add("below", self.listen(self.backend))
            self.proxy.converge(Document(apps={"site": routed, "below": below}))
            client = await self.client()
            if answer == b" 401 ":
                client.send(self.request("ann:secret"))
                self.assertIn(answer, await client.response())
            else:
                await self.answered(client, self.request("ann:secret"))
        self.assertEqual(3, self.calls)

    async def test_at_the_same_time(self) -> None:
        """Six concurrent requests with the same credentials share one password check."""
        self.held = True
        clients = [await self.client() for _ in range(6)]
        for client in clients:
            client.send(self.request("ann:wrong"))
        await self.eventually(lambda: len(self.checks) == limits.PASSWORD_THREADS)
        await self.settle()
        for check in self.checks:
            check.callback(True)
        for client in clients:
            self.assertIn(b" 401 ", await client.response())
        self.assertEqual(limits.PASSWORD_THREADS, self.calls)

    async def test_bounded_per_client(self) -> None:
        """Pending checks are limited per client, so one that guesses can't lock others out."""
        self.patch(limits, "PASSWORDS_PER_CLIENT_MAX", 1)
        self.held = True
        first, second = await self.client(), await self.client()
        first.send(self.request("ann:1"))
        await self.eventually(lambda: bool(self.checks))
        second.send(self.request("ann:2"))
        self.assertIn(b" 503 ", await second.response())
        endpoint = TCP4ClientEndpoint(reactor, LOOPBACK, self.port, bindAddress=("127.0.0.2", 0))
        other = await connectProtocol(endpoint, Wire())
        self.addCleanup(other.abort)
        other.send(self.request("ann:3"))
        await self.settle()
        self.held = False
        self.checks[0].callback(True)
        for client in (first, other):
            self.assertIn(b" 401 ", await client.response())

    async def test_a_check_that_fails(self) -> None:
        """A check that raises an error results in 503 and is not retried."""
        self.error = MemoryError()
        client = await self.client()
        client.send(self.request("ann:secret"))
        self.assertIn(b" 503 ", await client.response())
        self.assertEqual(1, self.calls)
        self.assertEqual(1, len(self.flushLoggedErrors(MemoryError)))


class HandOffTests(SitesTestCase):
    async def test_rule_that_must_see_requests_prevents_handoff(self) -> None:
        """Connections are not handed off while a rule needs to see the app's requests."""
        handed: list[Any] = []
        self.app.sockets = lambda sock, _: not handed.append(sock)
        self.rules(headers={"A": "b"})
        await self.answered(await self.client())
        self.assertEqual([], handed)
        self.rules()
        client = await self.client()
        client.send(GET)
        await self.eventually(lambda: bool(handed))
        handed[0].close()

    async def test_the_own_port(self) -> None:
        """Rules also apply on the app's own port, where raw TLS is then refused."""
        self.rules(deny=("127.0.0.0/8",))
        handed: list[Any] = []
        self.app.sockets = lambda sock, _: not handed.append(sock)
        client = await self.client(self.ports["site"])
        client.send(GET)
        self.assertIn(b" 403 ", await client.response())
        client = await self.client(self.ports["site"])
        client.send(b"\x16\x03\x01\x00\x05hello")
        self.assertEqual(b"", await client.end())
        self.assertEqual([], handed)


class GreetingTests(SitesTestCase):
    address = LOOPBACK

    LINE = b"PROXY TCP4 203.0.113.7 10.0.0.1 4711 80\r\n"

    def greet(self, **keys: Any) -> None:
        self.rules(Settings(proxy_protocol=("127.0.0.0/8",)), **keys)

    async def test_app_and_rules_get_the_address_from_the_proxy_header(self) -> None:
        """The app and the rules get the client address from the PROXY header."""
        self.greet(deny=("127.0.0.0/8",))
        head = await self.answered(await self.client(), self.LINE + GET)
        self.assertIn(b"X-Ood-Peer: 203.0.113.7 4711 ", head)

    async def test_in_two_parts(self) -> None:
        """The PROXY header may arrive in parts, and the request later."""
        self.greet()
        client = await self.client()
        client.send(self.LINE[:20])
        await self.settle()
        client.send(self.LINE[20:])
        await self.settle()
        self.assertIn(b"203.0.113.7", await self.answered(client))

    async def test_incomplete_proxy_header_times_out(self) -> None:
        """A connection that doesn't complete its PROXY header in time is closed."""
        self.greet()
        client = await self.client()
        client.send(self.LINE[:20])
        await self.settle()
        self.advance(11)
        self.assertEqual(b"", await client.end())

    async def test_connection_without_a_proxy_header_is_closed(self) -> None:
        self.greet()
        client = await self.client()
        client.send(GET)
        self.assertEqual(b"", await client.end())

    async def test_the_own_port(self) -> None:
        """No PROXY header is needed on an app's own port."""
        self.greet()
        client = await self.client(self.ports["site"])
        self.assertIn(b"X-Ood-Peer: 127.0.0.1", await self.answered(client))


class CommonPageTests(SitesTestCase):
    async def test_an_unknown_host(self) -> None:
        """Global error pages also cover unknown hosts, and an app's own page takes precedence."""
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "404.html").write_text("<h1>nobody</h1>")
        (directory / "403.html").write_text("<h1>common</h1>")
        (directory / "own.html").write_text("<h1>own</h1>")
        common = {name: str(directory / f"{name}.html") for name in ("404", "403")}
        settings = Settings(error_pages=common)
        here = ("127.0.0.0/8", "::1")
        app = App(cwd=str(directory), port=self.ports["site"], deny=here)
        other = App(cwd="/", port=1)
        self.proxy.files.in_thread = maybeDeferred
        self.proxy.converge(Document(apps={"site": app, "other": other}, settings=settings))
        client = await self.client()
        client.send(GET.replace(b"site.", b"no."))
        self.assertIn(b" 404 ", await client.until(b"<h1>nobody</h1>"))
        client.send(GET)
        self.assertIn(b" 403 ", await client.until(b"<h1>common</h1>"))
        app = msgspec.structs.replace(app, error_pages={"403": "own.html"})
        self.proxy.converge(Document(apps={"site": app, "other": other}, settings=settings))
        client.send(GET)
        self.assertIn(b" 403 ", await client.until(b"<h1>own</h1>"))


class UnusableRulesTests(SynchronousTestCase):
    def test_only_the_site_with_unusable_rules_is_closed(self) -> None:
        broken = App(port=1, rules={"/a": PathRule(basic_auth=("nobody",))})
        rules = RuleEngine(Clock(), Background(), maybeDeferred)
        rules.converge(Document(apps={"broken": broken, "other": App(port=2, deny=("0.0.0.0/0",))}))
        self.assertEqual(1, len(self.flushLoggedErrors(KeyError)))
        request = parse_request(GET)
        assert request is not None
        for name, status in (("broken", 503), ("other", 403)):
            page = rules.decide(name, request, Peer("192.0.2.1", 1, b"http", 80))
            assert isinstance(page, LocalReply)
            self.assertEqual(status, page.status)


class RedirectsFileTests(SitesTestCase):
    def test_at_the_start(self) -> None:
        """The redirects file is loaded before the first request."""
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "moved").write_text("/old /new")
        app = App(cwd=str(directory), port=1, redirects_file="moved")
        background = Background()
        self.addCleanup(background.stop)
        rules = RuleEngine(Clock(), background, maybeDeferred)
        document = Document(apps={"site": app})
        rules.converge(document)
        RuleFilesWatch(Clock(), background, rules.use_files, maybeDeferred).converge(document)
        request = parse_request(GET.replace(b"/ H", b"/old H"))
        assert request is not None
        page = rules.decide("site", request, Peer("192.0.2.1", 1, b"http", 80))
        assert isinstance(page, LocalReply)
        self.assertEqual(b"Location: /new\r\n", page.fields)

    async def test_file_is_reloaded_when_it_changes(self) -> None:
        """The redirects file is reloaded when it changes, and its problems are reported."""
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory)
        file = directory / "moved.csv"
        file.write_text("from,to\n/old,/new\n")
        file.chmod(0o644)
        self.proxy.files.in_thread = maybeDeferred
        app = App(cwd=str(directory), port=self.ports["site"], redirects_file="moved.csv")
        self.proxy.converge(Document(apps={"site": app}))
        client = await self.client()
        client.send(GET.replace(b"/ H", b"/old?a=b H"))
        answer = await client.response()
        self.assertIn(b" 301 Moved Permanently\r\n", answer)
        self.assertIn(b"\r\nLocation: /new?a=b\r\n", answer)
        self.assertEqual((), self.proxy.trouble("site"))
        file.write_text("/old /newer 302\n/odd ftp://x\n")
        self.advance(rulefiles.POLL_SECONDS)
        client.send(GET.replace(b"/ H", b"/old H"))
        self.assertIn(b"\r\nLocation: /newer\r\n", await client.response())
        self.assertIn("moved.csv: line 2: ftp://x is neither", self.proxy.trouble("site")[0].cause)
        file.unlink()
        self.advance(rulefiles.POLL_SECONDS)
        self.assertIn("is not used: No such file", self.proxy.trouble("site")[0].cause)
        await self.answered(client, GET.replace(b"/ H", b"/old H"))


class ErrorPageTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)

    def write(self, name: str, text: str = "<h1>", mode: int = 0o644) -> None:
        (self.directory / name).write_text(text)
        (self.directory / name).chmod(mode)

    def test_pages_are_read_from_relative_or_absolute_paths(self) -> None:
        self.write("a.html")
        paths = {"502": "a.html", "503": str(self.directory / "a.html")}
        self.assertEqual(
            ({"502": b"<h1>", "503": b"<h1>"}, []), read_error_pages(str(self.directory), paths)
        )

    def test_symlink_cannot_expose_a_private_directory(self) -> None:
        """A symlink, which the app's user may own, can't expose a private directory."""
        if os.geteuid() != 0:
            raise SkipTest("only root gets into the directories of others")
        vault = self.directory / "vault"
        vault.mkdir(mode=0o700)
        self.write("vault/key.html", "secret")
        (self.directory / "404.html").symlink_to(vault / "key.html")
        pages, troubles = read_error_pages(str(self.directory), {"404": "404.html"})
        self.assertEqual({}, pages)
        self.assertIn("a symbolic link leads", troubles[0].problem)

    def test_unusable_page_is_reported_and_the_others_are_used(self) -> None:
        """Each unusable page is reported with its reason, and the others are still used."""
        self.patch(rulefiles, "ERROR_PAGE_BYTES_MAX", 1024)
        self.write("a.html")
        self.write("private.html", mode=0o600)
        self.write("long.html", "x" * 1025)
        os.mkfifo(self.directory / "pipe", 0o644)
        paths = {"400": "a.html", "401": "private.html", "403": "long.html", "404": "pipe",
                 "413": "none.html", "429": "."}  # fmt: skip
        pages, troubles = read_error_pages(str(self.directory), paths)
        self.assertEqual({"400": b"<h1>"}, pages)
        expected = ("errorPages.401", "longer than", "not a file", "No such file", "directory")
        for trouble, words in zip(troubles, expected, strict=True):
            self.assertIn(words, str(trouble))
