"""Which responses may be stored, and for how long."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.caching.fields import (
    fields_by_name,
    parse_cache_control,
    parse_cdn_cache_control,
    parse_http_date,
)
from ood.proxy.core.caching.storing import (
    OUTAGE_SECONDS,
    Freshness,
    ResponseTiming,
    compute_freshness,
)
from ood.proxy.core.static.conditional import http_date

NOW = 1_800_000_000


def field(name: str, seconds: int) -> str:
    """Return a date field that is ``seconds`` from now."""
    return f"{name}: {http_date(NOW + seconds).decode()}\r\n"


def judged(
    told: str, asked: str = "", status: int = 200, *, default_lifetime: float = 0, delay: float = 0
) -> Freshness | str:
    """Return the freshness of a response with these fields, or why it can't be stored."""
    fields = [fields_by_name(one.encode()) for one in (asked, told)]
    return compute_freshness(
        status, *fields, ResponseTiming(NOW, delay), default_lifetime=default_lifetime
    )


class LifetimeTests(SynchronousTestCase):
    """How long responses are fresh (RFC 9111 4.2.1 and 4.2.2)."""

    TABLE = (
        ("Cache-Control: max-age=60", 60),
        ("Cache-Control: MAX-AGE=060", 60),
        ('Cache-Control: x="max-age=9, a", max-age="60"', 60),
        ("Cache-Control: max-age=60\r\nCache-Control: max-age=30", 30),
        ("Cache-Control: max-age=60, s-maxage=5", 5),
        ("Cache-Control: max-age='60'", 0),
        ("Cache-Control: max-age=-1", 0),
        ("Cache-Control: max-age=1.5", 0),
        ("Cache-Control: max-age=99999999999", 1 << 31),
        ("Cache-Control: no-cache, max-age=60", 0),
        ("Pragma: no-cache", 0),
        ("CDN-Cache-Control: max-age=7\r\nCache-Control: no-store", 7),
        ('CDN-Cache-Control: max-age="7"\r\nCache-Control: max-age=60', 60),
        ("Expires: 0", 0),
        (field("Expires", 60) + field("Date", 10)[:-2], 50),
        (field("Expires", 60) + "Cache-Control: max-age=3", 3),
        (field("Last-Modified", -1_000)[:-2], 100),
        (field("Last-Modified", -99_999_999)[:-2], 86_400),
        ("ETag: 1", 0),
    )

    def test_lifetime_is_derived_from_the_response_fields(self) -> None:
        for told, lifetime in self.TABLE:
            found = judged(told + "\r\n")
            assert isinstance(found, Freshness), (told, found)
            self.assertEqual(lifetime, found.lifetime, told)

    def test_a_time_of_the_administrator(self) -> None:
        """The default lifetime only applies to cacheable responses that don't specify one."""
        for told, lifetime in (
            ("", 10),
            ("Cache-Control: max-age=3\r\n", 3),
            ("Expires: 0\r\n", 0),
        ):
            found = judged(told, default_lifetime=10)
            assert isinstance(found, Freshness)
            self.assertEqual(lifetime, found.lifetime)
            self.assertEqual(OUTAGE_SECONDS if not told else 0, found.if_error)
        self.assertEqual("status-302", judged("", status=302, default_lifetime=10))

    def test_age_is_derived_from_age_and_date(self) -> None:
        """The age is derived from the Age and Date fields (RFC 9111 4.2.3)."""
        for told, delay, age in (
            ("", 2, 2),
            ("Age: 30\r\n", 2, 32),
            ("Age: x\r\n", 0, 0),
            ("Age: 5, 9\r\n", 0, 5),
            (f"Age: 5\r\n{field('Date', -40)}", 1, 40),
            (field("Date", 40), 0, 0),
        ):
            found = judged(told, delay=delay)
            assert isinstance(found, Freshness)
            self.assertEqual(age, found.age, told)


class RefusalTests(SynchronousTestCase):
    """Responses that are not stored (RFC 9111 3), or that only some clients may get."""

    TABLE = (
        ("Cache-Control: no-store", "", 200, "no-store"),
        ("Cache-Control: no-store, must-understand, max-age=1", "", 200, ""),
        ("Cache-Control: no-store, must-understand, max-age=1", "", 299, "status-299"),
        ("Cache-Control: max-age=1, private", "", 200, "private"),
        ("Cache-Control: public, max-age=60\r\nSet-Cookie: a=1", "", 200, "set-cookie"),
        ("Cache-Control: max-age=60\r\nVary: A, *", "", 200, "vary"),
        ("Cache-Control: max-age=60", "Cookie: a=1", 200, "cookie"),
        ("Cache-Control: max-age=60\r\nVary: Cookie", "Cookie: a=1", 200, ""),
        ("Cache-Control: max-age=60, public", "Cookie: a=1", 200, ""),
        ("Cache-Control: max-age=60", "Authorization: x", 200, "authorization"),
        ("Cache-Control: s-maxage=60", "Authorization: x", 200, "authorization"),
        ("Cache-Control: max-age=60, must-revalidate", "Authorization: x", 200, "authorization"),
        ("Cache-Control: max-age=9\r\nVary: *", "Authorization: x", 200, "vary"),
        ("Vary: Authorization", "Authorization: x", 200, "authorization"),
        ("Cache-Control: s-maxage=60", "Cookie: a=1", 200, "cookie"),
        ("Cache-Control: public, max-age=0", "Cookie: a=1", 200, "cookie"),
        ("Cache-Control: public, no-cache", "Cookie: a=1", 200, "cookie"),
        ("Cache-Control: public, max-age=0", "", 200, ""),
        ("Cache-Control: max-age=60", "X-User: ann", 200, "header-x-user"),
        ("Cache-Control: max-age=60\r\nVary: X-User", "X-User: ann", 200, ""),
        ("Vary: X-User", "X-User: ann\r\nX-Team: a", 200, "header-x-team"),
        ("Cache-Control: max-age=60\r\nVary: X-Real-IP", "", 200, "vary"),
        ("Cache-Control: max-age=60, private; x", "", 200, "private"),
        ("Cache-Control: No-Store; no-cache", "", 200, "no-store"),
        ("Cache-Control: private\r\nCDN-Cache-Control: max-age=60", "", 200, "private"),
        ("Cache-Control: s-maxage=60\r\nX-Nextjs-Cache: HIT", "", 200, "framework"),
        ("Cache-Control: s-maxage=60\r\nVary: rsc, next-router-state-tree", "", 200, "framework"),
        ("Cache-Control: public, s-maxage=60\r\nX-Powered-By: Nuxt", "", 200, "framework"),
        ("Cache-Control: public, max-age=60\r\nX-Nextjs-Cache: HIT", "", 200, ""),
        ("Cache-Control: max-age=60", "", 302, ""),
        ("Cache-Control: max-age=60", "Cache-Control: no-store", 200, "request"),
        ("Cache-Control: max-age=60", "", 206, "status-206"),
        ("Cache-Control: max-age=60", "", 503, "status-503"),
        ("Cache-Control: max-age=0", "", 503, "status-503"),
        ("A: b", "", 503, "status-503"),
        ("A: b", "", 404, ""),
    )

    def test_unstorable_responses_are_refused_with_the_reason(self) -> None:
        for told, asked, status, why in self.TABLE:
            found = judged(told + "\r\n", asked + "\r\n", status)
            self.assertEqual(why, found if isinstance(found, str) else "", (told, asked, status))

    def test_requests_with_cookies_get_only_explicitly_shared_responses(self) -> None:
        for value, personal in (("public", False), ("s-maxage=1", True), ("max-age=1", True)):
            found = judged(f"Cache-Control: {value}\r\n")
            assert isinstance(found, Freshness)
            self.assertEqual(personal, found.personal, value)


class StaleTests(SynchronousTestCase):
    """How long a stale response may be used (RFC 9111 4.2.4, RFC 5861)."""

    TABLE = (
        ("max-age=1", 0, 0, OUTAGE_SECONDS),
        ("max-age=1, stale-while-revalidate=5, stale-if-error=9", 5, 9, OUTAGE_SECONDS),
        ("s-maxage=1, stale-while-revalidate=5", 5, 0, OUTAGE_SECONDS),
        ("s-maxage=1", 0, 0, 0),
        ("max-age=1, must-revalidate, stale-if-error=9", 0, 0, 0),
        ("max-age=1, proxy-revalidate", 0, 0, 0),
        ("no-cache, stale-if-error=9", 0, 0, 0),
    )

    def test_stale_periods_are_derived_from_cache_control(self) -> None:
        for value, *times in self.TABLE:
            found = judged(f"Cache-Control: {value}\r\n")
            assert isinstance(found, Freshness)
            shown = [found.while_revalidate, found.if_error, found.outage]
            self.assertEqual(times, shown, value)


class FieldTests(SynchronousTestCase):
    def test_all_three_date_formats_are_parsed(self) -> None:
        """All three date formats are parsed (RFC 9110 5.6.7), and lookalikes are rejected."""
        for text in (
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "sun, 06 NOV 1994 08:49:37 gmt",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
        ):
            self.assertEqual(784_111_777, parse_http_date(text.encode(), NOW), text)
        for text in (
            "0",
            "Sun, 06 Nov 1994 08:49:37 UTC",
            "Sun, 06 Nov 94 08:49:37 GMT",
            "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 28:49:37 GMT",
            "Sun, 6 Nov 1994 08:49:37 GMT",
        ):
            self.assertIsNone(parse_http_date(text.encode(), NOW), text)

    def test_a_year_with_two_digits(self) -> None:
        """A two-digit year is taken to be at most 50 years in the future."""
        for year, full in ((b"60", 2060), (b"94", 1994)):
            short = parse_http_date(b"Sunday, 06-Nov-%b 08:49:37 GMT" % year, NOW)
            self.assertEqual(parse_http_date(b"Sun, 06 Nov %d 08:49:37 GMT" % full, NOW), short)

    def test_directive_lists_tolerate_quotes_and_garbage(self) -> None:
        """Directive lists may contain quoted values, empty items and garbage."""
        found = parse_cache_control(b'a="b, c=1" ,,C = 2, max-age=5, "x", d')
        self.assertEqual({b"a": b"b, c=1", b"max-age": b"5", b"d": b""}, found)
        self.assertIsNone(parse_cdn_cache_control(b"max-age=1, &&"))
        self.assertIsNone(parse_cdn_cache_control(b""))
