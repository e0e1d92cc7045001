"""Where a redirect leads ood's own request."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.verification.visitor import PageAddress, PageResponse, parse_response


class RedirectTests(SynchronousTestCase):
    def test_location_is_read_from_the_whole_head_and_not_from_the_body(self) -> None:
        head = b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 302 Found\r\nLOCATION: /en\r\n"
        self.assertIsNone(parse_response(head))
        self.assertEqual(parse_response(head + b"\r\n"), PageResponse(302, "/en"))
        self.assertEqual(parse_response(b"HTTP/1.1 304 -\r\n\r\n\nLocation: /a\n\n").location, "")

    def test_location_is_resolved_as_a_browser_does(self) -> None:
        here = PageAddress("shop.example", "/a/b?c")
        for location, expected in {
            "en?d#e": PageAddress("shop.example", "/a/en?d"),
            "https://WWW.shop.example:8443": PageAddress(
                "www.shop.example", "/", secure=True, port=8443
            ),
            "mailto:ann@shop.example": None,
            "http://[": None,
        }.items():
            self.assertEqual(here.follow(location), expected)
