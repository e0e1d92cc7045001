"""Slow routes and ``ood profile``, with the real service."""

from __future__ import annotations

import contextlib
import json
import threading
from contextlib import closing
from http.client import HTTPConnection

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common.speed import SPEED
from tests.support.apps import nodes
from tests.support.ood import RunningOod, wait_until

SERVER = """const http = require('http');
function rankProducts() {
  const start = process.cpuUsage();
  while (process.cpuUsage(start).user < 600000) for (let i = 0; i < 1e6; i++);
}
const rates = http.createServer((_, response) => setTimeout(() => response.end(), 1500));
http.createServer(async (request, response) => {
  if (request.url === '/search') rankProducts();
  if (request.url === '/price') await fetch(`http://127.0.0.1:${rates.address().port}/?secret`);
  if (request.url === '/poll') await new Promise((resolve) => setTimeout(resolve, 1500));
  response.end();
}).listen(process.env.PORT, () => rates.listen(0, '127.0.0.1'));
"""


class SlownessTests(SynchronousTestCase):
    def setUp(self) -> None:
        if not nodes():
            raise SkipTest("there is no node")
        self.service = RunningOod(next(iter(nodes().values())), {SPEED: "4"})
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.add_script("shop", SERVER)

    def begin_visits(self, *paths: str) -> None:
        for path in paths:
            done = threading.Event()
            visitor = threading.Thread(target=self.visit, args=(path, done))
            visitor.start()
            self.addCleanup(visitor.join)
            self.addCleanup(done.set)

    def visit(self, path: str, done: threading.Event) -> None:
        while not done.wait(0.8):
            with closing(HTTPConnection("127.0.0.1", self.service.http_port, timeout=30)) as client:
                client.request("GET", path, headers={"Host": "shop.localhost"})
                client.getresponse().read()

    def why(self) -> str:
        return self.service.run("why", "shop").stdout

    def explanation(self, cause: str) -> str:
        with contextlib.suppress(AssertionError):  # the caller's checks show what is missing
            wait_until(lambda: cause in self.why(), f"{cause} is named", 90)
        return self.why()

    def test_each_slow_route_gets_its_own_cause_until_diagnostics_are_turned_off(self) -> None:
        self.begin_visits("/", "/price", "/poll")
        shown = self.explanation("HTTP")
        self.begin_visits("/search")  # on a busy machine, it would delay /price more than its call
        shown += self.explanation("rankProducts")
        self.assertRegex(shown, r"GET /search .*delays all.*\n.*rankProducts +server.js:2")
        self.assertRegex(shown, r"GET /price .*\n.*HTTP calls to 127.0.0.1:\d+ +server.js:9")
        self.assertNotRegex(shown, "GET / |/poll|secret")

        file = self.service.directory / "shop.cpuprofile"
        printed = self.service.ood("profile", "shop", "--seconds", "2", "-o", str(file))
        self.assertRegex(printed, "rankProducts +server.js:2")
        self.assertTrue(json.loads(file.read_text())["samples"])

        self.service.ood("config", "-a", "shop", "-s", "diagnostics", "false")
        self.assertNotIn("/search", self.why())
        self.assertIn("diagnostics are off", self.service.run("profile", "shop").stderr)
