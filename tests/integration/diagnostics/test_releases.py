"""Updates that break a checkout, with real workers, visitors and mail."""

from __future__ import annotations

import os
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

from tests.integration.alerts.watched import WatchedTests
from tests.support.http import get
from tests.support.ood import OOD, wait_until
from tests.support.sources import write_sources

HOST = f"watch-{os.getpid()}.test"
SERVER = """
require('http').createServer((request, response) => {
  try {
    if (request.method === 'POST') CART.items;
  } catch (error) {
    console.error(error);
    response.statusCode = 500;
  }
  response.end();
}).listen(process.env.PORT);
"""


class ReleaseWatchTests(WatchedTests):
    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.site = self.service.directory / "site"
        self.write("({})")
        self.service.ood("init", HOST, str(self.site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("start", HOST)
        self.migrate("CREATE TABLE orders (id int)")
        for _ in range(5):
            self.check_out()

    def write(self, cart: str) -> None:
        write_sources(self.site, {"server.js": SERVER.replace("CART", cart)})

    def migrate(self, statement: str) -> None:
        data = self.service.home / "apps" / HOST / "data"
        with closing(sqlite3.connect(data / "shop.db")) as database:
            database.execute(statement)
        os.chown(data / "shop.db", data.stat().st_uid, -1)

    def check_out(self) -> set[int]:
        statuses = set()
        for client in range(2, 6):
            source = f"127.0.0.{client}", 0
            with closing(HTTPConnection("127.0.0.1", self.service.http_port, 10, source)) as http:
                http.request("POST", f"/checkout/{client}", headers={"Host": HOST})
                statuses.add(http.getresponse().status)
        return statuses

    def failure_of(self, verb: str) -> str:
        """Deploy with a CI job's token while visitors come, and return the error."""
        ci = {
            "OOD_API_URL": f"http://127.0.0.1:{self.service.api_port}",
            "OOD_API_TOKEN": self.service.json("token", "add", verb, "--app", HOST)["token"],
        }
        with ThreadPoolExecutor() as pool:
            job = pool.submit(
                subprocess.run,
                [*OOD, verb, HOST, "--wait"],
                env={**self.service.environment, **ci},
                capture_output=True,
                text=True,
                timeout=60,
            )
            wait_until(lambda: self.check_out() and job.done(), "the verdict")
        self.assertEqual(job.result().returncode, 1, job.result())
        return job.result().stderr

    def test_broken_release_is_rolled_back_once_with_one_alert(self) -> None:
        self.write("undefined")
        self.assertIn("rolled back", self.failure_of("update"))
        self.assertEqual(self.check_out(), {200})
        self.told("POST /checkout/:id", "server.js:4", "rolled back", meanwhile=self.check_out)
        self.assertIn("rolled back", self.service.ood("releases", HOST))
        bearer = f"Bearer {(self.service.home / 'api-token').read_text().strip()}"
        history = get(self.service.api_port, "localhost", "/api/v1/actions", Authorization=bearer)
        self.assertIn(f"Roll back {HOST} automatically", history.body.decode())

        self.assertIn("to deploy it anyway", self.service.ood("update", HOST))
        self.assertEqual(self.check_out(), {200})
        alerts = [mail.text for mail in self.mail.matching("Run on")]
        self.assertEqual(len(alerts), 1, alerts)
        self.assertIn("deployed again", self.failure_of("deploy"))
        self.assertEqual(self.check_out(), {500})

    def test_release_stays_after_a_change_of_its_schema(self) -> None:
        self.write("undefined")
        self.service.ood("update", HOST)
        self.migrate("ALTER TABLE orders ADD coupon text")
        self.told("POST /checkout/:id", "a migration", meanwhile=self.check_out)
        self.assertEqual(self.check_out(), {500})
