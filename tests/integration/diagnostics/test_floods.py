"""A crawler overloads an app while people browse it."""

from __future__ import annotations

import os
import shutil
from dataclasses import replace

from ood.system.machine import cores
from tests.integration.alerts.watched import WatchedTests
from tests.support.apps import SOURCES
from tests.support.crawler import BROWSER, GPTBOT, Clients
from tests.support.http import get
from tests.support.ood import wait_until

APP = f"flood-{os.getpid()}"
HOST = f"{APP}.localhost"
HALF_BUSY = """
setInterval(() => { for (const end = Date.now() + 60; Date.now() < end; ); }, 100);
require('http').createServer((_, response) => setTimeout(() => response.end(), 100))
  .listen(process.env.PORT);
"""


class FloodTests(WatchedTests):
    def test_queue_adds_a_worker_to_a_half_busy_app(self) -> None:
        if cores() < 2:
            self.skipTest("ood runs at most one worker per CPU")
        self.service.start()
        self.service.add_script(APP, HALF_BUSY, "--instances", "1-2")
        self.service.ood("config", "-a", APP, "-s", "concurrency", "2")
        with Clients(self.service.https_port, HOST, "", 60, GPTBOT, "127.18").running():
            wait_until(lambda: "requests waited" in self.service.ood("why", APP), "ood scales up")

    def test_update_fails_no_person_and_one_alert_offers_a_block(self) -> None:
        self.start()
        service = self.service
        source = shutil.copytree(SOURCES / "crawled", service.directory / "source")
        service.ood("init", APP, str(source), "--instances", "1")
        self.addCleanup(service.run, "delete", APP, "--purge", "--yes")
        service.ood("config", "-a", APP, "-s", "healthPath", "/query")
        service.ood("start", APP)
        browsers = Clients(service.https_port, HOST, "/query", 8, BROWSER, "127.19")
        crawler = replace(browsers, rate=200, agent=GPTBOT, network="127.18")
        script = source / "server.js"
        script.write_text(script.read_text().replace("first version", "second version"))

        with browsers.running() as people:
            wait_until(lambda: len(people.visits()) > 20, "the first release has been measured")
            with crawler.running() as crawling:
                alert = self.told("GPTBot", "GET /query/:id")
                for command in ("why", "traffic"):
                    self.assertIn("from GPTBot", service.ood(command, APP))
                service.ood("update", APP, "--wait")
                self.follow(alert)
                wait_until(lambda: crawling.visits()[-1].status == 403, "the crawler is blocked")

        self.assertEqual([visit for visit in people.visits() if visit.status != 200], [])
        robots = get(service.http_port, HOST, "/robots.txt", **{"User-Agent": GPTBOT})
        self.assertEqual(robots.body, b"second version")
        self.assertEqual(service.json("why", APP)["deaths"], [])
        self.assertEqual([mail.text for mail in self.mail.matching("Run on", APP)], [alert.text])
