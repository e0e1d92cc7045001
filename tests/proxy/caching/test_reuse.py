"""Answering requests from stored responses."""

from __future__ import annotations

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.caching import reuse
from ood.proxy.core.caching.fields import fields_by_name
from ood.proxy.core.caching.reuse import FreshnessState
from ood.proxy.core.caching.sharing import vary_names
from ood.proxy.core.caching.stored import StoredResponse, selecting_fields
from ood.proxy.core.caching.storing import Freshness

FIELDS = (
    b'Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nETag: W/"a"\r\nContent-Length: 5\r\n'
    b"Last-Modified: Sun, 06 Nov 1994 08:00:00 GMT\r\nContent-Type: text/plain\r\n"
)


def stored(**more: object) -> StoredResponse:
    """Return a response that was received at 100 s and is fresh for 60 s."""
    usual = StoredResponse(
        "shop", b"k", b"/", (), 200, b"OK", FIELDS, b"hello", 100, Freshness(0, 60)
    )
    return msgspec.structs.replace(usual, **more)


class SelectionTests(SynchronousTestCase):
    def fits(self, told: str, first: str, second: str, *, implicit: bool = False) -> bool:
        """Return whether the response to the first request may be used for the second."""
        one, other, vary = (
            fields_by_name(f"{text}\r\n".encode()) for text in (first, second, told)
        )
        found = selecting_fields(vary_names(vary), one, implicit=implicit)
        freshness = Freshness(0, 60, personal=False)
        return reuse.matches_request(stored(selecting=found, freshness=freshness), other)

    def test_fields_named_by_vary_must_match(self) -> None:
        for told, first, second, fits in (
            ("Vary: A", "A: 1", "a:  1", True),
            ("Vary: A", "A: 1", "A: 2", False),
            ("Vary: A", "A: 1", "B: 1", False),
            ("Vary: A", "A:", "B: 1", False),
            ("Vary: A", "A: 1, 2", "A: 1\r\nA:2", True),
            ("Vary: A", "A: 1, 2", "A: 2, 1", False),
            ("Vary: A\r\nVary: b", "A: 1\r\nB: 1", "A: 1\r\nB: 2", False),
            (
                "Vary: Accept-Encoding",
                "Accept-Encoding: gzip, br",
                "Accept-Encoding: gzip,br",
                True,
            ),
            ("Vary: Cookie", "Cookie: a=1; b=2", "Cookie: a=1", False),
        ):
            self.assertEqual(fits, self.fits(told, first, second), (told, first, second))

    def test_values_that_an_app_may_read_differently_share_no_response(self) -> None:
        for name, usual, odd in (
            ("Accept", "text/html", "text/ html"),
            ("Accept", "text/html", "TEXT/HTML"),
            ("Accept", "text/html", ",text/html"),
            ("Accept", "text/html", "text/html;q=0, */*"),
            ("Accept", "text/html", "text/html, application/json"),
            ("Accept", "text/html, application/json", "application/json, text/html"),
            ("Accept", "*/*", "text/csv"),
            ("Accept", 'a/b;c="1,2"', 'a/b;c="1, 2"'),
            ("Accept-Language", "en, de", "de, en"),
            ("Accept-Language", "en", "en;q=0.1, de"),
            ("Accept-Language", "en", "enm, de;q=0.9"),
            ("Accept-Language", "en", "en-ZZ, de;q=0.9"),
            ("Accept-Language", "en", "en, de;q=0.9, en;q=0.1"),
        ):
            fields = f"{name}: {odd}", f"{name}: {usual}"
            self.assertFalse(self.fits(f"Vary: {name}", *fields), fields)
            self.assertFalse(self.fits("", *fields, implicit=True), fields)

    def test_what_apps_forget(self) -> None:
        """Implicit Vary distinguishes language, format and origin when the app doesn't."""
        for first, second, fits in (
            ("Accept-Language: de-AT,de;q=0.9,en;q=0.8", "Accept-Language: de", True),
            (
                "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
                "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,"
                "image/webp,image/apng,*/*;q=0.8,application/signed-exchange;v=b3;q=0.7",
                True,
            ),
            ("Accept-Language: de", "Accept-Language: en, de", False),
            ("Accept: text/html, */*", "Accept: application/json", False),
            ("A: 1", "Origin: https://a.example", False),
            ("User-Agent: a", "User-Agent: b", True),
        ):
            self.assertEqual(fits, self.fits("", first, second, implicit=True), (first, second))
            self.assertTrue(self.fits("", first, second))

    def test_request_with_unusual_fields_gets_only_public_or_own_pages(self) -> None:
        """A request with any field that browsers don't send only gets public or its own pages."""
        everybody = stored(freshness=Freshness(0, 60, personal=False))
        for field in (b"cookie", b"authorization", b"x-api-key", b"hx-request", b"anything"):
            self.assertFalse(reuse.matches_request(stored(), {field: b"a=1"}), field)
            self.assertTrue(reuse.matches_request(everybody, {field: b"a=1"}), field)
        chosen = stored(selecting=((b"cookie", b"a=1"),))
        self.assertTrue(reuse.matches_request(chosen, {b"cookie": b"a=1", b"accept": b"*/*"}))
        self.assertFalse(reuse.matches_request(chosen, {b"cookie": b"a=1", b"authorization": b"x"}))


class StateTests(SynchronousTestCase):
    def test_state_follows_the_age_of_the_response(self) -> None:
        one = stored(freshness=Freshness(0, 60, while_revalidate=10, if_error=20, outage=30))
        for now, state, answered, silent in (
            (159, FreshnessState.FRESH, True, True),
            (160, FreshnessState.REVALIDATING, True, True),
            (170, FreshnessState.STALE, True, True),
            (180, FreshnessState.STALE, False, True),
            (190, FreshnessState.STALE, False, False),
        ):
            self.assertIs(state, reuse.freshness_state(one, now))
            self.assertEqual(answered, reuse.may_serve_stale(one, now, answered=True), now)
            self.assertEqual(silent, reuse.may_serve_stale(one, now, answered=False), now)


class AnswerTests(SynchronousTestCase):
    def ask(self, fields: str, *, get: bool = True) -> tuple[int, bytes, dict[bytes, bytes]]:
        """Return the status, body and fields served 7 s after the response was stored."""
        asked = fields_by_name(f"{fields}\r\n".encode())
        head, begin, end = reuse.build_response(stored(), asked, 107, get=get, status=b"hit")
        self.assertEqual(end - begin, head.length)
        return head.status, b"hello"[begin:end], fields_by_name(head.fields)

    def test_whole_response_has_age_and_cache_status(self) -> None:
        status, body, told = self.ask("A: b")
        self.assertEqual((200, b"hello"), (status, body))
        self.assertEqual((b"7", b"ood; hit; ttl=53"), (told[b"age"], told[b"cache-status"]))
        self.assertEqual(b"Sun, 06 Nov 1994 08:49:37 GMT", told[b"date"])

    def test_head_has_the_full_length_and_no_body(self) -> None:
        """A response to HEAD has the full Content-Length and no body."""
        status, body, told = self.ask("Range: bytes=1-2", get=False)
        self.assertEqual((200, b"", b"5"), (status, body, told[b"content-length"]))

    def test_conditions_are_evaluated_against_the_stored_response(self) -> None:
        for fields, status in (
            ('If-None-Match: "b", W/"a"', 304),
            ('If-None-Match: "b"\r\nIf-Modified-Since: Sun, 06 Nov 1994 08:00:00 GMT', 200),
            ("If-Modified-Since: Sunday, 06-Nov-94 08:00:00 GMT", 304),
            ("If-Modified-Since: Sun, 06 Nov 1994 07:00:00 GMT", 200),
            ("If-Modified-Since: yesterday", 200),
            ('If-Match: "b"', 200),
        ):
            found, _, told = self.ask(fields)
            self.assertEqual(status, found, fields)
            self.assertEqual(status == 200, b"content-length" in told, fields)
            self.assertEqual(b'W/"a"', told[b"etag"])

    def test_ranges_are_served_from_the_stored_response(self) -> None:
        for value, status, body, where in (
            ("bytes=1-2", 206, b"el", b"bytes 1-2/5"),
            ("bytes=-2", 206, b"lo", b"bytes 3-4/5"),
            ("bytes=9-", 416, b"", b"bytes */5"),
            ("lines=1-2", 200, b"hello", b""),
            ('bytes=1-2\r\nIf-Range: "b"', 200, b"hello", b""),
        ):
            found = self.ask(f"Range: {value}")
            self.assertEqual((status, body), found[:2], value)
            self.assertEqual(where, found[2].get(b"content-range", b""))
            self.assertEqual(b"%d" % len(body), found[2][b"content-length"])


class ValidationTests(SynchronousTestCase):
    def test_revalidation_sends_all_etags_and_drops_range(self) -> None:
        """Revalidation sends both the stored and the client's ETags, and drops Range."""
        asked = {b"if-none-match": b'"c"'}
        found = reuse.revalidation_fields(stored(), asked)
        self.assertIn(b'If-None-Match: W/"a", "c"\r\n', found)
        fields = b'If-None-Match: "c"\r\nRange: bytes=1-\r\nA: b\r\n'
        self.assertEqual(b"A: b\r\n" + found, reuse.with_conditions(fields, found))
        self.assertEqual(b"", reuse.revalidation_fields(stored(fields=b"A: b\r\n"), {}))

    def test_whose_304_it_is(self) -> None:
        for tag, confirms in ((b'"a"', True), (b'"c"', False)):
            asked = {b"if-none-match": b'"c"'}
            self.assertEqual(confirms, reuse.is_validated_by(stored(), {b"etag": tag}, asked))
        self.assertTrue(reuse.is_validated_by(stored(), {b"etag": b'"c"'}, {}))

    def test_update_replaces_fields_except_those_of_the_body(self) -> None:
        """Updated fields replace the stored ones, except those that describe the body."""
        old = b"A: 1\r\nB: 1\r\nb: 2\r\nContent-Length: 5\r\n"
        found = reuse.merge_304_fields(old, b"B: 3\r\nC: 4\r\nContent-Length: 0\r\n")
        self.assertEqual(b"A: 1\r\nContent-Length: 5\r\nB: 3\r\nC: 4\r\n", found)
