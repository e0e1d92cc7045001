"""Which redirects are a loop, and which setting ends it."""

from __future__ import annotations

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.values.networks import CLOUDFLARE, parse_networks
from ood.problems.sources.redirect_loops import _trouble
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import parse_request
from ood.proxy.reporting.redirect_loops import RedirectLoopDetector

PROXY = "192.0.2.1"


class LoopTests(SynchronousTestCase):
    def reports(self, fields: str, paths: list[str]) -> list[str]:
        loops, found = RedirectLoopDetector(Clock()), []
        loops.report = lambda _app, proxy: found.append(proxy)
        for path in paths:
            head = f"GET {path} HTTP/1.1\r\nHost: shop.example\r\n{fields}\r\n\r\n"
            loops.redirected("shop", parse_request(head.encode()), Peer(PROXY, 1, b"http", 80))
        return found

    def test_repeated_request_from_https_is_reported_once_with_its_proxy(self) -> None:
        self.assertEqual(self.reports("X-Forwarded-Proto: https", ["/"] * 20), [PROXY])

    def test_scanner_that_claims_https_is_no_loop(self) -> None:
        paths = [f"/{number}" for number in range(2000)]
        self.assertEqual(self.reports("X-Forwarded-Proto: https", paths), [])

    def test_visitors_who_really_use_http_are_no_loop(self) -> None:
        for fields in ("Accept: */*", "X-Forwarded-For: 192.0.2.7\r\nX-Forwarded-Proto: http"):
            self.assertEqual(self.reports(fields, ["/"] * 50), [])

    def test_proxy_that_names_no_protocol_is_not_to_be_trusted(self) -> None:
        self.assertEqual(self.reports("X-Forwarded-For: 192.0.2.7", ["/"] * 20), [""])
        self.assertEqual(_trouble("shop", "", ()).command, "ood config -a shop -s https off")

    def test_all_of_cloudflare_is_to_be_trusted_by_its_name(self) -> None:
        command = _trouble("shop", "162.158.1.1", ("10.0.0.0/8",)).command
        self.assertEqual(command, "ood config -s trustedProxies 10.0.0.0/8,cloudflare")
        self.assertEqual(parse_networks("Cloudflare"), CLOUDFLARE)
