"""An app's database connections neither fail a restart nor keep the app awake."""

from __future__ import annotations

import json
import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from threading import Event
from unittest import skipIf

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.apps import nodes
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

APP = f"connections-{os.getpid()}.test"
VISITORS = 100
POOLING = """
const { DATABASE_URL, POOL, PORT } = process.env;
const pool = new (require('pg').Pool)({ connectionString: DATABASE_URL, max: Number(POOL) });
require('http').createServer(async (request, response) => {
  try {
    await pool.query('SELECT pg_sleep(0.5)');
    response.end();
  } catch (error) {
    response.writeHead(500).end(error.message);
  }
}).listen(PORT);
"""
CACHING = """
require('net').connect(new URL(process.env.REDIS_URL).port, '127.0.0.1', () => {
  require('http').createServer((request, response) => response.end()).listen(process.env.PORT);
});
"""
needs_postgres = skipIf(NO_POSTGRES or SYSTEMD.is_dir(), "it needs its own PostgreSQL server")


class ConnectionTests(SynchronousTestCase):
    if not nodes():
        skip = "it needs node"

    def start(self, code: str, *options: str, **packages: str) -> None:
        self.service = shared_service(self)
        self.site = self.service.directory / "site"
        self.site.mkdir()
        manifest = {"scripts": {"start": "node server.js"}, "dependencies": packages}
        (self.site / "package.json").write_text(json.dumps(manifest))
        (self.site / "server.js").write_text(code)
        self.service.ood("init", APP, str(self.site), "--yes", *options)
        self.service.ood("start", APP)

    def assert_replaced_without_errors(self, workers: int, pool: int) -> None:
        sizes = ("--instances", str(workers), "--env", f"POOL={pool}")
        self.start(POOLING, "--database", "postgres", *sizes, pg="8.23.1")
        port, done = self.service.json("status", APP)["port"], Event()
        responses: list[tuple[int, bytes]] = []

        def visit() -> None:
            with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
                while not done.is_set():
                    connection.request("GET", "/")
                    response = connection.getresponse()
                    responses.append((response.status, response.read()))

        with ThreadPoolExecutor(VISITORS) as threads:
            visits = [threads.submit(visit) for _ in range(VISITORS)]
            try:
                wait_until(lambda: len(responses) > 2 * VISITORS, "full pools")
                self.service.ood("restart", APP)
                (self.site / "version").write_text("2")
                self.service.ood("update", APP)
            finally:
                done.set()
        for finished in visits:
            finished.result()
        log = self.service.ood("log", APP)
        self.assertEqual(Counter(responses), {(200, b""): len(responses)}, log)

    @needs_postgres
    def test_four_full_pools_are_replaced_without_a_failed_request(self) -> None:
        self.assert_replaced_without_errors(workers=4, pool=20)

    @needs_postgres
    def test_one_large_pool_is_replaced_without_a_failed_request(self) -> None:
        self.assert_replaced_without_errors(workers=1, pool=70)

    @skipIf(NO_REDIS, NO_REDIS)
    def test_app_sleeps_whichever_port_its_redis_has(self) -> None:
        self.start(CACHING, "--database", "redis", "--instances", "0-1", "-s", "idleTimeout", "1s")
        wait_until(lambda: self.service.json("status", APP)["state"] == "asleep", "its sleep")
