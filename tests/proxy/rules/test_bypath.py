"""Rules that only apply below a path."""

from __future__ import annotations

import base64
import math

from ood.model.document import Document
from ood.model.http import passwords
from ood.model.http.passwords import make_hash
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import parse_response
from ood.proxy.rules.app_rules import AppRules
from ood.proxysupervisor.supervisor import DocumentRedactor
from tests.model.test_tightening import deployed
from tests.proxy.rules.test_app_rules import SiteTestCase

INSIDE = Peer("10.0.0.1", 1, b"http", 80)


class PathRuleTests(SiteTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(passwords, "COST_LOG2", 10)
        self.users = {
            f"basicAuth.{user}": make_hash(b"secret", b"0123456789abcdef")
            for user in ("ann", "bob")
        }

    def test_path_rule_overrides_the_address_lists_of_the_site(self) -> None:
        """A path rule overrides the site's address lists, for every spelling of the path."""
        self.set("site", {"deny": "192.0.2.0/24", "rules./open": "allow=all",
                          "rules./open/deep": "deny=all", "rules./page.html": "deny=all",
                          "rewrites./new/*": "/open/deep/*"})  # fmt: skip
        for target, enters in (
            ("/", False), ("/open", True), ("/open/x", True), ("/opened", False), ("/OPEN", False),
            ("/open/deep", False), ("/open/DEEP/x", False), ("/open//deep", False),
            ("/open/x/../deep", False), ("/open/%64eep", False), ("/open;a/deep", False),
        ):  # fmt: skip
            self.assertEqual(enters, self.is_open(target), target)
        for target in ("/open/deep", "/page", "/page.html", "/new/x"):
            self.assertEqual(403, self.page(target, peer=INSIDE).status, target)

    def test_rule_opens_only_the_path_that_it_spells(self) -> None:
        self.set("site", {"rules./office": "allow=10.0.0.0/8", "rules./office/health": "allow=all"})
        for target in ("/office/health", "/office/health/a%2Fb;c", "/office/x/../health"):
            self.routed(target)
        for target in ("/OFFICE/health;x", "/office/health;x", "/office/%68ealth", "/OFFICE/health",
                       "/office//health", "/office/health%2Fx", "/office/health#x"):  # fmt: skip
            self.assertEqual(403, self.page(target).status, target)

    def test_tightest_limit_of_all_readings_applies(self) -> None:
        self.set("site", {"bodyLimit": "9K", "rules./form": "bodyLimit=1K responseTimeout=5s",
                          "rules./up": "bodyLimit=1G", "rewrites./contact": "/form",
                          "rewrites./up/old": "/store"})  # fmt: skip
        for target, longest in (
            ("/FORM", 1 << 10), ("/form;x", 1 << 10), ("/contact", 1 << 10), ("/UP", 9 << 10),
            ("/up/old", 1 << 30),
        ):  # fmt: skip
            self.assertEqual(longest, self.routed(target).body_bytes_max, target)
        self.assertEqual(413, self.page("/FORM", "Content-Length: 2000\r\n", "POST").status)
        self.assertEqual(5, self.routed("/FORM").response_seconds)

    def is_open(self, target: str) -> bool:
        return not hasattr(self.decide(target), "status")

    def test_path_can_be_exempt_or_restricted_to_certain_users(self) -> None:
        """A path can be exempt from the password, or restricted to certain users."""
        self.set(
            "site", {**self.users, "rules./hook": "basicAuth=off", "rules./a": "basicAuth=bob"}
        )
        self.routed("/hook/x")
        for target in ("/", "/HOOK", "/hooks", "/hook/../", "/a"):
            self.assertEqual(401, self.page(target).status, target)
        self.assertEqual("ann", self.login("/", "ann"))
        self.assertEqual("", self.login("/a", "ann"))
        self.assertEqual("bob", self.login("/a", "bob"))

    def test_rule_can_name_a_user_whom_the_enclosing_rule_does_not(self) -> None:
        self.set("site", {**self.users, "rules./a": "basicAuth=off", "rules./a/b": "basicAuth=ann",
                          "rules./a/b/c": "basicAuth=bob"})  # fmt: skip
        self.routed("/a")
        self.assertEqual(401, self.page("/a/b").status)
        self.assertEqual(["ann", ""], [self.login("/a/b", user) for user in ("ann", "bob")])
        self.assertEqual(["", "bob"], [self.login("/a/b/c", user) for user in ("ann", "bob")])

    def login(self, target: str, user: str) -> str:
        """Return the user name passed to the app; empty if the password is refused."""
        text = base64.b64encode(f"{user}:secret".encode()).decode()
        fields = f"Authorization: Basic {text}\r\n"
        verdict = self.decide(target, fields)
        if hasattr(verdict, "check"):
            self.verdicts.remember(verdict.check.key, verdict.check.verify())
            verdict = self.decide(target, fields)
        return getattr(verdict, "user", "")

    def test_path_has_its_own_rate_limit_or_shares_that_of_the_site(self) -> None:
        """A path has its own rate limit or shares the site's, and listed clients are exempt."""
        rules = {"rules./login": "rateLimit=1/m", "rules./health": "rateLimit=off",
                 "rules./shared": "bodyLimit=1K", "rateLimitAllow": "10.0.0.0/8"}  # fmt: skip
        self.set("site", {"rateLimit": "2/m", **rules})
        self.routed("/login")
        self.assertEqual(429, self.page("/LOGIN").status)
        self.set("site", {"rateLimit": "2/m", **rules, "headers.A": "b"})
        self.assertEqual(429, self.page("/login").status)
        self.set("site", {"rateLimit": "2/m", **rules})
        self.routed("/shared")
        self.assertEqual(429, self.page("/").status)  # /LOGIN counted here, too
        for _ in range(3):
            self.routed("/health")
            self.routed("/login", peer=INSIDE)

    def test_request_counts_once_for_a_shared_limit(self) -> None:
        """A request that falls under several rules counts once for a limit that they share."""
        self.set("site", {"rateLimit": "2/m", "rewrites./shop/*": "/store/*",
                          "rules./store": "bodyLimit=1K"})  # fmt: skip
        self.routed("/shop/a")
        self.routed("/STORE/a")
        self.assertEqual(429, self.page("/shop/a").status)

    def test_equal_limit_of_a_path_counts_separately(self) -> None:
        """A path's own limit counts separately even if the site has the same one."""
        self.set("site", {"rateLimit": "1/m", "rules./api": "bodyLimit=1K"})
        self.routed("/")
        self.set("site", {"rateLimit": "1/m", "rules./api": "rateLimit=1/m"})
        self.routed("/api")
        self.assertEqual(429, self.page("/api").status)

    def admitted(self, admin: dict[str, str], project: dict[str, object], *targets: str) -> int:
        document = DocumentRedactor().redact(Document(apps={"site": deployed(admin, project)}))
        self.sites["site"] = AppRules("site", document.apps["site"])
        return sum(map(self.is_open, targets))

    def test_limits_of_a_project_do_not_multiply_that_of_the_administrator(self) -> None:
        project: dict[str, object] = {"rules": dict.fromkeys(("/x/a", "/x/b"), "rateLimit=2/m")}
        targets = ("/x/a", "/x/a/up", "/x/b", "/x/b", "/x")
        for admin in (
            {"rateLimit": "3/m"},
            {"rateLimit": "1/m", "rules./x": "rateLimit=3/m"},
            {"rules./": "rateLimit=3/m", "rules./x/a/up": "bodyLimit=1K"},
        ):
            self.assertEqual(3, self.admitted(admin, project, *targets), admin)
            self.assertEqual(2, self.admitted(admin, project, *["/x/a"] * 3), admin)
            self.assertEqual(3, self.admitted(admin, project, "/x/A", "/x/B", "/x", "/x"), admin)

    def test_limits_of_a_project_count_separately_where_the_administrator_has_none(self) -> None:
        project: dict[str, object] = {"rateLimit": "1/m", "rules": {"/x/a": "rateLimit=2/m"}}
        self.assertEqual(3, self.admitted({}, project, "/", "/x/a", "/x/a"))
        admin = {"rateLimit": "1/m", "rules./x": "rateLimit=off"}
        self.assertEqual(3, self.admitted(admin, project, "/", "/x/a", "/x/a"))

    def test_bodies_and_times(self) -> None:
        deep = "bodyLimit=off responseTimeout=0 requestBuffering=on"
        self.set("site", {"bodyLimit": "1K", "responseTimeout": "5s",
                          "rules./up": "bodyLimit=1G", "rules./up/all": deep})  # fmt: skip
        for target, longest, seconds, buffered in (
            ("/", 1 << 10, 5, False), ("/up", 1 << 30, 5, False), ("/up/all", None, math.inf, True),
        ):  # fmt: skip
            routed = self.routed(target)
            found = routed.body_bytes_max, routed.response_seconds, routed.buffered
            self.assertEqual((longest, seconds, buffered), found)

    def test_behind_a_route(self) -> None:
        """The path rules of a route's target app apply too."""
        self.set("site", {"routes./api": "api strip"})
        self.set("api", {"rules./internal": "deny=all", "rules./up": "bodyLimit=1K"})
        self.assertEqual(403, self.page("/api/internal").status)
        self.assertEqual(1 << 10, self.routed("/api/up").body_bytes_max)

    def test_headers_by_path_and_extension_override_those_of_the_site(self) -> None:
        """Headers by path override the site's, those by extension both; errors aren't cached."""
        cached = "Cache-Control: max-age=9"
        self.set("site", {"headers": {"A": "1", "B": "1"}, "rules./assets": "headers.a=2",
                          "rules.*.js": 'headers.Cache-Control="max-age=9"',
                          "rules.*.html": "headers.Cache-Control=no-cache"})  # fmt: skip
        for target, kind, status, lines in (
            ("/x", "text/plain", 200, "A: 1|B: 1"),
            ("/assets/x", "text/plain", 200, "B: 1|a: 2"),
            ("/assets/x.JS?a.b", "text/plain", 200, f"B: 1|a: 2|{cached}"),
            ("/x.js", "text/plain", 404, "A: 1|B: 1"),
            ("/", "text/html; charset=utf-8", 200, "A: 1|B: 1|Cache-Control: no-cache"),
            ("/x.html", "text/html", 404, "A: 1|B: 1|Cache-Control: no-cache"),
            ("/x.y/", "text/plain", 200, "A: 1|B: 1"),
        ):
            head = f"HTTP/1.1 {status} OK\r\nContent-Type: {kind}\r\n\r\n"
            response = parse_response(head.encode(), to_head=False)
            assert response is not None
            for change in self.routed(target).changes:
                response, _ = change.change(response)
            _, *found = response.fields.decode().splitlines()
            self.assertEqual(lines, "|".join(found), target)
