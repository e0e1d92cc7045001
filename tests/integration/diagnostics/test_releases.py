"""Updates that break a checkout, with real workers, visitors and mail."""

from __future__ import annotations

import os
import sqlite3
import subprocess
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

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
LOADS = """const fs = require('fs');
const data = fs.existsSync('db.json') && JSON.parse(fs.readFileSync('db.json'));
"""


class CheckoutCase(WatchedTests):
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

    def check_out(self, clients: Iterable[int] = range(2, 6)) -> set[int]:
        statuses = set()
        for client in clients:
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


class RollbackTests(CheckoutCase):
    speed = 5  # the rollback's checks take real time, and must end before the errors' own alert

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


class DataFileTests(CheckoutCase):
    def update(self, cart: str, saves: str) -> None:
        write_sources(self.site, {"server.js": LOADS + saves + SERVER.replace("CART", cart)})
        self.service.ood("update", HOST)

    def setUp(self) -> None:
        super().setUp()
        self.update("(fs.writeFileSync('db.json', JSON.stringify({ orders: [1] })), {})", "")
        for _ in range(5):
            self.check_out()

    def test_release_that_has_converted_the_file_stays(self) -> None:
        self.update("undefined", "fs.writeFileSync('db.json', JSON.stringify(data.orders));")
        self.told("POST /checkout/:id", "rewritten db.json", meanwhile=self.check_out)
        self.assertEqual(self.check_out(), {500})

    def test_release_that_only_adds_uploads_is_rolled_back_after_a_snapshot(self) -> None:
        self.update("fs.writeFileSync(`upload-${Date.now()}.png`, '')", "")
        self.told("POST /checkout/:id", "rolled back", meanwhile=self.check_out)
        self.assertEqual(self.check_out(), {200})
        self.assertIn("the rollback", self.service.ood("snapshots", HOST))


class ReleaseWatchTests(CheckoutCase):
    def test_release_stays_after_a_change_of_its_schema(self) -> None:
        self.write("undefined")
        self.service.ood("update", HOST)
        self.migrate("ALTER TABLE orders ADD coupon text")
        self.told("POST /checkout/:id", "a migration", meanwhile=self.check_out)
        [problem] = self.service.json("problems")["problems"]
        self.assertEqual(problem["command"], f"ood update {HOST}")
        self.assertIn("although a migration", problem["remedies"][-1]["text"])
        self.assertEqual(self.check_out(), {500})

    def test_quiet_release_is_rolled_back_after_the_wait_and_a_restart(self) -> None:
        self.service.ood("config", "-a", HOST, "-s", "releaseWatch", "20s")
        self.write("undefined")
        self.assertIn("keeps watching", self.service.ood("update", HOST, "--wait"))
        self.assertEqual(self.check_out([2, 2]), {500})
        wait_until(lambda: "2 of 2" in self.latest()["verdict"]["summary"], "they are counted")
        self.service.stop()
        self.service.start()
        wait_until(lambda: get(self.service.http_port, HOST, "/").status == 200, "the app is up")
        self.assertEqual(self.check_out([3]), {500})
        self.told("3 of 3 requests", "rolled back")
        self.assertEqual(self.check_out(), {200})

    def depend_on_vendor(self, comment: str = "") -> Path:
        """Deploy a checkout that fails once the returned file is gone."""
        vendor = self.service.home / "apps" / HOST / "data" / "vendor"
        vendor.touch()
        self.write(f"require('fs').statSync('{vendor}') /* {comment} */")
        self.service.ood("update", HOST)
        return vendor

    def latest(self) -> dict[str, Any]:
        return dict(self.service.json("releases", HOST)["releases"][0])

    def test_outage_after_the_route_has_worked_causes_no_rollback(self) -> None:
        vendor = self.depend_on_vendor()
        self.assertEqual(self.check_out(range(2, 26)), {200})
        get(self.service.http_port, HOST, "/last")
        wait_until(lambda: "/last" in self.service.ood("traffic", HOST), "they are counted")
        vendor.unlink()
        wait_until(
            lambda: self.check_out() and self.latest()["verdict"]["state"] != "watching",
            "the verdict",
        )
        self.assertEqual(self.latest()["verdict"]["rollback"], "none")

    def test_verdict_is_withdrawn_if_the_old_release_fails_too(self) -> None:
        self.depend_on_vendor()
        self.assertEqual(self.check_out(), {200})
        self.depend_on_vendor("harmless").unlink()
        self.follow(self.told("is withdrawn", meanwhile=self.check_out))
        self.assertTrue(self.latest()["current"])
