"""Where a redirect leads ood's own request."""

from __future__ import annotations

import gzip

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.verification.page_links import find_page_files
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


class PageTests(SynchronousTestCase):
    def test_compressed_page_is_read_across_chunks(self) -> None:
        head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Encoding: gzip\r\n\r\n"
        chunks = b"".join(b"1\r\n%c\r\n" % byte for byte in gzip.compress(b"<p>"))
        self.assertEqual(parse_response(head + chunks), PageResponse(200, body="<p>", is_html=True))

    def test_only_files_that_a_browser_loads_are_listed(self) -> None:
        for html, wanted in {
            '<script src="a.js?v=1&amp;w&copy=2"></script>': ["shop/a.js?v=1&w&copy=2"],
            "<link href=/m.js rel=modulepreload><LINK title='>' REL=Stylesheet href='é .css'>": [
                "shop/%C3%A9%20.css",
                "shop/m.js",
            ],
            "<base href='/ui/'><base href=/><script type=module src='./a.js'>": ["shop/ui/a.js"],
            "<base href=//cdn/><script src=/a.js>": ["cdn/a.js"],
            "<!-- <script src=a.js> --><script data-src=b.js>'<script src=c.js>'</script>": [],
            "<template><script src=a.js></script></template><script nomodule src=b.js>": [],
            "<noscript><link rel=stylesheet href=a></noscript><script type=text/plain src=b>": [],
            "<link rel=icon href=a><link rel=stylesheet href={{theme}}><script src=/cut": [],
            "<link rel=stylesheet href='a\r\nb'><script src=/cdn-cgi/a.js>": [],
            "<a b='" * 50_000: [],
        }.items():
            found = find_page_files(html, PageAddress("shop", "/"))
            self.assertEqual([file.host + file.path for file in found], wanted, html[:100])
