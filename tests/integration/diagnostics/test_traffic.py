"""``ood traffic`` with the real service, for handed-off and for proxied requests."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.apps import nodes
from tests.support.ood import RunningOod, wait_until

DELAY_MS = 500
SERVER = """
require('http').createServer((request, response) => {
  const route = request.url.split('/')[1];
  const endLater = () => setTimeout(() => response.end('.'), DELAY);
  request.url = '/rewritten';
  response.writeHead({ pay: 500, missing: 404 }[route] || 200, {
    'Content-Type': route === 'events' ? 'text/event-stream' : 'text/plain',
  });
  if (route === 'crash') throw new Error('crash');
  if (route === 'download') response.write('.');
  if (['slow', 'download', 'events'].includes(route)) endLater();
  else request.on('end', () => response.end()).resume();
}).listen(process.env.PORT);
""".replace("DELAY", str(DELAY_MS))


def slow_body() -> Iterator[bytes]:
    yield b"."
    time.sleep(DELAY_MS / 1000)  # noqa: TID251 - a slow client
    yield b"."


class TrafficTests(SynchronousTestCase):
    def setUp(self) -> None:
        if not nodes():
            raise SkipTest("there is no node")
        self.service = RunningOod(next(iter(nodes().values())))
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.add_script("shop", SERVER)

    def send(self, path: str, body: Iterator[bytes] | bytes | None = None) -> None:
        headers = {"Host": "shop.localhost", "User-Agent": "Mozilla/5.0 (compatible; bingbot/2.0)"}
        with contextlib.closing(
            HTTPConnection("127.0.0.1", self.service.http_port, timeout=30)
        ) as connection:
            connection.request("POST" if body else "GET", path, body, headers)
            connection.getresponse().read()

    def traffic(self) -> Any:
        return self.service.json("traffic", "shop")

    def assert_requests_are_counted(self) -> None:
        for path in ("/pay/1?card=1", "/pay/2", "/missing", "/download", "/events"):
            self.send(path)
        self.send("/slow", b".")
        self.send("/upload", slow_body())
        with contextlib.suppress(ConnectionError):
            self.send("/crash", b".")
        wait_until(lambda: self.traffic()["requests"] >= 8, "all requests are counted")
        rows = {
            row["route"]: (row["requests"], row["errors"], row["p95Ms"] > 0.9 * DELAY_MS)
            for row in self.traffic()["routes"]
        }
        self.assertEqual(rows.pop("POST /crash")[:2], (1, 1))
        quick = dict.fromkeys(("GET /download", "GET /events", "POST /upload"), (1, 0, False))
        self.assertEqual(rows, {"GET /pay/:id": (2, 2, False), "POST /slow": (1, 0, True), **quick})
        shown = self.service.ood("traffic", "shop", "--since", "10m")
        self.assertRegex(shown, r"(?s)1 of them.*GET /pay/:id +2 +2 .*127.0.0.1 +8 .*bingbot +8 ")

    def test_handed_off_requests_are_counted_until_diagnostics_are_turned_off(self) -> None:
        # Otherwise a crawler's connections aren't handed off.
        self.service.ood("config", "-a", "shop", "-s", "concurrency", "off")
        self.assert_requests_are_counted()
        self.service.ood("config", "-a", "shop", "-s", "diagnostics", "false")
        self.send("/")
        self.service.stop()
        self.service.start()
        self.assertEqual(self.traffic()["requests"], 8)

    def test_proxied_requests_are_counted_once(self) -> None:
        self.service.ood("config", "-a", "shop", "-s", "headers.X-Proxied", "yes")
        self.assert_requests_are_counted()
