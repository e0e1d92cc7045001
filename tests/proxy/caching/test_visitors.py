"""One visitor's page never goes to another, and a page that the app has withdrawn is gone."""

from __future__ import annotations

from ood.model.http.rules import PathRule
from ood.proxy import limits
from tests.proxy.test_cache import MINUTE, CacheTestCase, answer, get

PUBLIC = "Cache-Control: public, max-age=60"
BROWSER = (
    "User-Agent: Mozilla/5.0 (X11; Linux x86_64) Chrome/140.0.0.0",
    "Accept: text/html,*/*;q=0.8",
    "Accept-Encoding: gzip, deflate, br, zstd",
    "Accept-Language: en-US,en;q=0.9",
    "Connection: keep-alive",
    "Upgrade-Insecure-Requests: 1",
    'sec-ch-ua: "Chromium";v="140"',
    "sec-ch-ua-mobile: ?0",
    'sec-ch-ua-platform: "Linux"',
    "Sec-Fetch-Site: none",
    "Sec-Fetch-Mode: navigate",
    "Sec-Fetch-User: ?1",
    "Sec-Fetch-Dest: document",
    "Priority: u=0, i",
)
CREDENTIALS = (
    "X-API-Key: ann",
    "X-Auth-Token: ann",
    "Cf-Access-Authenticated-User-Email: ann@example.org",
    "Remote-User: ann",
    "Tenant: ann",
    "Authorization: Bearer ann",
    "Cookie: user=ann",
)
LONG = {"Cache-Control": "public, max-age=600"}


class VisitorTestCase(CacheTestCase):
    async def assert_reaches_app(self, request: bytes) -> None:
        self.assertIn(b"log in", await self.fetched(request, answer("log in", status=401)))

    def assert_nothing_stored(self) -> None:
        self.assertEqual([], [stored.body for stored in self.proxy.context.cache])


class CredentialTests(VisitorTestCase):
    async def test_answer_to_any_credential_is_not_stored(self) -> None:
        self.cached(cache=10_000)
        for credential in CREDENTIALS:
            for lifetime in ("A: b", f"{MINUTE}, must-revalidate", "Cache-Control: s-maxage=60"):
                await self.fetched(get("/", credential), answer("ann's", lifetime))
                self.assert_nothing_stored()

    async def test_visitor_with_any_credential_is_not_served_an_anonymous_page(self) -> None:
        await self.fetched(get(), answer("welcome", MINUTE))
        await self.shown(get())  # from now on it is replayed
        for credential in CREDENTIALS:
            await self.assert_reaches_app(get("/", credential))

    async def test_browsers_share_pages(self) -> None:
        self.cached(cache=10_000)
        await self.fetched(get("/", *BROWSER), answer("welcome"))
        other = get("/", "User-Agent: Mozilla/5.0 Firefox/140", "DNT: 1", *BROWSER[1:])
        self.assertIn(b"welcome", await self.shown(other))

    async def test_public_page_is_shared_despite_credentials(self) -> None:
        await self.fetched(get("/", CREDENTIALS[0]), answer("news", PUBLIC))
        for credential in CREDENTIALS:
            self.assertIn(b"news", await self.shown(get("/", credential)))

    async def test_fields_that_the_app_never_gets_are_no_credentials(self) -> None:
        self.cached(request_headers={"CF-Ray": "", "X-Key": "same"}, request_id=True)
        await self.fetched(get("/", "CF-Ray: 1", "X-Forwarded-For: ::1"), answer("news", MINUTE))
        self.assertIn(b"news", await self.shown(get("/", "X-Key: 2", "X-Request-Id: 3")))

    async def test_page_for_one_address_is_not_stored(self) -> None:
        await self.fetched(get(), answer("yours", MINUTE, "Vary: X-Forwarded-For"))
        self.assert_nothing_stored()

    async def test_only_listed_statuses_are_stored(self) -> None:
        for status in (400, 401, 403, 405, 412, 416, 429, 500, 503, 599):
            await self.fetched(get(), answer("no", PUBLIC, status=status))
            self.assert_nothing_stored()


class RuleTests(VisitorTestCase):
    async def test_rules_cannot_make_a_page_less_private(self) -> None:
        self.cached(headers={**LONG, "Set-Cookie": "", "Vary": "", "X-Nextjs-Cache": ""})
        for own in (
            ("Cache-Control: private",),
            ("Cache-Control: no-store",),
            ("Set-Cookie: user=ann",),
            ("Vary: *",),
            ("Cache-Control: s-maxage=60", "X-Nextjs-Cache: HIT"),
        ):
            await self.fetched(get(), answer("ann's", *own))
            self.assert_nothing_stored()

    async def test_rules_cannot_publish_the_answer_to_a_credential(self) -> None:
        self.cached(headers=LONG)
        for own in ("A: b", MINUTE, "Cache-Control: public, max-age=0"):
            await self.fetched(get("/", "Cookie: user=ann"), answer("ann's", own))
            self.assert_nothing_stored()

    async def test_rules_can_give_an_anonymous_page_a_lifetime(self) -> None:
        self.cached(headers=LONG)
        await self.fetched(get(), answer("news"))
        self.assertIn(b"ttl=600", await self.shown(get("/", "Cookie: user=ann")))

    async def test_vary_applies_though_a_rule_removes_it(self) -> None:
        self.cached(headers={"Vary": ""})
        await self.fetched(get("/", "X-User: ann"), answer("ann's", MINUTE, "Vary: X-User"))
        self.assertIn(b"ann's", await self.shown(get("/", "X-User: ann")))
        await self.assert_reaches_app(get())

    async def test_rules_cannot_publish_by_revalidation(self) -> None:
        self.cached(headers=LONG)
        await self.fetched(get(), answer("news", 'ETag: "1"'))
        self.advance(601)
        await self.fetched(get(), answer("", "Cache-Control: private", status=304))
        self.assert_nothing_stored()

    async def test_changed_headers_of_a_path_apply_at_once(self) -> None:
        await self.fetched(get("/n/1"), answer("news", MINUTE))
        self.cached(rules={"/n": PathRule(headers={"Cache-Control": "no-store"})})
        await self.assert_reaches_app(get("/n/1"))

    async def test_rewritten_path_keeps_its_own_headers(self) -> None:
        rules = {"/old": PathRule(headers={"X-Old": "1"})}
        self.cached(rewrites={"/old/*": "/new/*"}, rules=rules)
        await self.fetched(get("/old/1"), answer("news", MINUTE))
        self.assertNotIn(b"X-Old", await self.fetched(get("/new/1"), answer("news", MINUTE)))
        self.assertEqual(2, self.proxy.context.cache.clear("site", b"/new", self.clock.seconds()))


class WithdrawalTests(VisitorTestCase):
    async def test_background_refresh_withdraws_a_page(self) -> None:
        lasting = "Cache-Control: public, s-maxage=1, stale-while-revalidate=31536000"
        for credentials in ((), ("Cookie: user=ann",)):
            for withdrawal in (
                answer("no", "Cache-Control: private, no-store", status=403),
                answer("no", status=401),
                answer("no", "Location: /login", status=302),
                answer("no", "Set-Cookie: a=1"),
                answer("no", status=451),
            ):
                await self.fetched(get(), answer("post", lasting))
                self.advance(2)
                await self.fetched(get("/", *credentials), withdrawal)
                await self.eventually(lambda: not self.proxy.context.cache.flights)
                self.assert_nothing_stored()

    async def test_all_variants_are_withdrawn(self) -> None:
        for language in ("de", "en"):
            await self.fetched(get("/", f"Accept-Language: {language}"), answer("post"))
        self.advance(1)
        await self.fetched(get("/", "Accept-Language: en"), answer("gone", status=404))
        self.assertEqual([b"gone"], [stored.body for stored in self.proxy.context.cache])

    async def test_failure_of_one_request_withdraws_nothing(self) -> None:
        await self.fetched(get(), answer("post"))
        for status in (412, 416, 429, 500):
            await self.fetched(get(), answer("no", "Cache-Control: no-store", status=status))
        self.assertEqual([b"post"], [stored.body for stored in self.proxy.context.cache])

    async def test_clearing_finds_every_spelling(self) -> None:
        for target in ("/x/../n/2", "//n/2", "/%6e/2", "/N/2", "/n?a"):
            await self.fetched(get(target), answer("news", MINUTE))
        self.proxy.context.cache.clear("site", b"/n", self.clock.seconds())
        self.assert_nothing_stored()


class SleepTests(VisitorTestCase):
    async def test_visitor_waits_for_a_slow_awakening(self) -> None:
        await self.fetched(get(), answer("old"))
        self.proxy.context.cached_apps.resting = {"site"}
        client = await self.ask(get())
        assert self.wire is not None
        await self.wire.until(b"\r\n\r\n")
        self.advance(limits.SERVE_STALE_AFTER_SECONDS + 1)
        self.wire.send(answer("new"))
        self.assertIn(b"new", await client.response())
