"""What treq asks for."""

from __future__ import annotations

from typing import Any

from treq.client import HTTPClient
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.net.httpsclient import request_url


class UrlTests(SynchronousTestCase):
    def test_hosts(self) -> None:
        """Addresses of both families stay, and names are encoded."""
        asked: list[bytes] = []

        class Agent:
            def request(self, _method: bytes, url: bytes, *_: Any, **__: Any) -> Deferred[Any]:
                asked.append(url)
                return Deferred()

        for url in ("https://[fd00::1]:2018/a?b=c", "http://10.0.0.1/", "https://köln.example/"):
            _ = HTTPClient(Agent()).request("GET", request_url(url))
        expected = [
            b"https://[fd00::1]:2018/a?b=c",
            b"http://10.0.0.1/",
            b"https://xn--kln-sna.example/",
        ]
        self.assertEqual(asked, expected)
