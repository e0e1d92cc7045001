from __future__ import annotations

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.document import App, Document, Settings
from ood.model.http.rules import Redirect
from ood.model.schema import check_app
from ood.proxy.core.heads import Request, Response, parse_request, parse_response
from ood.proxy.httpspolicy import (
    HstsChange,
    HttpsPolicy,
    https_location,
    is_local,
    validation_token,
)
from ood.proxy.ipc.certificates import ProxyCertificates
from ood.proxy.ipc.state import ProxyState
from ood.proxy.listener import EntryPoint
from ood.testing.certificates import make_certificate
from tests.proxy.test_dispatch import Workers
from tests.proxy.tls.support import HttpsTestCase, request

TRUSTED = make_certificate("site.org", "*.site.net")
object.__setattr__(TRUSTED, "source", "acme")


def parsed(data: bytes) -> Request:
    head = parse_request(data)
    assert head is not None
    return head


def answer(fields: bytes) -> Response:
    head = parse_response(b"HTTP/1.1 200 OK\r\n" + fields + b"\r\n", to_head=True)
    assert head is not None
    return head


class ReservedTests(SynchronousTestCase):
    def test_a_later_request_is_as_the_first(self) -> None:
        """Guards return exactly those later requests that would have prevented a hand-off."""
        apps = {
            "plain": App(cwd="/", port=1),
            "secure": App(cwd="/", port=2, domains=("a.example",), https="only"),
            "strict": App(cwd="/", port=3, hsts=60_000),
        }
        policy = HttpsPolicy(ProxyCertificates(ProxyState(), lambda _: None), 80, 443)
        policy.converge(Document(apps=apps))
        found = {name: policy.reserved(name).schemes for name in apps}
        self.assertEqual({"plain": (), "secure": ("http",), "strict": ("https",)}, found)
        for name in apps:
            reserved = policy.reserved(name)
            for scheme in ("http", "https"):
                entry = EntryPoint(80, scheme=scheme.encode())
                passes = policy.allows_handoff(name, b"/", entry)
                self.assertEqual(scheme not in reserved.schemes, passes, (name, scheme))
                for path in reserved.paths:
                    self.assertFalse(policy.allows_handoff(name, path.encode() + b"x", entry))


class PureTests(SynchronousTestCase):
    def test_redirect_keeps_the_path_and_has_a_port_only_if_needed(self) -> None:
        """The redirect keeps the path, and has a port only if the client's URL shows the need."""
        for host, http, https, expected in (
            ("a.org", 80, 443, "https://a.org/x?y"),
            ("A.org:80", 80, 443, "https://a.org/x?y"),
            ("a.org", 80, 8443, "https://a.org:8443/x?y"),
            ("a.org", 8080, 8443, "https://a.org/x?y"),
            ("a.org:8080", 8080, 8443, "https://a.org:8443/x?y"),
            ("a.org.", 80, 443, "https://a.org/x?y"),
        ):
            where = https_location(parsed(request("/x?y", host=host)), http, https)
            self.assertEqual(expected.encode(), where)
        everything = parsed(b"OPTIONS * HTTP/1.1\r\nHost: a.org\r\n\r\n")
        self.assertEqual(b"https://a.org/", https_location(everything, 80, 443))

    def test_only_localhost_names_and_addresses_are_local(self) -> None:
        for host in ("localhost", "a.localhost", "127.0.0.1", "[::1]"):
            self.assertTrue(is_local(host), host)
        for host in ("a.org", "localhost.org", "1a.org", "notlocalhost"):
            self.assertFalse(is_local(host), host)

    def test_token_is_read_only_from_a_challenge_path(self) -> None:
        self.assertEqual("aZ_-9", validation_token(b"/.well-known/acme-challenge/aZ_-9"))
        for odd in (b"/x", b"/.well-known/acme-challenge/", b"/.well-known/acme-challenge/../x"):
            self.assertIsNone(validation_token(odd))

    def test_hsts_is_added_unless_the_app_has_set_its_own(self) -> None:
        changed, _ = HstsChange(b"Strict-Transport-Security: max-age=9\r\n").change(
            answer(b"A: b\r\n")
        )
        self.assertEqual(b"A: b\r\nStrict-Transport-Security: max-age=9\r\n", changed.fields)
        own = b"A: b\r\nstrict-transport-security: max-age=1\r\n"
        changed, _ = HstsChange(b"Strict-Transport-Security: max-age=9\r\n").change(answer(own))
        self.assertEqual(own, changed.fields)

    def test_hsts_setting_takes_a_boolean_or_a_duration(self) -> None:
        def hsts(value: object) -> int:
            return check_app("a", {"cwd": "/", "port": 3001, "hsts": value}).hsts

        found = [hsts(value) for value in (True, "on", "off", 600, "600", "365d")]
        self.assertEqual([63_072_000, 63_072_000, 0, 600, 600, 31_536_000], found)
        for wrong in ("5x", -1, "forever", None):
            self.assertRaises(InvalidError, hsts, wrong)
        for key, value in (("https", "always"), ("tls", "maybe")):
            with self.assertRaises(InvalidError):
                check_app("a", {"cwd": "/", "port": 3001, key: value})


class RedirectTests(HttpsTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.workers = Workers()
        self.app.sockets = self.workers
        self.addCleanup(lambda: [sock.close() for sock, _ in self.workers.taken])
        self.certificates.put(TRUSTED)

    def configure(self, **keys: object) -> None:
        domains = ("site.org", "*.site.net", "other.org", "plain.org")
        app = App(cwd="/", port=self.ports["site"], domains=domains)
        app = msgspec.structs.replace(app, **keys)
        self.proxy.converge(Document(apps={"site": app}))

    async def plain(self, host: str, path: str = "/p?q", port: int | None = None) -> bytes:
        """Return the response to a plain HTTP request, or ``b"handed off"``."""
        client = await self.client(port)
        client.send(request(path, host=host, keep=True))
        await self.eventually(lambda: bool(client.data) or bool(self.workers.taken))
        if self.workers.taken:
            self.workers.taken.pop()[0].close()
            return b"handed off"
        await self.settle()
        return bytes(client.data)

    async def test_where_there_is_a_certificate(self) -> None:
        """Hosts with a browser-trusted certificate are redirected to HTTPS; others are served."""
        self.configure()
        here = b"Location: https://site.org/p?q\r\n"
        found = await self.plain("site.org")
        self.assertIn(b"308 Permanent Redirect", found)
        self.assertIn(here, found)
        self.assertIn(b"https://a.site.net/p?q", await self.plain("a.site.net"))
        for host in ("plain.org", "other.org", "site.localhost", "127.0.0.1"):
            self.assertIn(b"200 OK", await self.plain(host), host)
        self.assertEqual(b"handed off", await self.plain("site.org", port=self.ports["site"]))

    async def test_looping_request_gets_508_instead_of_a_redirect(self) -> None:
        """A request that loops back from an upstream gets 508, since a redirect would never end."""
        self.configure()
        self.app.backends[0].worker.loop_mark = b"ood-1a2b"
        client = await self.client()
        asked = request("/", host="site.org")
        client.send(asked.replace(b"\r\n\r\n", b"\r\nCDN-Loop: cdn, ood-1a2b\r\n\r\n"))
        self.assertIn(b"508 Loop Detected", await client.end())

    async def test_as_soon_as_there_is_one(self) -> None:
        """Plain connections are handed off until the app has a certificate, then redirected."""
        self.certificates.remove("site.org")
        self.certificates.remove("*.site.net")
        self.configure()
        self.assertEqual(b"handed off", await self.plain("site.org"))
        self.certificates.put(TRUSTED)
        self.assertIn(b"308", await self.plain("site.org"))

    async def test_off_and_only(self) -> None:
        self.configure(https="off")
        self.assertEqual(b"handed off", await self.plain("site.org"))
        self.configure(https="only")
        self.assertIn(b"308", await self.plain("plain.org"))
        self.assertIn(b"200 OK", await self.plain("site.localhost"))

    async def test_validations_come_first(self) -> None:
        """A known ACME token is served before any redirect; an unknown one is handled as usual."""
        path = "/.well-known/acme-challenge/tok"
        self.certificates.tokens["site.org", "tok"] = b"tok.key"
        self.configure(https="only")
        found = await self.plain("site.org", path)
        self.assertTrue(found.endswith(b"\r\n\r\ntok.key"), found)
        self.assertIn(b"application/octet-stream", found)
        self.assertIn(b"308", await self.plain("plain.org", path))
        self.configure(https="off")
        self.assertIn(b"200 OK", await self.plain("plain.org", path))

    async def test_ca_needs_no_trusted_proxy(self) -> None:
        path = "/.well-known/acme-challenge/tok"
        self.certificates.tokens["site.org", "tok"] = b"tok.key"
        settings = Settings(trusted_proxies=("192.0.2.0/24",), trusted_proxies_only=True)
        app = App(cwd="/", port=self.ports["site"], domains=("site.org",))
        self.proxy.converge(Document(settings=settings, apps={"site": app}))
        self.assertIn(b"tok.key", await self.plain("site.org", path))
        self.assertIn(b" 403 ", await self.plain("site.org", f"{path}en"))

    async def test_validations_over_https(self) -> None:
        """ACME tokens are served over HTTPS too: another server on port 80 may redirect the CA."""
        path = "/.well-known/acme-challenge/tok"
        self.certificates.tokens["site.org", "tok"] = b"tok.key"
        self.configure()
        found = await self.ask(request(path, host="site.org"))
        self.assertTrue(found.endswith(b"\r\n\r\ntok.key"), found)
        self.assertNotIn(b"tok.key", await self.ask(request(f"{path}en", host="site.org")))

    async def test_hsts_is_sent_only_over_https(self) -> None:
        self.configure(hsts=600)
        found = await self.ask(request("/s"))
        self.assertIn(b"\r\nStrict-Transport-Security: max-age=600\r\n", found)
        self.assertNotIn(b"Strict", await self.plain("site.localhost", "/"))

    async def test_hsts_on_pages(self) -> None:
        """ood's own responses carry HSTS too, as they may be all that a browser sees of a host."""
        redirects = {"www.site.org": Redirect("site.org", 308), "/old": Redirect("/new")}
        line = b"\r\nStrict-Transport-Security: max-age=600\r\n"
        self.configure(hsts=600, redirects=redirects)
        for target, host, status in (("/x", "www.site.org", b" 308 "),
                                     ("/old", "site.localhost", b" 302 ")):  # fmt: skip
            found = await self.ask(request(target, host=host))
            self.assertIn(status, found)
            self.assertEqual(1, found.count(line), found)
        self.assertNotIn(b"Strict", await self.plain("site.localhost", "/old"))
        own = {"strict-transport-security": "max-age=1"}
        self.configure(hsts=600, redirects=redirects, headers=own)
        found = await self.ask(request("/old"))
        self.assertEqual((0, 1), (found.count(line), found.count(b"max-age=1\r\n")))
