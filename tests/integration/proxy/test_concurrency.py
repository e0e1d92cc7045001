"""A fixed ``concurrency`` with more proxy processes than places."""

from __future__ import annotations

import json
from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from tests.support.crawler import BROWSER, Clients
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until

HOST = "site.localhost"
EDGES = 3
SERVER = """
let open = 0, most = 0;
require('http').createServer((request, response) => {
  if (request.url === '/reset') most = open;
  if (!/pdf|never/.test(request.url)) return response.end(JSON.stringify({ open, most }));
  most = Math.max(most, ++open);
  if (request.url.includes('never')) response.on('close', () => open--);
  else setTimeout(() => { open--; response.end(); }, 60);
}).listen(process.env.PORT);
"""


class FixedLimitTests(SynchronousTestCase):
    def test_proxy_processes_share_the_places_and_lose_none_in_a_crash(self) -> None:
        service = RunningOod()
        self.addCleanup(service.close)
        service.start()
        service.ood("config", "-s", "edges", str(EDGES))
        service.add_script("site", SERVER, "--instances", "1")
        settings = "-s concurrency 2 -s concurrencyExempt /count,/reset"
        service.ood("config", "-a", "site", *settings.split())
        wait_until(lambda: len(service.edges()) == EDGES, "all proxy processes run")

        def count(name: str, path: str = "/count") -> int:
            return int(json.loads(get(service.http_port, HOST, path).body)[name])

        h2 = Clients(service.https_port, HOST, "/pdf", 20, BROWSER, "127.18", patience_seconds=30)
        with replace(h2, path="/never", addresses=1, patience_seconds=1).running():
            wait_until(lambda: count("open") == 2, "one client has both places")
        for edge in service.edges():
            edge.kill()
        wait_until(lambda: count("open", "/reset") == 0, "their requests have ended")

        http = replace(h2, port=service.http_port, protocol="http")
        with h2.running() as a, replace(h2, protocol="https").running() as b, http.running() as c:
            runs = a, b, c
            wait_until(lambda: all(len(run.visits()) > 8 for run in runs), "all are served")
            for run in runs:
                run.stop()
        self.assertEqual({visit.status for run in runs for visit in run.visits()}, {200})
        self.assertEqual(count("most"), 2)
