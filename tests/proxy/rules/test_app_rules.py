"""How a site's rules, applied in order, decide a request."""

from __future__ import annotations

import base64
import math
import re
from typing import Any
from urllib.parse import unquote_to_bytes

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.model.http import passwords
from ood.model.http.passwords import make_hash
from ood.model.http.rules import Maintenance
from ood.model.schema import changed_app
from ood.proxy.core import localreply
from ood.proxy.core.forward import Peer, request_fields, response_fields
from ood.proxy.core.heads import Request, parse_request, parse_response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import RoutedRequest, apply_changes
from ood.proxy.core.rules.basicauth import PasswordCache
from ood.proxy.rules.app_rules import (
    AppRules,
    MaintenanceHold,
    PendingLogin,
    RuleContext,
    Verdict,
    apply_rules,
)

CLIENT = Peer("192.0.2.7", 5000, b"http", 80)
DATE = b"Thu, 01 Jan 1970 00:00:00 GMT"


def request(
    target: str = "/", fields: str = "", method: str = "GET", host: str = "a.example"
) -> Request:
    head = f"{method} {target} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode()
    read = parse_request(head)
    assert read is not None
    return read


class SiteTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.sites: dict[str, AppRules] = {}
        self.verdicts = PasswordCache(b"x" * 32)
        self.now = 0.0

    def site(self, name: str = "site", **changes: Any) -> None:
        keys = {key.replace("__", "."): value for key, value in changes.items()}
        self.set(name, keys)

    def set(self, name: str, changes: dict[str, Any]) -> None:
        app = changed_app(name, App(cwd="/", port=3001), changes)
        self.sites[name] = AppRules(name, app, self.sites.get(name))

    def decide(self, *args: Any, peer: Peer = CLIENT, again: bool = False, **more: Any) -> Verdict:
        moment = RuleContext(self.now, self.verdicts, lambda count: "1" * 2 * count, again)
        asked = request(*args, **more)
        return self.sites["site"].decide_uniform(asked, peer) or apply_rules(
            self.sites, "site", asked, peer, moment
        )

    def page(self, *args: Any, **more: Any) -> LocalReply:
        verdict = self.decide(*args, **more)
        assert isinstance(verdict, LocalReply), verdict
        return verdict

    def routed(self, *args: Any, **more: Any) -> RoutedRequest:
        verdict = self.decide(*args, **more)
        assert isinstance(verdict, RoutedRequest), verdict
        return verdict

    def target(self, *args: Any, **more: Any) -> tuple[str, bytes]:
        routed = self.routed(*args, **more)
        return routed.app, routed.request.target

    def location(self, *args: Any, **more: Any) -> str:
        page = self.page(*args, **more)
        self.assertIn(page.status, (301, 302, 307, 308))
        name, value = page.fields.decode().split(": ", 1)
        self.assertEqual("Location", name)
        return value.removesuffix("\r\n")


class PlaceTests(SiteTestCase):
    def test_site_without_rules_gets_its_requests_unchanged(self) -> None:
        self.site()
        self.assertEqual(("site", b"/a/../b?c"), self.target("/a/../b?c"))

    def test_longest_route_prefix_wins_on_whole_segments(self) -> None:
        """The longest prefix wins, matching whole segments only."""
        self.set(
            "site", {"routes./api": "api", "routes./api/v2": "new strip", "routes./x": "x strip"}
        )
        for target, where in (
            ("/", ("site", b"/")),
            ("/api", ("api", b"/api")),
            ("/api/users?a=1", ("api", b"/api/users?a=1")),
            ("/apiary", ("site", b"/apiary")),
            ("/API/x", ("site", b"/API/x")),
            ("/api/v2", ("new", b"/")),
            ("/api/v2/?q", ("new", b"/?q")),
            ("/api/v2/users", ("new", b"/users")),
            ("/api/v20", ("api", b"/api/v20")),
            ("/%61pi/z", ("api", b"/%61pi/z")),
            ("/x//y", ("x", b"/y")),
            ("/x/\\y/z", ("x", b"/%5Cy/z")),
            ("/a/../api/../secret", ("site", b"/secret")),
            ("/api/../secret", ("site", b"/secret")),
            ("/api/%2e%2e/secret", ("site", b"/secret")),
        ):
            self.assertEqual(where, self.target(target), target)
        self.assertEqual(400, self.page("/x/..%2f..%2fsecret").status)

    def test_pages_below_a_route(self) -> None:
        """Browsers are redirected to a trailing slash, so relative links stay below the route."""
        self.set("site", {"routes./x": "x strip", "routes./y": "y"})
        page = "Accept: text/html,*/*\r\n"
        self.assertEqual("/x/?a=1", self.location("/x?a=1", page))
        for target, fields, method in (
            ("/x", "", "GET"), ("/x", page, "POST"), ("/x/", page, "GET"), ("/y", page, "GET"),
        ):  # fmt: skip
            self.routed(target, fields, method)

    def test_rewrite_replaces_the_path_and_keeps_the_query(self) -> None:
        """A rewrite replaces the path or its prefix, and keeps the query and the remainder."""
        self.set("site", {"rewrites./old/*": "/new/*", "rewrites./page": "/index?p=1",
                          "rewrites./spa/*": "/index.html", "routes./new/api": "api"})  # fmt: skip
        for target, where in (
            ("/old/a?b=c", ("site", b"/new/a?b=c")),
            ("/old", ("site", b"/new")),
            ("/older", ("site", b"/older")),
            ("/page", ("site", b"/index?p=1")),
            ("/page?x=2", ("site", b"/index?p=1&x=2")),
            ("/spa/any/thing", ("site", b"/index.html")),
            ("/old/../x", ("site", b"/x")),
            ("/old//a", ("site", b"/new/a")),
            ("/old/api/z", ("api", b"/new/api/z")),
        ):
            self.assertEqual(where, self.target(target), target)

    @given(st.lists(st.sampled_from(["/", "..", ".", "a", "%2e", "%2f", "%5c", "\\", "//", "?"]),
                    max_size=8))  # fmt: skip
    def test_nothing_leaves_a_prefix(self, parts: list[str]) -> None:
        """A rewritten path can't escape its prefix, however the app decodes it."""
        self.set("site", {"rewrites./in/*": "/deep/down/*"})
        verdict = self.decide("/in/" + "".join(parts))
        if isinstance(verdict, RoutedRequest) and verdict.request.target.startswith(b"/deep"):
            path = unquote_to_bytes(verdict.request.target.partition(b"?")[0])
            self.assertNotIn(b"..", path.replace(b"\\", b"/").split(b"/"))

    def test_redirect_has_its_status_and_keeps_the_remainder(self) -> None:
        self.set("site", {"redirects./old": "301 /new", "redirects./docs/*": "308 https://d.example/v2/*",
                          "redirects./all/*": "/*", "redirects./q": "/r?fixed=1#top"})  # fmt: skip
        self.assertEqual(301, self.page("/old").status)
        self.assertEqual(302, self.page("/q").status)
        for target, location in (
            ("/old?a=b", "/new?a=b"),
            ("/docs/x/y?z", "https://d.example/v2/x/y?z"),
            ("/docs", "https://d.example/v2"),
            ("/all", "/"),
            ("/all/x", "/x"),
            ("/q?a=b", "/r?fixed=1#top"),
        ):
            self.assertEqual(location, self.location(target))
        self.assertEqual(("site", b"/old/"), self.target("/old/"))

    def test_only_permanent_redirects_are_cacheable(self) -> None:
        """301 and 308 use the site's Cache-Control, while 302 and 307 are never cached."""
        redirects = {f"redirects./{one}": f"{one} /new" for one in (301, 302, 307, 308)}
        ours = b"Cache-Control: no-store\r\n"
        for cached in (b"", b"Cache-Control: max-age=60\r\n"):
            own = {"headers.Cache-Control": "max-age=60"} if cached else {}
            self.set("site", {**redirects, **own})
            for status, wanted in ((301, cached), (302, ours), (307, ours), (308, cached)):
                fields, _ = localreply.fields_and_body(self.page(f"/{status}"), b"")
                lines = fields.splitlines(keepends=True)
                found = b"".join(one for one in lines if one.startswith(b"Cache-Control:"))
                self.assertEqual(wanted, found, status)

    def test_no_open_redirect(self) -> None:
        """A redirect within the site can't be made to point to another host."""
        self.set("site", {"redirects./all/*": "/*"})
        for target in ("/all//evil.example", "/all/\\evil.example", "/all/%2fevil.example",
                       "/all/./%2e//evil.example", "/all///evil.example", "//all//evil.example",
                       "/all/%5cevil.example"):  # fmt: skip
            location = self.location(target)
            self.assertNotEqual("/", location[1:2], (target, location))
            self.assertNotIn("\\", location)

    def test_host_redirect_keeps_what_it_does_not_specify(self) -> None:
        """A host redirect keeps the scheme, port, path and query unless it specifies them."""
        self.set("site", {"redirects.www.a.example": "308 a.example"})
        self.assertEqual(
            "http://a.example:8080/x?y", self.location("/x?y", host="WWW.a.example:8080")
        )
        self.assertEqual(("site", b"/x"), self.target("/x"))
        self.set("site", {"redirects.old.example": "https://a.example"})
        self.assertEqual("https://a.example//b/?c", self.location("//b/?c", host="old.example"))
        self.set("site", {"redirects.old.example": "https://a.example/moved"})
        self.assertEqual("https://a.example/moved?c", self.location("/b?c", host="old.example"))


TARGET_PARTS = (
    *("/", "/", "a", "old", "in", "api", "..", ".", "%2e", "%2f", "%5c", "\\", "?", "#", "%"),
    *("%zz", "%41", "%25", "x=1", "&", "@evil", ":80", "//evil", "*", '"', "<"),
)


class AnythingTests(SiteTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.set("site", {
            "routes./api": "api strip", "routes./in/api": "api", "rewrites./in/*": "/deep/down/*",
            "rewrites./a": "/b?c", "redirects./old/*": "/*", "redirects./x": "/y?z#t",
            "redirects.www.example": "308 a.example", "requestId": "true", "headers.A": "b",
            "requestHeaders.C": "", "bodyLimit": "9K",
            "basicAuth.ann": make_hash(b"x", b"0123456789abcdef"), "basicAuthPaths": "/a/b",
        })  # fmt: skip

    @given(st.lists(st.sampled_from(TARGET_PARTS), max_size=9),
           st.sampled_from(["a.example", "www.example", "www.example:80", "[::1]"]))  # fmt: skip
    def test_every_parsable_target_gets_a_verdict(self, parts: list[str], host: str) -> None:
        """Every parsable target gets a verdict, and a forwarded target is still valid."""
        verdict = self.decide("/" + "".join(parts), host=host)
        if isinstance(verdict, RoutedRequest):
            again = request(verdict.request.target.decode("ascii"))
            self.assertEqual(verdict.request.target, again.target)
            self.assertTrue(again.target.startswith(b"/"))
        else:
            assert isinstance(verdict, LocalReply)
            self.assertIn(verdict.status, (301, 302, 308, 400, 401))
            self.assertEqual(verdict.fields.count(b"\n"), verdict.status != 400)
            where = verdict.fields.removeprefix(b"Location: ")
            if verdict.status == 302:
                self.assertRegex(where, rb"^/(?![/\\])[!-~]*\r\n$")
            elif verdict.status == 308:
                self.assertRegex(where, rb"^http://a\.example(:80)?/[!-~]*\r\n$")


class GateTests(SiteTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(passwords, "COST_LOG2", 10)
        self.hash = make_hash(b"secret", b"0123456789abcdef")

    def basic(self, text: str = "ann:secret") -> str:
        return f"Authorization: Basic {base64.b64encode(text.encode()).decode()}\r\n"

    def check(self, verdict: Verdict) -> None:
        assert isinstance(verdict, PendingLogin), verdict
        self.verdicts.remember(verdict.check.key, verdict.check.verify())

    def test_denied_address_gets_403(self) -> None:
        self.site(deny="192.0.2.0/24")
        self.assertEqual(403, self.page().status)
        self.routed(peer=Peer("192.0.3.1", 1, b"http", 80))

    def test_rate_limit_gives_429_and_survives_unrelated_changes(self) -> None:
        """A 429 has Retry-After, and the limiter is only reset when the limit itself changes."""
        self.site(rateLimit="2/m")
        self.routed()
        self.routed()
        page = self.page()
        self.assertEqual((429, 30), (page.status, page.retry_after))
        self.routed(again=True)
        self.set("site", {"rateLimit": "2/m", "headers.A": "b"})
        self.assertEqual(429, self.page().status)
        self.set("site", {"rateLimit": "3/m"})
        self.routed()

    def test_password_is_required_and_removed_before_forwarding(self) -> None:
        """A request gets 401 without valid credentials, and is forwarded with them removed."""
        self.set("site", {"basicAuth.ann": self.hash})
        page = self.page()
        self.assertEqual(401, page.status)
        self.assertIn(b'WWW-Authenticate: Basic realm="site"', page.fields)
        self.check(self.decide("/", self.basic()))
        routed = self.routed("/", "A: b\r\n" + self.basic())
        self.assertEqual(b"Host: a.example\r\nA: b\r\n", routed.request.fields)
        self.check(self.decide("/", self.basic("ann:wrong")))
        self.assertEqual(401, self.page("/", self.basic("ann:wrong")).status)

    def test_password_for_a_part(self) -> None:
        """Outside the protected paths, Authorization is passed to the app."""
        self.set("site", {"basicAuth.ann": self.hash, "basicAuthPaths": "/admin"})
        self.assertIn(b"Authorization", self.routed("/", self.basic()).request.fields)
        for target in (
            "/admin",
            "/ADMIN/x",
            "//admin",
            "/x/../admin",
            "/%61dmin",
            "/admin#x",
        ):
            self.assertEqual(401, self.page(target).status, target)
        self.assertEqual(400, self.page("/x/..%2fadmin").status)
        self.assertEqual(("site", b"/x"), self.target("/admin/../x"))

    def test_host_cannot_move_the_beginning_of_the_path(self) -> None:
        """Apps join Host and target to a URL, in which an empty host makes ``/x`` the host."""
        self.set("site", {"basicAuth.ann": self.hash, "basicAuthPaths": "/admin"})
        self.assertEqual(b"site.localhost", self.routed("/x/admin", host="").request.host)
        self.assertEqual(400, self.page("/x", host="a%2fadmin").status)

    def test_rewrite_does_not_bypass_a_password(self) -> None:
        """A password is required if either the requested or the rewritten path is protected."""
        self.set("site", {"basicAuth.ann": self.hash, "basicAuthPaths": "/admin,/in",
                          "rewrites./a/*": "/admin/*", "rewrites./in/*": "/out/*",
                          "routes./admin/api": "api strip"})  # fmt: skip
        for target in ("/a", "/a/x", "//a/x", "/a/api/x", "/in/x", "/admin"):
            self.assertEqual(401, self.page(target).status, target)
        self.assertEqual(("site", b"/ab"), self.target("/ab"))

    def test_body_over_the_limit_gets_413(self) -> None:
        """A Content-Length over the limit gets 413, and other bodies are limited as they stream."""
        self.site(bodyLimit="1K")
        self.assertEqual(413, self.page("/", "Content-Length: 1025\r\n", "POST").status)
        self.assertEqual(1024, self.routed("/", "Content-Length: 1024\r\n", "POST").body_bytes_max)
        self.assertEqual(
            1024, self.routed("/", "Transfer-Encoding: chunked\r\n", "POST").body_bytes_max
        )

    def test_preflight_needs_no_password_but_gets_only_cors_headers(self) -> None:
        """A CORS preflight needs no password, but only gets the response's CORS headers."""
        self.set("site", {"basicAuth.ann": self.hash})
        origin, asked = "Origin: https://b.example\r\n", "Access-Control-Request-Method: PUT\r\n"
        (change,) = self.routed("/", origin + asked, "OPTIONS").changes
        secret = b"HTTP/1.1 200 OK\r\nSet-Cookie: a=b\r\naccess-control-allow-origin: *\r\n"
        response = parse_response(secret + b"Content-Length: 6\r\n\r\n", to_head=False)
        assert response is not None
        shown, body = change.change(response)
        assert body is not None
        allowed = b"access-control-allow-origin: *\r\nContent-Length: 0\r\n"
        self.assertEqual((allowed, 0, b""), (shown.fields, shown.length, body.feed(b"secret")))
        for more in ("Content-Length: 1\r\n", "Connection: upgrade\r\nUpgrade: x\r\n"):
            self.assertEqual(401, self.page("/", origin + asked + more, "OPTIONS").status)
        for fields, method in ((origin + asked, "GET"), (origin, "OPTIONS"), (asked, "OPTIONS")):
            self.assertEqual(401, self.page("/", fields, method).status)

    def test_granted_preflight_passes_even_if_the_app_rejects_it(self) -> None:
        """With Access-Control-Allow-Methods set, a preflight passes even if the app rejects it."""
        question = "Origin: https://b.example\r\nAccess-Control-Request-Method: PUT\r\n"
        self.site(**{"headers.access-control-allow-methods": "PUT"})
        for status, shown in ((404, 204), (401, 204), (200, 200), (502, 502)):
            head = b"HTTP/1.1 %d X\r\nContent-Length: 6\r\n\r\n" % status
            response = parse_response(head, to_head=False)
            assert response is not None
            for change in self.routed("/", question, "OPTIONS").changes:
                response, _ = change.change(response)
            self.assertEqual(shown, response.status)
            self.assertIn(b"access-control-allow-methods: PUT\r\n", response.fields)
        self.assertEqual(1, len(self.routed("/", question, "PUT").changes))
        self.site(**{"headers.Access-Control-Allow-Origin": "*"})
        self.assertEqual(1, len(self.routed("/", question, "OPTIONS").changes))

    def test_shorter_timeout_applies_along_a_route(self) -> None:
        """When a route leads to another app, the shorter of the two timeouts applies."""
        self.site()
        self.assertEqual(math.inf, self.routed("/").response_seconds)
        self.site(responseTimeout="90s")
        self.assertEqual(90, self.routed("/").response_seconds)
        for seconds, found in (("5s", 5), ("100s", 90), ("0", 90)):
            self.set("site", {"routes./api": "api", "responseTimeout": "90s"})
            self.set("api", {"responseTimeout": seconds})
            self.assertEqual(found, self.routed("/api/x").response_seconds)

    def maintain(self, name: str = "site", hold: int = 0, **keys: Any) -> None:
        app = App(cwd="/", port=1, maintenance=Maintenance("Back at noon.", hold), **keys)
        self.sites[name] = AppRules(name, app)

    def test_maintenance_refuses_or_holds_all_but_allowed_clients(self) -> None:
        self.maintain(maintenance_allow=("192.0.2.8/32",))
        page = self.page()
        self.assertEqual((503, "Back at noon.", "maintenance"), (page.status, page.text, page.name))
        self.assertTrue(page.retry_after)
        self.routed(peer=Peer("192.0.2.8", 1, b"http", 80))
        self.maintain(hold=5000)
        hold = self.decide()
        assert isinstance(hold, MaintenanceHold)
        self.assertEqual(("site", 5), (hold.app, hold.seconds))

    def test_the_gates_of_another_app(self) -> None:
        """A route doesn't bypass the access rules of its target app."""
        self.set("site", {"routes./api": "api strip", "bodyLimit": "9K", "headers.A": "b"})
        self.maintain("api")
        self.assertEqual(503, self.page("/api/x").status)
        self.set("api", {"basicAuth.ann": self.hash, "basicAuthPaths": "/admin", "bodyLimit": "5K"})
        self.assertEqual(401, self.page("/api/admin").status)
        self.check(self.decide("/api/admin", self.basic()))
        routed = self.routed("/api/admin", self.basic())
        self.assertEqual(
            ("api", b"/admin", 5120), (routed.app, routed.request.target, routed.body_bytes_max)
        )
        self.assertNotIn(b"Authorization", routed.request.fields)
        self.set("api", {"deny": "::/0,0.0.0.0/0"})
        self.assertEqual(403, self.page("/api/x").status)
        self.routed("/x")

    def test_a_path_that_the_app_does_not_know(self) -> None:
        """A stripped prefix is added to a front proxy's, and optionally restored in responses."""
        self.set("site", {"routes./blog": "blog strip restore", "routes./api": "api strip"})
        peer = Peer("192.0.2.7", 1, b"http", 80, from_proxy=True, prefix=b"/all")
        routed = self.routed("/blog/x", peer=peer)
        self.assertEqual((b"/x", b"/all/blog"), (routed.request.target, routed.peer.prefix))
        self.assertEqual((), self.routed("/api/x").changes)
        given = {
            "Location: /x?y": "Location: /blog/x?y",
            "Location: /": "Location: /blog/",
            "Location: /blog?x": "Location: /blog?x",
            "location: https://A.example/in": "location: https://A.example/blog/in",
            "Location: //a.example": "Location: //a.example/blog",
            "Location: http://other.example/x": "Location: http://other.example/x",
            "Location: x/y": "Location: x/y",
            "X-Location: /x": "X-Location: /x",
            "Set-Cookie: a=/; Path=/": "Set-Cookie: a=/; Path=/blog",
            "set-cookie: a=b; path=/in; Secure": "set-cookie: a=b; path=/blog/in; Secure",
            "Set-Cookie: a=b; Path=/blog/": "Set-Cookie: a=b; Path=/blog/",
            "Set-Cookie: __Host-a=b; Path=/": "Set-Cookie: __Host-a=b; Path=/",
        }
        head = "HTTP/1.1 200 OK\r\n" + "".join(f"{one}\r\n" for one in given) + "\r\n"
        response = parse_response(head.encode(), to_head=False)
        assert response is not None
        changed_response, _ = apply_changes(response, routed.changes)
        found = changed_response.fields.decode().splitlines()
        self.assertEqual(list(given.values()), found)

    def test_address_check_precedes_redirects_and_then_the_password(self) -> None:
        """The address check comes first, and redirects come before the password check."""
        self.set("site", {"deny": "192.0.2.7", "redirects./a": "/b", "basicAuth.ann": self.hash})
        self.assertEqual(403, self.page("/a").status)
        self.assertEqual(302, self.page("/a", peer=Peer("::1", 1, b"http", 80)).status)


class UniformTests(SiteTestCase):
    def test_shortcut_for_uniform_rules_gives_the_same_verdicts(self) -> None:
        """The shortcut for rules that apply to all requests gives the same verdicts."""
        self.set(
            "site",
            {
                "bodyLimit": "9K",
                "headers.Access-Control-Allow-Origin": "*",
                "responseTimeout": "5s",
                "requestBuffering": "true",
            },
        )
        preflight = "Origin: http://b.example\r\nAccess-Control-Request-Method: PUT\r\n"
        for asked in (
            ("/a/../b?c",),
            ("/", "Content-Length: 9000\r\n", "POST"),
            ("/", "Content-Length: 99999\r\n", "POST"),
            ("/", preflight, "OPTIONS"),
        ):
            self.sites["site"].uniform = True
            short = self.decide(*asked)
            self.sites["site"].uniform = False
            self.assertEqual(self.decide(*asked), short)


class HeaderTests(SiteTestCase):
    def test_headers_are_changed_in_both_directions(self) -> None:
        self.set(
            "site",
            {
                "headers.X-Frame-Options": "DENY",
                "headers.Server": "",
                "requestHeaders.X-Stage": "test",
                "requestHeaders.Cookie": "",
            },
        )
        routed = self.routed("/", "Cookie: a\r\nX_Stage: b\r\n")
        self.assertEqual(b"Host: a.example\r\nX-Stage: test\r\n", routed.request.fields)
        response = parse_response(
            b"HTTP/1.1 200 OK\r\nServer: x\r\nContent-Length: 0\r\n\r\n", to_head=False
        )
        assert response is not None
        (change,) = routed.changes
        changed, body = change.change(response)
        self.assertEqual(b"Content-Length: 0\r\nX-Frame-Options: DENY\r\n", changed.fields)
        self.assertIsNone(body)

    def test_connection_removes_none_of_them(self) -> None:
        """Connection only removes the sender's own fields, not those that a rule sets."""
        self.set("site", {"headers.X-Frame-Options": "DENY", "requestHeaders.X-Stage": "test"})
        routed = self.routed("/", "Connection: X-Stage, X-Own\r\nX-Own: 1\r\n")
        self.assertEqual(b"X-Stage: test\r\n", request_fields(routed.request))
        response = parse_response(
            b"HTTP/1.1 200 OK\r\nConnection: X-Frame-Options\r\nContent-Length: 0\r\n\r\n",
            to_head=False,
        )
        assert response is not None
        shown, _ = apply_changes(response, routed.changes)
        self.assertEqual(b"Content-Length: 0\r\nX-Frame-Options: DENY\r\n", response_fields(shown))

    def test_request_id_is_replaced_unless_a_trusted_proxy_sent_it(self) -> None:
        self.site(requestId=True)
        self.assertIn(
            b"X-Request-Id: 1111", self.routed("/", "X-Request-Id: mine\r\n").request.fields
        )
        told = Peer("192.0.2.7", 1, b"http", 80, from_proxy=True)
        fields = self.routed("/", "X-Request-Id: mine\r\n", peer=told).request.fields
        self.assertIn(b"X-Request-Id: mine", fields)

    def test_custom_error_page_goes_to_clients_that_accept_html(self) -> None:
        """A custom error page goes to clients that accept HTML, with the site's headers."""
        self.set(
            "site",
            {
                "deny": "::/0,0.0.0.0/0",
                "headers.X-A": "b",
                "headers.Content-Type": "x/y",
                "headers.Date": "never",
            },
        )
        self.sites["site"].error_pages = {"403": b"<h1>no</h1>"}
        for accept, own in ((b"", True), (b"*/*", True), (b"text/html,*/*;q=0.8", True),
                            (b"application/json", False), (b"image/png", False)):  # fmt: skip
            answer = localreply.render(
                self.page(), date=DATE, accept=accept, to_head=False, close=False
            )
            self.assertEqual(own, answer.endswith(b"\r\n\r\n<h1>no</h1>"), accept)
            self.assertIn(b"\r\nX-A: b\r\n", answer)
            self.assertNotIn(b"x/y", answer)
            self.assertEqual([b"Date: " + DATE], re.findall(rb"(?m)^Date: .*(?=\r)", answer))
